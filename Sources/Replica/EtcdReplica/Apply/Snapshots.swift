//  Makes snapshots, for the disk and for followers.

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

/// Makes the snapshots of the apply role. Another thread encodes a large v2 store, one at a time.
struct Snapshots {
    private enum Job: Equatable {
        case file(isForced: Bool)
        case messages
    }

    /// The pause after a snapshot file has not fitted on the disk. Each attempt fills the disk.
    private static let fullDiskPauseMilliseconds: UInt64 = 60_000

    private let state: AppliedState
    private let v2: V2Copy
    private let v3: V3State
    private let replica: Replica
    private let members: MemberDirectory
    private let logger: Logger
    /// Tells which snapshot format each follower can read; `nil` in a replica without peers.
    private let peers: (any PeerConnectivity)?
    var schedule: SnapshotSchedule
    private var requests = SnapshotRequests()
    private var job: Job?
    /// No snapshot is saved before this time, because the last file did not fit on the disk.
    private var pausesUntil = Instant(nanoseconds: 0)
    /// The last entry that `closeEntriesOfEtcd` has dropped from the Raft log.
    private var closedIndex = LogIndex(0)

    init(of state: AppliedState, v2: V2Copy, peers: (any PeerConnectivity)?) {
        self.state = state
        self.v2 = v2
        self.peers = peers
        v3 = state.v3
        replica = state.replica
        members = replica.members
        logger = replica.logger
        schedule = SnapshotSchedule(
            interval: replica.configuration.snapshotCount, last: state.index, members: members,
            memory: v3.settings.memory)
    }

    var isWritingFile: Bool { job != nil && job != .messages }

    /// Whether snapshots contain the v2 store. From cluster version 3.6 on, members expect only the
    /// membership.
    private var haveV2Keys: Bool {
        !members.clusterRelease.hasV2KeysEntries && replica.v2State.isCurrent
    }

    private var metadata: SnapshotMetadata {
        SnapshotMetadata(confState: v3.confState, index: state.index, term: state.term)
    }

    private func image(hasV2Keys: Bool) -> V2Image {
        hasV2Keys ? replica.v2State.image : ClusterRecords.image(of: members.snapshot)
    }

    /// Whether another thread encodes the store, because that takes longer than one step.
    private func isLarge(_ image: V2Image) -> Bool {
        image.savedBytes > v3.settings.v2Saving.stepBytes
    }

    /// Returns the work that encodes a snapshot at the applied index, on any thread. It releases
    /// each node that it has written, so that values which clients overwrite do not pile up.
    ///
    /// - Parameter name: that of the temporary file.
    private func encoding(_ image: V2Image, name: String)
        -> @Sendable () -> Result<Snapshot, WALError>
    {
        let parts = Locked(image.parts(bytes: v3.settings.v2Saving.stepBytes))
        let (path, files) = (state.temporaryPath(name), v3.backend.fileSystem)
        return { [metadata] in
            parts.withLock { parts in
                Result { () throws(FileError) in
                    try LongBytes(joining: &parts, temporary: path, in: files)
                }
            }.map { Snapshot(metadata: metadata, data: $0) }.mapError { WALError($0) }
        }
    }

    /// Goes on with what has waited for the Raft configuration, the v2 keys, or the other thread.
    mutating func resume(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        respond(to: requests.takeHeld(), now, &outputs)
        saveIfDue(now, &outputs)
    }

