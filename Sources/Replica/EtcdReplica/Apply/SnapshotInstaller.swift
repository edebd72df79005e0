//  Replaces the state of a member by a snapshot that the leader has sent.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdStateMachine
import EtcdV2Store
import Logging
import Raft
import RuntimeCore
import Synchronization

/// Installs received snapshots for the apply role, and keeps a database that they would destroy.
struct SnapshotInstaller {
    private let state: AppliedState
    private let v2: V2Copy
    private let v3: V3State
    private let replica: Replica
    private let keptDatabases: KeptDatabases

    init(of state: AppliedState, v2: V2Copy) {
        self.state = state
        self.v2 = v2
        v3 = state.v3
        replica = state.replica
        keptDatabases = KeptDatabases(
            beside: replica.configuration.snapshotDirectory, in: v3.backend.fileSystem)
        reportKeptDatabases()
    }

    /// Replaces the database, the v2 keys and the membership. Stops the member if that fails.
    ///
    /// - Parameter last: the index of the member's newest snapshot, for the log.
    func install(
        _ snapshot: Snapshot, after last: LogIndex, _ replies: inout ReplyBatches,
        _ outputs: inout [ApplyOutput]
    ) {
        let metadata = snapshot.metadata
        precondition(metadata.index >= state.index, "A snapshot must not undo applied entries.")
        let metrics = replica.metrics
        metrics.snapshotsBeingApplied.wrappingAdd(1, ordering: .sequentiallyConsistent)
        defer {
            metrics.snapshotsBeingApplied.wrappingSubtract(1, ordering: .sequentiallyConsistent)
        }
        var details: Logger.Metadata = [
            "current-applied-index": "\(state.index)",
            "incoming-leader-snapshot-index": "\(metadata.index)",
            "incoming-leader-snapshot-term": "\(metadata.term)",
        ]
        replica.logger.info("applying snapshot", metadata: details)
        let received = DatabaseRecords.receivedPath(
            metadata.index, in: replica.configuration.snapshotDirectory)
        do {
            try v2.keep(in: received)
            try keepDatabaseIfNeeded(before: snapshot, received)
            try v3.restore(from: received, metadata: metadata)
        } catch {
            let reason = "database of snapshot \(metadata.index): \(error)"
            return state.fail(reason, topic: AdviceTopic(of: error), &outputs)
        }
        // A copy that is not current for a moment must not be taken for a lost one.
        replica.v2State.publish(loading: replica.v2State.status)
        let cluster: Cluster
        do throws(RestoreError) {
            cluster = try restoreV2Store(of: snapshot, &replies)
        } catch {
            return state.fail("snapshot at index \(metadata.index): \(error)", &outputs)
        }
        // A database with later entries may have later members.
        if v3.appliedIndex == metadata.index {
            DatabaseRecords.removeUnknownMembers(
                to: cluster, from: v3.backend, logger: replica.logger)
        }
        replica.logger.info("applySnapshot: opened snapshot backend")
        replica.members.update { $0 = cluster }
        state.index = metadata.index
        state.term = metadata.term
        v2.restore(&replies)
        outputs.append(.peers(.replaceAll(cluster.members)))
        if cluster.isRemoved(replica.members.localID) { outputs.append(.event(.removed)) }
        details["current-snapshot-index"] = "\(last)"
        replica.logger.info("applied snapshot", metadata: details)
    }

    /// Restores the v2 store in the snapshot, and returns its membership.
    private func restoreV2Store(of snapshot: Snapshot, _ replies: inout ReplyBatches)
        throws(RestoreError) -> Cluster
    {
        var complete = snapshot
        if snapshot.data.isEmpty {
            // From 3.8 on, etcd sends the membership only in the database.
            let stored = DatabaseRecords.membership(
                in: v3.backend, otherwise: replica.members.snapshot)
            let cluster = stored.limited(to: snapshot.metadata.confState)
            complete = Snapshot(metadata: snapshot.metadata, data: ClusterRecords.saved(cluster))
        }
        // Otherwise it may have only the membership, and the present keys must stay.
        if snapshot.data.count > Limits.membershipBytesMax { v2.makeRoom() }
        return try replica.v2State.restore(complete) { replies.add($0, .v2WatchEnded) }.get()
    }

    /// Moves the database aside, unless the snapshot has developed from this member's state.
    private func keepDatabaseIfNeeded(before snapshot: Snapshot, _ received: String) throws {
        let keys = replica.v2State
        let continuity = try Continuity(
            ofDatabase: received, saved: snapshot.data, after: v3.backend,
            v2Keys: keys.isCurrent && !v2.isReplaying ? keys.image : nil,
            isContradicted: !replica.status.standing.ownVerdict.isEmpty)
        // A corrupted database explains any difference.
        guard v3.backend.views.corruption == nil,
            let reason = keptDatabases.reasonToKeep(after: continuity)
        else { return }
        if !v3.holdsCommits {
            try v2.save()
            try v3.commit()
        }
        try keptDatabases.keep(before: received, reason: reason)
        reportKeptDatabases()
    }

    /// Logs and counts the kept databases.
    private func reportKeptDatabases() {
        let all = keptDatabases.all
        replica.metrics.keptDatabases.store(all.count, ordering: .sequentiallyConsistent)
        for kept in all {
            replica.logger.error(
                "a snapshot of other data has replaced this member's database, which is kept",
                metadata: [
                    "path": "\(kept.path)", "reason": "\(kept.reason)",
                    "see": "repair.md#a-snapshot-of-other-data",
                ])
        }
    }
}
