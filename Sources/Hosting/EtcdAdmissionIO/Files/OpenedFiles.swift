//  The state of a member as read from its data directory, before its replica runs.

import EtcdAdmission
package import EtcdAuth
import EtcdConfig
package import EtcdDataDirectory
package import EtcdMembership
package import EtcdStateMachine
package import Raft
package import RuntimeCore
package import RuntimePosix

/// The opened WAL and database of a member, with what the startup has read from them.
package struct OpenedFiles: Sendable {
    package let mode: BootstrapMode
    package let localID: MemberID
    package let clusterID: UInt64
    /// The release of etcd that the member emulates until it stops.
    package let release: SemanticVersion
    /// The newest snapshot, and the membership in it. The replica starts from this snapshot, and
    /// applies the later entries of the WAL.
    package let snapshot: (metadata: SnapshotMetadata, cluster: Cluster)
    package let summary: WALSummary
    package let v2State: V2State
    package let v3: V3ReadState
    /// The open files. The WAL role and the apply role each take theirs out of its box, once.
    package let log: TransferBox<OpenedWAL>
    package let database: TransferBox<V3State>
}

extension MemberStorage {
    /// Opens or creates the WAL and the database, and checks that this release may run with them.
    /// Blocks while it reads the files.
    ///
    /// - Parameter joined: the version of the cluster that a new member joins.
    package func open(_ mode: BootstrapMode, joined: SemanticVersion?, tokens: TokenKind)
        throws(BootstrapError) -> OpenedFiles
    {
        let v2State = V2State(memory: AvailableMemory.shares())
        var (opened, cluster, isRestored) = try open(mode, v2State: v2State)
        let release = release(joined: joined, opened, snapshot: cluster)
        let database = try openDatabase(
            snapshot: opened.snapshotMetadata, committed: opened.committed, cluster: cluster,
            tokens: tokens, release: release)
        if !isRestored { _ = try Bootstrap.restoreState(of: opened, into: v2State) }
        v2State.expectCopy(in: database.backend)
        let applied = DatabaseRecords.membership(in: database.backend, otherwise: cluster)
        try ReleaseCheck.run(
            database, applied, own: release, newest: config.serverVersion, logger: logger)
        // Only from 3.6 on: etcd does not check earlier, and 3.5.1 to 3.5.19 leave promoted members
        // marked as learners in the database.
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
