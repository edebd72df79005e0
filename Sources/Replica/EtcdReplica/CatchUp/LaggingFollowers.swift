//  The leader's decisions about followers that need more than its memory has (Peers.md).

import EtcdWAL
import Logging
import Raft
import RuntimeCore

/// Decides whether a follower gets entries from the WAL or a snapshot, and which entries the WAL
/// must keep for it. Reports the progress of each such follower. Part of the consensus role.
struct LaggingFollowers {
    /// A follower, from when it falls behind the leader's memory until it has caught up.
    private struct Follower {
        let id: MemberID
        /// The commit index when the leader last had to read the WAL for it. The follower has
        /// caught up when it has that entry.
        var goal: LogIndex
        /// Until when the WAL keeps its entries.
        var keptUntil: Instant
        /// Set once it has been given entries or a snapshot: it continues with entries after this
        /// index or a later one.
        var takesEntriesAfter: LogIndex?
        /// By how much the WAL has grown during its restores.
        var restoreBytes = 0
        /// Why it gets a snapshot; `nil` if it does not, or if that snapshot has arrived.
        var refusal: EntryRead.Refusal?
        var isReceivingSnapshot = false
        /// The number of consecutive transfers that have failed.
        var failedSnapshots = 0
        /// `WALRetention.shortages` when the WAL began to keep its present entries.
        var shortages: UInt64
        /// Whether the WAL has lost its entries because the leader's disk had no room.
        var hasMetShortage = false
        var trend = CatchUpTrend()
        /// Whether the log and the metrics name it. A healthy follower may need the WAL for a
        /// moment, which is not worth a message.
        var isReported = false
        /// What the last log message has said about it.
        var logged: FollowerLag?
    }

    /// The WAL keeps a follower's entries for this long after its last sign of progress, so that
    /// one burst of writes or one expensive entry does not cost it a snapshot.
    private static let patienceMilliseconds = 4 * CatchUpTrend.periodMilliseconds
    /// A follower that does not respond for this long counts as stopped.
    private static let silenceMilliseconds = 2 * CatchUpTrend.periodMilliseconds

    private let settings: ConsensusRole.Settings
    private let sensors: ConsensusRole.Sensors
    private let status: ReplicaStatus
    private let logger: Logger
    private var followers: [Follower] = []
    /// They last for the term, because a new reader must scan a segment before its first entry.
    private var readers: [MemberID: WALEntryReader] = [:]
    /// The members that have been unreachable, and have got no entries from memory since.
    private var absent: Set<MemberID> = []
    /// The position of the WAL's end at the last tick, in bytes.
    private var walBytes = 0
    private var closedIndex = LogIndex(0)

    init(
        settings: ConsensusRole.Settings, sensors: ConsensusRole.Sensors, status: ReplicaStatus,
        logger: Logger
    ) {
        self.settings = settings
        self.sensors = sensors
        self.status = status
        self.logger = logger
    }

    /// Records that the entries up to `index` must not be sent any more.
    mutating func close(upTo index: LogIndex) { closedIndex = max(closedIndex, index) }

    mutating func noteUnreachable(_ id: MemberID) { absent.insert(id) }

    mutating func leaderChanged() {
        followers = []
        readers = [:]
        absent = []
        status.retention.neededIndexes = []
        status.followerLags = []
    }

    /// Returns the place of a member in `followers`, and adds it if it is not there yet.
    private mutating func track(_ id: MemberID, commit: LogIndex, _ now: Instant) -> Int {
        if let place = followers.firstIndex(where: { $0.id == id }) { return place }
        followers.append(
            Follower(
                id: id, goal: commit,
                keptUntil: now.advanced(byMilliseconds: Self.patienceMilliseconds),
                shortages: status.retention.shortages.total))
        return followers.count - 1
    }

    // MARK: entries or a snapshot

    /// Starts a read of the WAL for a request of the Raft core, or refuses the request.
    mutating func begin(
        _ request: EntriesRequest, of node: inout RawNode, _ now: Instant,
        _ outputs: inout [ConsensusOutput]
    ) {
        guard let progress = node.status.progress.first(where: { $0.id == request.member }) else {
            return
        }
        let place = track(progress.id, commit: node.commit, now)
        followers[place].goal = node.commit
        let isDecided = followers[place].takesEntriesAfter.map { $0 <= request.after } ?? false
        let hasReturned = !isDecided && (progress.match == 0 || absent.contains(progress.id))
        if hasReturned { followers[place].isReported = true }
        let lacksTooMany = settings.catchUpEntries.map { request.through - request.after > $0 }
        var limit: EntryRead.SizeLimit?
        if isDecided, lacksTooMany != false {
            // What is written during one snapshot must not be the reason for the next. Over a link
            // that is faster than the writes, that is less than a snapshot, plus the WAL's framing.
            let restoreBytes = followers[place].restoreBytes
            limit = (snapshots: 3, plusBytes: settings.memory.inflightBytes + 2 * restoreBytes)
        } else if lacksTooMany == nil {
            // A follower that is merely late would lose its v2 watches and tokens by a snapshot.
            limit = (1, hasReturned ? settings.memory.logCacheBytes : settings.memory.inflightBytes)
        }
        let read = EntryRead(
            request: request, reader: readers[progress.id] ?? WALEntryReader(), limit: limit)
        if request.after == 0 {
            finish(read, .failure(.emptyLog), of: &node, &outputs)
        } else if request.after < closedIndex {
            finish(read, .failure(.closed), of: &node, &outputs)
        } else if !isDecided, lacksTooMany == true {
            finish(read, .failure(.tooManyEntries), of: &node, &outputs)
        } else {
            outputs.append(.readEntries(read))
        }
    }

