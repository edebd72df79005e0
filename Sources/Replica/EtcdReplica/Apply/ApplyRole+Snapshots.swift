//  The part of the apply role that makes snapshots (for the disk, for followers and for backups)
//  and restores the snapshots that the leader sends.

import EtcdAuth
import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import Synchronization

extension ApplyRole {
    /// Returns a snapshot at the applied index. Commits the database first, because the database
    /// must contain all entries up to the snapshot's index.
    private mutating func makeSnapshot(_ now: Instant) throws(BackendError) -> Snapshot {
        // From cluster version 3.6 on, members expect a snapshot to contain only the membership.
        let hasV2Keys = !members.clusterRelease.hasV2KeysEntries && v2State.isCurrent
        let store = hasV2Keys ? Bytes(v2State.save()) : nil
        v2Records.save(v2State, as: store, at: appliedIndex, appliedTerm, in: v3.backend)
        try commits.commit(now)
        return Snapshot(
            metadata: SnapshotMetadata(
                confState: v3.confState, index: appliedIndex, term: appliedTerm),
            data: store ?? ClusterRecords.saved(members.snapshot))
    }

    /// Whether so many v2 keys have been deleted that a snapshot should be saved early. The
    /// snapshot rewrites the copy of the v2 keys in the database, which frees their space.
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

    /// Drops the entries from the Raft log that a peer might apply with another result than this
    /// member has, so that the peer gets a snapshot instead (Ordering.md, *entries of etcd*).
    mutating func closeEntriesOfEtcd(_ outputs: inout [ApplyOutput]) {
        var last = v3.views.lastEntryOfEtcd
        // An older etcd may join. An empty member needs the first entry, and no other member does.
        if let version = members.clusterRelease, version >= .etcd33, version < .etcd37 {
            last = max(last, 1)
        }
        guard min(last, appliedIndex) > closedIndex else { return }
        closedIndex = min(last, appliedIndex)
        outputs.append(.consensus(.closeLog(closedIndex)))
    }

    mutating func respondToSnapshotRequest(
        _ peer: MemberID, now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        // This member is stopping, so consensus needs no response.
        guard !hasFailed else { return }
        // While the WAL is replayed at startup, the database is ahead of the applied index. A
        // follower must not receive such a database.
        if isReplayingV2Keys || appliedIndex < min(v3.appliedIndex, status.committed) {
            return snapshotRequests.reject(peer, now: now)
        }
        do throws(BackendError) {
            var snapshot = try makeSnapshot(now)
            // etcd 3.6 and later exit if a snapshot has v2 keys, even in a cluster downgraded to
            // 3.5.
            if peers?.v2Keys(of: peer) == .unsupported {
                snapshot = Snapshot(
                    metadata: snapshot.metadata, data: ClusterRecords.saved(members.snapshot))
            }
            warnOfTokens(of: peer)
            databases.put(v3.backend.committedSnapshot(), for: peer, now: now)
            outputs.append(.consensus(.snapshotReady(snapshot, peer: peer)))
        } catch {
            databaseRejected(error, "cannot make a snapshot for a follower", &outputs)
            snapshotRequests.reject(peer, now: now)
        }
    }

    /// Warns if the peer runs an etcd that may not enable simple tokens when a snapshot enables
    /// authentication (etcd's issues 9629 and 13134). The releases are the oldest that we have seen
    /// without that fault.
    private func warnOfTokens(of peer: MemberID) {
        guard v3.auth.isEnabled,
            let etcd = peers?.etcdPeers(in: members).first(where: { $0.member.id == peer }),
            etcd.release.lacksFix(of: (4, 23), (5, 16))
        else { return }
        logger.warning(
            "sending a snapshot to an old etcd; restart that member if it then rejects all tokens",
            metadata: ["remote-peer-id": "\(peer)", "release": "\(etcd.release)"])
    }

    mutating func openDatabase(
        _ address: ReplyAddress, now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        guard !hasFailed else { return replies.add(address, .failed(.stopped)) }
        do throws(BackendError) {
            saveV2Keys()
            try commits.commit(now)
            replies.add(
                address,
                .database(
                    v3.backend.committedSnapshot(), index: v3.appliedIndex.rawValue,
                    revision: v3.store.reader.currentRevision))
        } catch {
            replies.add(address, .failed(.other("\(error)")))
            // A full disk has been logged already, so do not log it again for each request.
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
            // Nothing is lost: the WAL contains all entries, and the next startup replays them.
            logger.warning("last commit of the database failed", metadata: ["error": "\(error)"])
        }
        v3.backend.close()
        hasFailed = true
    }

    mutating func restore(_ snapshot: Snapshot, _ outputs: inout [ApplyOutput]) {
        precondition(
            snapshot.metadata.index >= appliedIndex, "A snapshot must not undo applied entries.")
        metrics.snapshotsBeingApplied.wrappingAdd(1, ordering: .sequentiallyConsistent)
        defer {
            metrics.snapshotsBeingApplied.wrappingSubtract(1, ordering: .sequentiallyConsistent)
        }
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
            fail(
                "database of snapshot \(snapshot.metadata.index): \(error)",
                topic: AdviceTopic(of: error), &outputs)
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
            recorder?.restart(after: appliedIndex)
            compaction.storeReplaced()
            snapshotRequests.discardAll()
            snapshots.saved(
                appliedIndex, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
            // Save a snapshot file that has the membership, so that startup need not derive it.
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

    /// Whether the v2 store, or its copy in the database, already contains entries that have not
    /// been replayed since startup. If so, the parts of the state are at different indexes, and no
    /// snapshot can be made.
    var isReplayingV2Keys: Bool { appliedIndex < v2ReplayEnd ?? ignoredV2Index }

    /// Restores the v2 keys from the newest snapshot or from the database, whichever is valid and
    /// newer (V2Keys.md).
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
                // The record's index belongs to the Raft log of another cluster. Overwrite it now:
                // once our Raft log is longer, startup could no longer detect that.
                if record.status.index > v3.appliedIndex { saveV2Keys() }
            }
        } catch {
            logger.error("cannot read the v2 keys in the database", metadata: ["error": "\(error)"])
        }
        if DatabaseRecords.hasDowngrade(in: v3.backend) {
            v2State.noteDowngrade()
            // Reject v2 writes until the other members have reported their releases.
            v2State.publish(rejectsBareRequests: true)
            // Without a snapshot, the Raft log still contains all v2 requests.
            if appliedIndex > 0, !members.clusterRelease.hasV2KeysEntries {
                v2State.rejectMembershipOnly(at: appliedIndex)
            }
        }
        let keys = v2State.status
        v2ReplayEnd = keys.index > appliedIndex ? keys.index : nil
        if !keys.isCurrent { logOutdatedV2Keys() }
    }

    /// Ends the replay. Call it after applying the last entry that the restored v2 store contains.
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

    /// Writes this member's v2 keys into the received database at the path `received`, if that
    /// database lacks them.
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
            // The keys stay in memory, and the next snapshot saves them.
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
