//  The state of a member as its files have it, before any role runs.

import EtcdAdmission
package import EtcdAuth
import EtcdConfig
package import EtcdDataDirectory
package import EtcdMembership
package import EtcdStateMachine
package import Raft
package import RuntimeCore
package import RuntimePosix

package struct OpenedFiles: Sendable {
    package let mode: BootstrapMode
    package let localID: MemberID
    package let clusterID: UInt64
    /// The release of etcd as which the member runs until it stops.
    package let release: SemanticVersion
    /// The newest snapshot, and the membership in it. The roles start from there, and read the rest
    /// from the log.
    package let snapshot: (metadata: SnapshotMetadata, cluster: Cluster)
    package let summary: WALSummary
    package let v2State: V2State
    package let v3: V3ReadState
    /// For the roles that will own them.
    package let log: TransferBox<OpenedWAL>
    package let database: TransferBox<V3State>
}

extension MemberStorage {
    /// Opens or creates the log and the database, and checks that this release may run with them.
    /// Blocks while it reads the files.
    ///
    /// - Parameter joined: the version of the cluster that a new member joins.
    package func open(_ mode: BootstrapMode, joined: SemanticVersion?, tokens: TokenKind)
        throws(BootstrapError) -> OpenedFiles
    {
        let v2State = V2State()
        var (opened, cluster) = try open(mode, v2State: v2State)
        let release = release(joined: joined, opened, snapshot: cluster)
        let database = try openDatabase(
            snapshot: opened.snapshotMetadata, committed: opened.committed, cluster: cluster,
            tokens: tokens, release: release)
        let applied = DatabaseRecords.membership(in: database.backend, otherwise: cluster)
        try ReleaseCheck.run(
            database, applied, own: release, newest: config.serverVersion, logger: logger)
        // etcd 3.5.1 to 3.5.19 record no promotion in the database, and etcd checks from 3.6 on.
        if applied.version.flatMap({ SemanticVersion($0) }) ?? .etcd33 >= .etcd36 {
            try applied.checkLearners(max: config.maxLearners)
        }
        if mode == .restart(forcesNewCluster: true) {
            try forceNewCluster(&opened, applied: database.appliedIndex)
        }
        record(release)
        let summary = WALSummary(
            opened, snapshot: cluster, stored: applied, applied: database.appliedIndex,
            lineage: LineageRecord(in: database.backend))
        return OpenedFiles(
            mode: mode, localID: opened.localID, clusterID: opened.clusterID, release: release,
            snapshot: (opened.snapshotMetadata, cluster), summary: summary, v2State: v2State,
            v3: database.views, log: TransferBox(opened), database: TransferBox(database))
    }
}