    /// Passes the result of a read to the Raft core.
    mutating func finish(
        _ read: EntryRead, _ result: Result<StoredEntries, EntryRead.Refusal>,
        of node: inout RawNode, _ outputs: inout [ConsensusOutput]
    ) {
        let result = result.flatMap {
            $0.entries[0].index > closedIndex ? result : .failure(.closed)
        }
        let isUsed = node.provideEntries(try? result.get(), for: read.request)
        guard let place = followers.firstIndex(where: { $0.id == read.request.member }) else {
            return
        }
        readers[read.request.member] = read.reader
        guard isUsed else { return }
        switch result {
        case .success:
            followers[place].takesEntriesAfter = 0
            followers[place].refusal = nil
            followers[place].failedSnapshots = 0
            followers[place].hasMetShortage = false
        case .failure(let refusal):
            note(refusal, at: place, &outputs)
        }
    }

    /// Handles the reason why a follower gets a snapshot, once for all attempts to send it.
    private mutating func note(
        _ refusal: EntryRead.Refusal, at place: Int, _ outputs: inout [ConsensusOutput]
    ) {
        followers[place].isReported = true
        if refusal == .wal(.missing), followers[place].shortages < status.retention.shortages.total
        {
            followers[place].hasMetShortage = true
        }
        guard exchange(&followers[place].refusal, with: refusal) != refusal else { return }
        if case .wal(.corrupted(let segment, _)) = refusal {
            outputs.append(.corruptedSegment(segment))
        }
        logger.log(
            level: refusal.isFault ? .warning : .info, "follower needs a snapshot",
            metadata: ["remote-peer-id": "\(followers[place].id)", "reason": "\(refusal.reason)"])
    }

    mutating func snapshotBegan(to id: MemberID, at index: LogIndex) {
        guard let place = followers.firstIndex(where: { $0.id == id }) else { return }
        followers[place].takesEntriesAfter = index
        followers[place].isReceivingSnapshot = true
        followers[place].shortages = status.retention.shortages.total
    }

    mutating func snapshotEnded(to id: MemberID, succeeded: Bool) {
        guard let place = followers.firstIndex(where: { $0.id == id }),
            exchange(&followers[place].isReceivingSnapshot, with: false)
        else { return }
        followers[place].failedSnapshots = succeeded ? 0 : followers[place].failedSnapshots + 1
        // The bytes of a failed transfer are no progress.
        if succeeded { followers[place].refusal = nil } else { followers[place].trend.skipPeriod() }
    }

    // MARK: progress

    /// Updates which entries the WAL keeps, and reports the progress of the followers.
    ///
    /// - Parameter health: returns the health that a follower has reported.
    mutating func tick(_ now: Instant, raft: RaftStatus, health: (MemberID) -> MemberHealth) {
        for progress in raft.progress where progress.id != raft.id {
            observe(progress, raft, health(progress.id), now)
        }
        let earlierBytes = exchange(&walBytes, with: status.durableWAL?.writtenBytes ?? 0)
        if followers.isEmpty { return }
        var needed: [LogIndex] = []
        var lags: [FollowerLag] = []
        followers = followers.compactMap { follower in
            guard let progress = raft.progress.first(where: { $0.id == follower.id }),
                !isOver(follower, progress, raft, health(follower.id))
            else { return nil }
            var follower = follower
            if isRestoring(progress, health(follower.id)) {
                follower.restoreBytes += max(0, walBytes &- earlierBytes)
            }
            // The entry before the first missing one is needed for its term.
            var last = progress.state == .replicate ? progress.match : progress.next - 1
            if follower.refusal != nil, !follower.isReceivingSnapshot { last = raft.applied }
            let lag = measure(&follower, progress, at: last, raft, health(follower.id), now)
            if now < follower.keptUntil { needed.append(last) }
            if let lag { lags.append(lag) }
            return follower
        }
        status.retention.neededIndexes = needed
        status.followerLags = lags
    }

    /// Notices a member that is unreachable, and one that is behind without needing a read yet. For
    /// example, a member drops appends while it restores a snapshot.
    private mutating func observe(
        _ progress: MemberProgress, _ raft: RaftStatus, _ health: MemberHealth, _ now: Instant
    ) {
        if isUnreachable(progress) { absent.insert(progress.id) }
        guard progress.recentActive, progress.silentTicks <= 1 else { return }
        if health.contains(.restoring) {
            // Even if its snapshot has come from an earlier leader, it must not get another one.
            let place = track(progress.id, commit: raft.commit, now)
            followers[place].takesEntriesAfter = followers[place].takesEntriesAfter ?? 0
        } else if progress.next < raft.firstIndex {
            _ = track(progress.id, commit: raft.commit, now)
        } else if progress.state == .replicate {
            absent.remove(progress.id)
        }
    }

