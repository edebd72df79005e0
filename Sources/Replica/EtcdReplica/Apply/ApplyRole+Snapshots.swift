//  The part of the apply role that makes snapshots (for the disk, for followers and for backups)
//  and restores the snapshots that the leader sends.

import EtcdAuth
import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdStateMachine
import EtcdV2Store
import EtcdWAL
import Logging
import Raft
import RuntimeCore
import Synchronization

extension ApplyRole {
    /// The pause after a snapshot file has not fitted on the disk. Each attempt fills the disk.
    private static let fullDiskPauseMilliseconds: UInt64 = 60_000

    /// Whether snapshots contain the v2 store. From cluster version 3.6 on, members expect only the
    /// membership.
    private var snapshotsHaveV2Keys: Bool {
        !members.clusterRelease.hasV2KeysEntries && v2State.isCurrent
    }

    /// The content of a snapshot at the applied index.
    private func snapshotContent(hasV2Keys: Bool) -> (SnapshotMetadata, V2Image) {
        (
            SnapshotMetadata(confState: v3.confState, index: appliedIndex, term: appliedTerm),
            hasV2Keys ? v2State.image : ClusterRecords.image(of: members.snapshot)
        )
    }

    /// Whether another thread encodes the store, because that takes longer than one step.
    private func isLarge(_ image: V2Image) -> Bool {
        image.savedBytes > v3.settings.v2Saving.stepBytes
    }