    /// Call it after a snapshot of the leader has replaced the state.
    mutating func stateReplaced() {
        requests.discardAll()
        schedule.saved(state.index, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
    }

    // MARK: For the disk

    /// Saves a snapshot if one is due.
    ///
    /// - Parameter isStopping: if true, only a forced snapshot is saved, and without another
    ///   thread. etcd may be the next to use the data directory, and needs that snapshot.
    mutating func saveIfDue(
        _ now: Instant, isStopping: Bool = false, _ outputs: inout [ApplyOutput]
    ) {
        if isStopping, job == .file(isForced: true) { schedule.force() }
        let unreadable = schedule.unreadableEntry(replica.v2State, members)
        let isForced = unreadable != nil || schedule.isForced
        let v2Bytes = members.clusterRelease.hasV2KeysEntries ? 0 : replica.v2State.savedBytes
        guard isForced || !isStopping && schedule.isDue(at: state.index, v2Bytes: v2Bytes),
            state.isRunning, !state.commits.isPausing(now), !v2.isReplaying
        else { return }
        if let unreadable { outputs.append(.consensus(.closeLog(unreadable))) }
        guard isStopping || job == nil && now >= pausesUntil, v2.update() else { return }
        logger.info(
            "triggering snapshot",
            metadata: [
                "local-member-id": "\(members.localID)",
                "local-member-applied-index": "\(state.index)",
                "local-member-snapshot-index": "\(schedule.last)",
                "local-member-snapshot-count": "\(replica.configuration.snapshotCount)",
                "snapshot-forced": "\(isForced)",
            ])
        do throws(BackendError) {
            // The database must contain all entries up to the snapshot's index.
            try state.commits.commit(now)
        } catch {
            return state.failUnlessFull(error, effect: "cannot save a snapshot", &outputs)
        }
        schedule.saved(state.index, containsV2Keys: !members.clusterRelease.hasV2KeysEntries)
        let image = image(hasV2Keys: haveV2Keys)
        guard isLarge(image), !isStopping else {
            return record(encoding(image, name: "v2-now")(), now, &outputs)
        }
        job = .file(isForced: isForced)
        let encode = encoding(image, name: "v2-job")
        let (directory, files) = (replica.configuration.snapshotDirectory, v3.backend.fileSystem)
        outputs.append(
            .encodeSnapshot { [metadata] in
                do throws(WALError) {
                    try Snapshotter.save(EncodedSnapshot(encode().get()), to: directory, in: files)
                    return .snapshotWritten(metadata, nil)
                } catch {
                    return .snapshotWritten(metadata, error)
                }
            })
    }

    /// Has the WAL record a snapshot whose file another thread has written.
    mutating func finishFile(
        _ metadata: SnapshotMetadata, _ error: WALError?, _ now: Instant,
        _ outputs: inout [ApplyOutput]
    ) {
        job = nil
        // A snapshot from the leader may have replaced it.
        if state.isRunning, metadata.index == schedule.last {
            record(
                error.map { .failure($0) } ?? .success(Snapshot(metadata: metadata)), now, &outputs)
        }
        resume(now, &outputs)
    }

    private mutating func record(
        _ result: Result<Snapshot, WALError>, _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        switch result {
        case .success(let snapshot): outputs.append(.log(.saveSnapshot(snapshot)))
        case .failure(let error) where error.isNoSpace:
            logger.error("disk is full: cannot save a snapshot", metadata: ["error": "\(error)"])
            schedule.force()
            pausesUntil = now.advanced(byMilliseconds: Self.fullDiskPauseMilliseconds)
        case .failure(let error):
            state.fail("a snapshot cannot be saved: \(error)", topic: error.adviceTopic, &outputs)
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
        guard min(last, state.index) > closedIndex else { return }
        closedIndex = min(last, state.index)
        outputs.append(.consensus(.closeLog(closedIndex)))
    }

    // MARK: For followers

    mutating func request(for peer: MemberID, _ now: Instant, _ outputs: inout [ApplyOutput]) {
        requests.discard(peer)
        respond(to: [peer], now, &outputs)
    }

    /// Tells consensus of the requests that have failed. Call it ten times a second.
    mutating func check(_ now: Instant, _ outputs: inout [ApplyOutput]) {
        for peer in requests.takeRejected(now: now) {
            outputs.append(.consensus(.snapshotSent(peer, succeeded: false)))
        }
        replica.databases.dropUnclaimed(now: now)
    }

    private mutating func respond(
        to followers: [MemberID], _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        // If this member is stopping, consensus needs no response.
        guard state.isRunning, !followers.isEmpty else { return }
        if v3.holdsCommits || job != nil { return requests.hold(followers) }
        guard commit(for: followers, now, &outputs) else {
            return requests.reject(followers, now: now)
        }
        followers.forEach(warnOfTokens)
        let database = v3.backend.committedSnapshot()
        // etcd 3.6 and later exit if a snapshot has v2 keys, even in a cluster downgraded to 3.5.
        let withKeys = followers.filter { haveV2Keys && peers?.v2Keys(of: $0) != .unsupported }
        let without = followers.filter { !withKeys.contains($0) }
        for (group, hasV2Keys) in [(without, false), (withKeys, true)] where !group.isEmpty {
            let image = image(hasV2Keys: hasV2Keys)
            guard hasV2Keys, isLarge(image) else {
                send(encoding(image, name: "v2-now")(), database, to: group, now, &outputs)
                continue
            }
            job = .messages
            let encode = encoding(image, name: "v2-job")
            outputs.append(.encodeSnapshot { .snapshotEncoded(encode(), database, for: group) })
        }
    }

    /// Commits the database for a snapshot. Returns false if followers must not receive it.
    private func commit(for followers: [MemberID], _ now: Instant, _ outputs: inout [ApplyOutput])
        -> Bool
    {
        if !replica.status.may(.giveData) {
            for peer in followers {
                logger.warning(
                    "sending no snapshot, because this member differs; start all other members",
                    metadata: ["remote-peer-id": "\(peer)"])
            }
            return false
        }
        // While the WAL is replayed at startup, the database is ahead of the applied index.
        if v2.isReplaying || state.index < min(v3.appliedIndex, replica.status.committed)
            || !v2.update()
        {
            return false
        }
        do throws(BackendError) {
            try state.commits.commit(now)
            return true
        } catch {
            state.failUnlessFull(error, effect: "cannot make a snapshot for a follower", &outputs)
            return false
        }
    }

    /// Sends a snapshot that another thread has encoded.
    mutating func finishMessages(
        _ result: Result<Snapshot, WALError>, _ database: BackendSnapshot,
        for followers: [MemberID], _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        job = nil
        if state.isRunning { send(result, database, to: followers, now, &outputs) }
        resume(now, &outputs)
    }

    private mutating func send(
        _ result: Result<Snapshot, WALError>, _ database: BackendSnapshot, to followers: [MemberID],
        _ now: Instant, _ outputs: inout [ApplyOutput]
    ) {
        switch result {
        case .success(let snapshot):
            for peer in followers {
                replica.databases.put(database, at: snapshot.metadata.index, for: peer, now: now)
                outputs.append(.consensus(.snapshotReady(snapshot, peer: peer)))
            }
        case .failure(let error):
            logger.error("cannot make a snapshot for a follower", metadata: ["error": "\(error)"])
            requests.reject(followers, now: now)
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
}