    /// Returns whether the member checks a snapshot that has arrived, or restores it.
    private func isRestoring(_ progress: MemberProgress, _ health: MemberHealth) -> Bool {
        health.contains(.restoring)
            || progress.state == .snapshot && sensors.snapshotTransfer(progress.id).isComplete
    }

    private func isUnreachable(_ progress: MemberProgress) -> Bool {
        progress.silentTicks >= settings.electionTicks && progress.state != .snapshot
    }

    /// Returns whether the follower has caught up or stopped. Logs which of the two has happened.
    private func isOver(
        _ follower: Follower, _ progress: MemberProgress, _ raft: RaftStatus, _ health: MemberHealth
    ) -> Bool {
        if progress.needsSnapshot { return false }
        let hasStopped =
            UInt64(progress.silentTicks) * settings.tickMilliseconds >= Self.silenceMilliseconds
        let hasCaughtUp =
            progress.match >= follower.goal && progress.next >= raft.firstIndex
            && !health.contains(.restoring)
        if follower.logged != nil, hasCaughtUp || hasStopped {
            logger.info(
                hasCaughtUp ? "follower has caught up" : "follower has stopped catching up",
                metadata: ["remote-peer-id": "\(follower.id)"])
        }
        return hasCaughtUp || hasStopped
    }

    /// Records a tick for a follower that has the entries up to `last`, and logs what is new.
    /// Returns what the metrics say about it, if anything.
    private func measure(
        _ follower: inout Follower, _ progress: MemberProgress, at last: LogIndex,
        _ raft: RaftStatus, _ health: MemberHealth, _ now: Instant
    ) -> FollowerLag? {
        let transfer = sensors.snapshotTransfer(follower.id)
        var lag = FollowerLag(
            member: follower.id, step: follower.refusal == nil ? .entries : .snapshot,
            entries: max(0, raft.commit - last))
        if isRestoring(progress, health), !health.contains(.stalled) { lag.step = .restore }
        // In these cases it takes few entries, which says nothing about its speed.
        if lag.step == .restore || isUnreachable(progress) { follower.trend.skipPeriod() }
        let endsPeriod = follower.trend.take(
            CatchUpTrend.Sample(
                at: now, receivedBytes: progress.acknowledgedBytes + transfer.sentBytes,
                writtenBytes: raft.committedBytes, entries: lag.entries),
            comparesEntries: lag.step == .entries)
        lag.rates = follower.trend.rates
        if lag.step != .entries || endsPeriod && lag.rates?.gains == true {
            follower.keptUntil = now.advanced(byMilliseconds: Self.patienceMilliseconds)
        }
        if endsPeriod { follower.isReported = true }
        guard follower.isReported, !isUnreachable(progress) else { return nil }
        lag.problem = problem(of: follower, health)
        if endsPeriod || follower.logged == nil || lag.problem != follower.logged?.problem {
            follower.logged = lag
            log(lag)
        }
        return lag
    }

    private func problem(of follower: Follower, _ health: MemberHealth) -> FollowerLag.Problem? {
        if health.contains(.full) { return .fullDisk }
        if follower.failedSnapshots >= 2 { return .failingSnapshots }
        guard follower.trend.losingPeriods >= 2 else {
            return follower.hasMetShortage ? .leaderDisk : nil
        }
        if follower.refusal != nil, follower.trend.rates?.received == 0 { return .failingSnapshots }
        return health.contains(.stalled) ? .stalled : .slow
    }

    // MARK: log messages

    private func log(_ lag: FollowerLag) {
        var metadata: Logger.Metadata = [
            "remote-peer-id": "\(lag.member)", "step": "\(lag.step.rawValue)",
            "entries-behind": "\(lag.entries)",
        ]
        if let rates = lag.rates {
            metadata["gains"] = "\(rates.gains)"
            metadata["received-per-second"] = "\(SizeText.text(rates.received))"
            metadata["written-per-second"] = "\(SizeText.text(rates.written))"
        }
        guard let problem = lag.problem else {
            return logger.info("follower is catching up", metadata: metadata)
        }
        metadata["cause"] = "\(problem.cause)"
        metadata["see"] = "troubleshooting.md#a-member-cannot-catch-up"
        logger.warning("follower cannot catch up", metadata: metadata)
    }
}

extension EntryRead.Refusal {
    fileprivate var isFault: Bool {
        if case .wal(let failure) = self { failure != .missing } else { false }
    }

    fileprivate var reason: String {
        switch self {
        case .wal(.missing): "the WAL does not have the entries that it lacks"
        case .wal(.corrupted(_, let reason)), .wal(.unreadable(let reason)): reason
        case .emptyLog: "it has no entries yet"
        case .closed: "it might apply the entries that it lacks with another result"
        case .snapshotIsSmaller: "the snapshot is smaller than the entries that it lacks"
        case .tooManyEntries: "it lacks more entries than --snapshot-catchup-entries"
        }
    }
}