    /// Saves a snapshot if one is due.
    ///
    /// - Parameter isStopping: if true, only a forced snapshot is saved, and without another
    ///   thread. etcd may be the next to use the data directory, and needs that snapshot.
    mutating func saveIfDue(
        _ now: Instant, isStopping: Bool = false, _ outputs: inout [ApplyOutput]
    ) {
        let unreadable = snapshots.unreadableEntry(v2State, members)
        let isForced = unreadable != nil || snapshots.isForced
        let v2Bytes = members.clusterRelease.hasV2KeysEntries ? 0 : v2State.savedBytes
        guard isForced || !isStopping && snapshots.isDue(at: appliedIndex, v2Bytes: v2Bytes),
            !hasFailed, !commits.isPausing(now), !isReplayingV2Keys
        else { return }
        if let unreadable { outputs.append(.consensus(.closeLog(unreadable))) }
        guard isStopping || snapshots.writesForced == nil && now >= snapshots.pausesUntil,
            updateV2Keys()
        else { return }
        logger.info(
            "triggering snapshot",
            metadata: [
                "local-member-id": "\(members.localID)",
                "local-member-applied-index": "\(appliedIndex)",
                "local-member-snapshot-index": "\(snapshots.last)",
                "local-member-snapshot-count": "\(settings.snapshotCount)",
                "snapshot-forced": "\(isForced)",
            ])
        do throws(BackendError) {
            // The database must contain all entries up to the snapshot's index.
            try commits.commit(now)
        } catch {
            return databaseRejected(error, "cannot save a snapshot", &outputs)
        }
        snapshots.saved(appliedIndex, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
        let (metadata, image) = snapshotContent(hasV2Keys: snapshotsHaveV2Keys)
        guard isLarge(image), !isStopping else {
            let snapshot = Snapshot(metadata: metadata, data: Bytes(image.save()))
            return outputs.append(.log(.saveSnapshot(snapshot)))
        }
        snapshots.writesForced = isForced
        let parts = image.parts(bytes: v3.settings.v2Saving.stepBytes, isExact: false)
        outputs.append(
            .encodeSnapshot {
                [directory = settings.snapshotDirectory, files = v3.backend.fileSystem] in
                do throws(WALError) {
                    try Snapshotter.save(parts, of: metadata, to: directory, in: files)
                    return .snapshotWritten(metadata, nil)
                } catch {
                    return .snapshotWritten(metadata, error)
                }
            })
    }

    /// Has the WAL record a snapshot whose file another thread has written.
    mutating func finishSnapshot(
        _ metadata: SnapshotMetadata, _ error: WALError?, _ now: Instant,
        _ outputs: inout [ApplyOutput]
    ) {
        snapshots.writesForced = nil
        // A snapshot from the leader may have replaced it.
        guard !hasFailed, metadata.index == snapshots.last else { return }
        guard let error else {
            return outputs.append(.log(.saveSnapshot(Snapshot(metadata: metadata, data: .empty))))
        }
        guard error.isNoSpace else {
            return fail("a snapshot cannot be saved: \(error)", topic: error.adviceTopic, &outputs)
        }
        logger.error("disk is full: cannot save a snapshot", metadata: ["error": "\(error)"])
        snapshots.force()
        snapshots.pausesUntil = now.advanced(byMilliseconds: Self.fullDiskPauseMilliseconds)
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
        if status.isOutvoted {
            logger.warning(
                "sending no snapshot, because this member is outvoted; start all other members",
                metadata: ["remote-peer-id": "\(peer)"])
            return snapshotRequests.reject(peer, now: now)
        }
        // While the WAL is replayed at startup, the database is ahead of the applied index. A
        // follower must not receive such a database.
        if isReplayingV2Keys || appliedIndex < min(v3.appliedIndex, status.committed)
            || !updateV2Keys()
        {
            return snapshotRequests.reject(peer, now: now)
        }
        do throws(BackendError) {
            try commits.commit(now)
        } catch {
            databaseRejected(error, "cannot make a snapshot for a follower", &outputs)
            return snapshotRequests.reject(peer, now: now)
        }
        warnOfTokens(of: peer)
        // etcd 3.6 and later exit if a snapshot has v2 keys, even in a cluster downgraded to 3.5.
        let (metadata, image) = snapshotContent(
            hasV2Keys: snapshotsHaveV2Keys && peers?.v2Keys(of: peer) != .unsupported)
        let database = v3.backend.committedSnapshot()
        @Sendable func encode() -> Snapshot {
            Snapshot(metadata: metadata, data: Bytes(image.save()))
        }
        guard isLarge(image) else { return send(encode(), database, to: peer, now, &outputs) }
        outputs.append(.encodeSnapshot { .snapshotEncoded(encode(), database, peer: peer) })
    }

    func send(
        _ snapshot: Snapshot, _ database: BackendSnapshot, to peer: MemberID, _ now: Instant,
        _ outputs: inout [ApplyOutput]
    ) {
        databases.put(database, for: peer, now: now)
        outputs.append(.consensus(.snapshotReady(snapshot, peer: peer)))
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
        if !v2State.isCurrent, v2State.isInUse {
            logger.warning("this backup lacks the current v2 keys; make one with another member")
        }
        do throws(BackendError) {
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

    /// Completes the v2 keys in the database, and a forced snapshot. Call it before the WAL closes.
    mutating func prepareStop(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        guard !hasFailed, !v3.holdsCommits, (try? saveV2Keys()) != nil else { return }
        if snapshots.writesForced == true { snapshots.force() }
        saveIfDue(now, isStopping: true, &outputs)
    }

    mutating func closeDatabase() {
        guard !hasFailed else { return }
        do throws(BackendError) {
            if !v3.holdsCommits {
                try saveV2Keys()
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
            try keepDatabaseIfNeeded(before: snapshot, received)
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
        if v3.views.memory.isHalfFull, replacesV2Keys(snapshot) {
            v2Records = V2KeysRecords(in: v3.backend, settings: v3.settings.v2Saving)
            v2State.releaseKeys()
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
            v2Records = V2KeysRecords(in: v3.backend, settings: v3.settings.v2Saving)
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

    // MARK: Kept databases

    private var keptDatabases: KeptDatabases {
        KeptDatabases(beside: settings.snapshotDirectory, in: v3.backend.fileSystem)
    }

    /// Moves the database aside, unless the snapshot has developed from this member's state.
    private mutating func keepDatabaseIfNeeded(before snapshot: Snapshot, _ received: String) throws
    {
        let continuity = try Continuity(
            ofDatabase: received, saved: snapshot.data, after: v3.backend,
            v2Keys: v2State.isCurrent && !isReplayingV2Keys ? v2State.image : nil,
            isOutvoted: status.isOutvoted)
        // A corrupted database explains any difference.
        guard v3.backend.views.corruption == nil,
            let reason = keptDatabases.reasonToKeep(after: continuity)
        else { return }
        if !v3.holdsCommits {
            try saveV2Keys()
            try v3.commit()
        }
        try keptDatabases.keep(before: received, reason: reason)
        reportKeptDatabases()
    }

    /// Logs and counts the kept databases. Call it at startup, too.
    func reportKeptDatabases() {
        let all = keptDatabases.all
        metrics.keptDatabases.store(all.count, ordering: .sequentiallyConsistent)
        for kept in all {
            logger.error(
                "a snapshot of other data has replaced this member's database, which is kept",
                metadata: [
                    "path": "\(kept.path)", "reason": "\(kept.reason)",
                    "see": "repair.md#a-snapshot-of-other-data",
                ])
        }
    }

    // MARK: v2 keys

    /// Returns whether a received snapshot certainly has current v2 keys: in its data, which is
    /// small if it has only the membership, or in its database, which has been installed.
    private func replacesV2Keys(_ snapshot: Snapshot) -> Bool {
        if snapshot.data.count > Limits.membershipBytesMax { return true }
        guard V2KeysRecords.areOnlyCopy(in: v3.backend),
            let saved = try? SavedV2Keys.status(in: v3.backend)
        else { return false }
        return saved.isCurrent && saved.index == snapshot.metadata.index
            && saved.term == snapshot.metadata.term && saved.index <= v3.appliedIndex
    }

    /// Whether the v2 store, or its copy in the database, already contains entries that have not
    /// been replayed since startup. If so, the parts of the state are at different indexes, and no
    /// snapshot can be made.
    var isReplayingV2Keys: Bool { appliedIndex < v2ReplayEnd ?? ignoredV2Index }

    /// Whether a new image of the v2 keys is being written, to the database or to a snapshot file.
    package var isSavingV2Keys: Bool { v2Records.isSaving || snapshots.writesForced != nil }

    /// Restores the v2 keys from the newest snapshot or from the database, whichever is valid and
    /// newer (V2Keys.md).
    mutating func restoreV2Keys() {
        ignoredV2Index = 0
        do {
            if v2State.followsFromLog(beside: v3.backend) {
                let saved = try SavedV2Keys.status(in: v3.backend)
                ignoredV2Index = min(saved?.index ?? 0, v3.appliedIndex)
            } else if let copy = try SavedV2Keys.load(from: v3.backend) {
                let ended = v2State.restore(
                    copy, databaseIndex: v3.appliedIndex, membership: members.snapshot)
                for watch in ended { replies.add(watch, .v2WatchEnded) }
                if v2State.status == copy.status { v2Records.follow(v2State) }
                // The copy's index belongs to the Raft log of another cluster. Overwrite it now:
                // once our Raft log is longer, startup could no longer detect that.
                if copy.status.index > v3.appliedIndex { try saveV2Keys() }
            }
        } catch {
            logger.error("cannot read the v2 keys in the database", metadata: ["error": "\(error)"])
            // The lowest index shows that there was a copy, and ranks below any other.
            v2State.updateStatus { if !$0.isCurrent { $0.lastChange = max($0.lastChange, 1) } }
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
        let keys = v2State.status
        let copy =
            isReplayingV2Keys
            ? v2State.copy(at: keys.index, keys.term) : v2State.copy(at: appliedIndex, appliedTerm)
        do throws(BackendError) {
            try copy.keep(in: received, replacing: v3.backend)
        } catch {
            // The keys stay in memory, and the next snapshot saves them.
            guard error.isNoSpace else { throw error }
            logger.warning("disk is full: v2 keys are not saved", metadata: ["error": "\(error)"])
        }
    }

    /// Adds the latest changes of the v2 keys to the next commit.
    ///
    /// - Returns: false if the database needs a new image of the store first. `maintainV2Keys`
    ///   then writes it, and the caller must try again.
    mutating func updateV2Keys() -> Bool {
        isReplayingV2Keys || v2Records.update(v2State, at: appliedIndex, appliedTerm)
    }

    /// Like `updateV2Keys`, but writes such an image at once.
    private mutating func saveV2Keys() throws(BackendError) {
        if !updateV2Keys() { try v2Records.finish() }
    }

    /// Runs one step of saving the v2 keys, and of freeing the memory of deleted ones.
    mutating func maintainV2Keys() {
        if v2State.hasDeleted { v2State.releaseDeleted() }
        if !isReplayingV2Keys { v2Records.step(v2State, at: appliedIndex, appliedTerm) }
        v3.views.v2SurplusBytes.store(
            max(0, v2Records.bytes - v2State.savedBytes), ordering: .sequentiallyConsistent)
    }
}
