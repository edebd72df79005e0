//  Snapshots of the state: for the disk, for followers and for backups; and received ones.

import EtcdBackend
import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import Synchronization

extension ApplyRole {
    /// Commits the database first, because it must contain everything up to the snapshot's index.
    private mutating func makeSnapshot(_ now: Instant) throws(BackendError) -> Snapshot {
        // From 3.6 on, members expect only the membership here.
        let hasV2Keys = !members.clusterRelease.hasV2KeysEntries && v2State.isCurrent
        let store = hasV2Keys ? Bytes(v2State.save()) : nil
        v2Records.save(v2State, as: store, at: appliedIndex, appliedTerm, in: v3.backend)
        try commits.commit(now)
        return Snapshot(
            metadata: SnapshotMetadata(
                confState: v3.confState, index: appliedIndex, term: appliedTerm),
            data: store ?? ClusterRecords.saved(members.snapshot))
    }

    /// Whether the database should receive the v2 keys ahead of the schedule, to free the space of
    /// deleted ones.
    private var isV2SizeOutdated: Bool {
        v2State.freedBytes > max(256 << 10, v2Records.savedBytes / 16)
            && appliedIndex > snapshots.last
    }

    mutating func saveIfDue(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        let unreadable = snapshots.unreadableEntry(v2State, members)
        guard
            unreadable != nil || snapshots.isDue(at: appliedIndex, v2Bytes: v2Records.savedBytes)
                || isV2SizeOutdated,
            !hasFailed, !commits.isPausing(now), !isReplayingV2Keys
        else { return }
        logger.info(
            "triggering snapshot",
            metadata: [
                "local-member-id": "\(members.localID)",
                "local-member-applied-index": "\(appliedIndex)",
                "local-member-snapshot-index": "\(snapshots.last)",
                "local-member-snapshot-count": "\(settings.snapshotCount)",
                "snapshot-forced": "\(unreadable != nil || snapshots.isForced)",
            ])
        do throws(BackendError) {
            outputs.append(.log(.saveSnapshot(try makeSnapshot(now))))
            if let unreadable { outputs.append(.consensus(.closeLog(unreadable))) }
            snapshots.saved(
                appliedIndex, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
        } catch {
            databaseRejected(error, "cannot save a snapshot", &outputs)
        }
    }

    mutating func respondToSnapshotRequest(
        _ peer: MemberID, now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        // This member is stopping, so consensus needs no response.
        guard !hasFailed else { return }
        // During the replay at a start, the follower would get a database that is ahead of its log.
        if isReplayingV2Keys || appliedIndex < min(v3.appliedIndex, status.committed) {
            return snapshotRequests.reject(peer, now: now)
        }
        do throws(BackendError) {
            var snapshot = try makeSnapshot(now)
            // An etcd from 3.6 on stops at v2 keys, also while the cluster is lowered to 3.5.
            if peers?.v2Keys(of: peer) == .unsupported {
                snapshot = Snapshot(
                    metadata: snapshot.metadata, data: ClusterRecords.saved(members.snapshot))
            }
            databases.put(v3.backend.committedSnapshot(), for: peer, now: now)
            outputs.append(.consensus(.snapshotReady(snapshot, peer: peer)))
        } catch {
            databaseRejected(error, "cannot make a snapshot for a follower", &outputs)
            snapshotRequests.reject(peer, now: now)
        }
    }

    mutating func openDatabase(
        _ address: ReplyAddress, now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        guard !hasFailed else { return replies.add(address, .failed(.stopped)) }
        do throws(BackendError) {
            // Right after a membership change, the previous commit has to suffice; it is only
            // slightly older.
            if !v3.holdsCommits {
                saveV2Keys()
                try commits.commit(now)
            }
            replies.add(address, .database(v3.backend.committedSnapshot()))
        } catch {
            replies.add(address, .failed(.other("\(error)")))
            // A full disk has been logged already; further requests must not repeat that.
            failUnlessFull(error, &outputs)
        }
    }

    private mutating func databaseRejected(
        _ error: BackendError, _ what: String, _ outputs: inout [ApplyOutput]
    ) {
        if error.isNoSpace {
            logger.error("disk is full: \(what)", metadata: ["error": "\(error)"])
        }
        failUnlessFull(error, &outputs)
    }

    mutating func closeDatabase() {
        guard !hasFailed else { return }
        do throws(BackendError) {
            if !v3.holdsCommits {
                saveV2Keys()
                try v3.commit()
            }
        } catch {
            // The log contains everything; the next start replays it.
            logger.warning("last commit of the database failed", metadata: ["error": "\(error)"])
        }
        v3.backend.close()
        hasFailed = true
    }

    mutating func restore(_ snapshot: Snapshot, _ outputs: inout [ApplyOutput]) {
        precondition(
            snapshot.metadata.index >= appliedIndex, "A snapshot must not undo applied entries.")
        metrics.snapshotsBeingApplied.wrappingAdd(1, ordering: .relaxed)
        defer { metrics.snapshotsBeingApplied.wrappingSubtract(1, ordering: .relaxed) }
        let replaced = (snapshot: snapshots.last, applied: appliedIndex)
        logger.info(
            "applying snapshot",
            metadata: [
                "current-applied-index": "\(appliedIndex)",
                "incoming-leader-snapshot-index": "\(snapshot.metadata.index)",
                "incoming-leader-snapshot-term": "\(snapshot.metadata.term)",
            ])
        let received = DatabaseRecords.receivedPath(
            snapshot.metadata.index, in: settings.snapshotDirectory)
        do {
            try keepV2Keys(in: received)
            try v3.restore(from: received, metadata: snapshot.metadata)
        } catch {
            fail("database of snapshot \(snapshot.metadata.index): \(error)", &outputs)
            return
        }
        var complete = snapshot
        if snapshot.data.isEmpty {
            // From 3.8 on, etcd sends the membership only in the database.
            let stored = DatabaseRecords.membership(in: v3.backend, otherwise: members.snapshot)
            let cluster = stored.limited(to: snapshot.metadata.confState)
            complete = Snapshot(metadata: snapshot.metadata, data: ClusterRecords.saved(cluster))
        }
        var collected = ReplyBatches()
        switch v2State.restore(complete, endWatch: { collected.add($0, .v2WatchEnded) }) {
        case .failure(let error):
            fail("snapshot at index \(snapshot.metadata.index): \(error)", &outputs)
        case .success(let cluster):
            // A database with later entries may have later members.
            if v3.appliedIndex == snapshot.metadata.index {
                DatabaseRecords.removeUnknownMembers(to: cluster, from: v3.backend, logger: logger)
            }
            logger.info("applySnapshot: opened snapshot backend")
            members.update { $0 = cluster }
            appliedIndex = snapshot.metadata.index
            appliedTerm = snapshot.metadata.term
            restoreV2Keys()
            compaction.storeReplaced()
            snapshotRequests.discardAll()
            snapshots.saved(
                appliedIndex, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
            // A file with the membership follows, so that a start need not derive it.
            if snapshot.data.isEmpty { snapshots.force() }
            outputs.append(.peers(.replaceAll(cluster.members)))
            if cluster.isRemoved(members.localID) { outputs.append(.event(.removed)) }
            status.publish(applied: appliedIndex)
            outputs.append(.consensus(.applied(appliedIndex)))
            collected.flush(into: &outputs)
            releaseReads()
            logger.info(
                "applied snapshot",
                metadata: [
                    "current-snapshot-index": "\(replaced.snapshot)",
                    "current-applied-index": "\(replaced.applied)",
                    "incoming-leader-snapshot-index": "\(snapshot.metadata.index)",
                    "incoming-leader-snapshot-term": "\(snapshot.metadata.term)",
                ])
        }
    }

    // MARK: v2 keys

    /// Whether the v2 store, or its copy in the database, already contains entries that this start
    /// has not applied yet. The state as a whole then belongs to no entry.
    var isReplayingV2Keys: Bool { appliedIndex < v2ReplayEnd ?? ignoredV2Index }

    /// Chooses the v2 keys of the newest snapshot or those of the database.
    mutating func restoreV2Keys() {
        v2Records.reset()
        ignoredV2Index = 0
        v2State.noteDatabase(contains: 0)
        do {
            let record = try V2KeysRecords.load(from: v3.backend)
            if let record, v2State.followsFromLog(beside: v3.backend) {
                v2State.noteDatabase(contains: record.store.count)
                ignoredV2Index = min(record.status.index, v3.appliedIndex)
            } else if let record {
                let ended = try v2State.restore(
                    record, databaseIndex: v3.appliedIndex, membership: members.snapshot)
                for watch in ended { replies.add(watch, .v2WatchEnded) }
                // The next start would take the record for one of this log, once that is longer.
                if record.status.index > v3.appliedIndex { saveV2Keys() }
            }
        } catch {
            logger.error("cannot read the v2 keys in the database", metadata: ["error": "\(error)"])
        }
        if DatabaseRecords.hasDowngrade(in: v3.backend) {
            v2State.noteDowngrade()
            // Until the other members have reported their releases.
            v2State.publish(rejectsBareRequests: true)
            // Without a snapshot, the log contains all v2 requests.
            if appliedIndex > 0, !members.clusterRelease.hasV2KeysEntries {
                v2State.rejectMembershipOnly(at: appliedIndex)
            }
        }
        let keys = v2State.status
        v2ReplayEnd = keys.index > appliedIndex ? keys.index : nil
        if !keys.isCurrent { logOutdatedV2Keys() }
    }

    /// Call after the last entry that the restored v2 store contains.
    mutating func finishV2Replay() {
        v2ReplayEnd = nil
        let wasCurrent = v2State.isCurrent
        v2State.finishReplay(in: appliedTerm, membership: members.snapshot)
        if wasCurrent, !v2State.isCurrent { logOutdatedV2Keys() }
    }

    private func logOutdatedV2Keys() {
        logger.warning(
            "this member has no current copy of the v2 keys, and rejects requests for them",
            metadata: ["last-change": "\(v2State.lastChange)"])
    }

    /// Stores the v2 keys in a received database that lacks them.
    private func keepV2Keys(in received: String) throws(BackendError) {
        var keys = v2State.status
        if !isReplayingV2Keys {
            keys.index = appliedIndex
            keys.term = appliedTerm
        }
        do throws(BackendError) {
            try V2KeysRecords.keep(
                keys, { Bytes(v2State.save()) }, of: v3.backend, in: received)
        } catch {
            // They stay in memory, and the next snapshot stores them.
            guard error.isNoSpace else { throw error }
            logger.warning("disk is full: v2 keys are not saved", metadata: ["error": "\(error)"])
        }
    }

    /// Adds the v2 keys to the next commit.
    private mutating func saveV2Keys() {
        if isReplayingV2Keys { return }
        v2Records.save(v2State, at: appliedIndex, appliedTerm, in: v3.backend)
    }
}
