//  The state of a member as its files have it, before any role runs.

package import EtcdAuth
import EtcdConfig
package import EtcdDataDirectory
package import EtcdMembership
package import EtcdServer
package import EtcdStateMachine
package import Raft
package import RuntimeCore
package import RuntimePosix

package struct RestoredMember: Sendable {
    package let mode: BootstrapMode
    package let localID: MemberID
    package let clusterID: UInt64
    /// The release of etcd as which the member runs until it stops.
    package let release: SemanticVersion
    /// The newest snapshot, and the membership in it. The roles start from there, and read the rest
    /// from the log.
    package let snapshot: (metadata: SnapshotMetadata, cluster: Cluster)
    /// The membership after the last entry in the database. Only for checks.
    package let applied: Cluster
    /// The ids and peer URLs after the last committed entry in the log. Only for checks.
    package let committed: Cluster
    /// Whether the log shows no contact with any peer.
    let isUntouched: Bool
    /// Whether the log is as `snapshot restore` has created it.
    package let startsFromBackup: Bool
    package let v2State: V2State
    package let v3: V3ReadState
    /// The open files, for the roles that will own them.
    package let log: TransferBox<OpenedLog>
    package let database: TransferBox<V3State>
    /// Where the log ended at the start.
    package let logEnd: LogEnd
}

extension MemberStorage {
    /// Opens or creates the log and the database, and checks that this member may run with them.
    /// Blocks while it reads the files.
    package func restore(_ mode: BootstrapMode, decision: BootstrapDecision, tokens: TokenKind)
        async throws(BootstrapError) -> RestoredMember
    {
        let v2State = V2State()
        let joined = await decision.versionToKeep(joining: mode)
        var (opened, cluster) = try open(mode, v2State: v2State)
        let release = release(joined: joined, opened, snapshot: cluster)
        let database = try openDatabase(
            snapshot: opened.snapshotMetadata, committed: opened.committed, cluster: cluster,
            tokens: tokens, release: release)
        let applied = DatabaseRecords.membership(in: database.backend, otherwise: cluster)
        try ReleaseCheck.run(
            database, applied, own: release, newest: config.serverVersion, logger: logger)
        try config.checkLearners(among: applied.members)
        if case .restart = mode {
            // After a kill, the members may be only in the log.
            let logged = cluster.applying(
                opened.entries, upTo: max(opened.hardState.commit, database.appliedIndex))
            try await decision.checkOrigin(of: logged, clusterID: opened.clusterID)
        }
        try forceIfWanted(&opened, applied: database.appliedIndex)
        let logEnd = LogEnd(opened)
        let committed = cluster.applying(
            opened.entries,
            upTo: max(opened.hardState.commit, opened.isBehindDatabase ? 0 : database.appliedIndex))
        if committed.isRemoved(opened.localID) { throw BootstrapError.removed }
        record(release)
        do throws(FileError) {
            try FounderFile(directory: directory, files: fileSystem).remove()
        } catch {
            throw BootstrapError(description: "cannot write to the data directory: \(error)")
        }
        let isUntouched = opened.isUntouched(preVote: config.preVote)
        return RestoredMember(
            mode: mode, localID: opened.localID, clusterID: opened.clusterID, release: release,
            snapshot: (opened.snapshotMetadata, cluster), applied: applied, committed: committed,
            isUntouched: isUntouched,
            startsFromBackup: opened.startsFromBackup,
            v2State: v2State, v3: database.views,
            log: TransferBox(opened),
            database: TransferBox(database), logEnd: logEnd)
    }
}

extension OpenedLog {
    /// No leader has the term 1.
    fileprivate var startsFromBackup: Bool { snapshotMetadata.term == 1 && entries.isEmpty }

    fileprivate func isUntouched(preVote: Bool) -> Bool {
        guard snapshot == nil, entries.last?.term == 1 else { return false }
        // Without pre-votes, a member raises its term by itself.
        return hardState.term == 1 || !preVote && hardState.vote == localID
    }
}
