//  The leader's decisions about followers that need more than its memory has (CatchingUp.md).

import EtcdWAL
import Logging
import Raft
import RuntimeCore

/// Decides whether a follower gets entries from the WAL or a snapshot, and which entries the WAL
/// must keep for it. Reports the progress of each such follower. Part of the consensus role.
struct LaggingFollowers {
    /// A follower, from its first read of the WAL until it has caught up.
    private struct Follower {
        let id: MemberID
        /// The commit index when the leader last had to read the WAL for it. The follower has
        /// caught up when it has that entry.
        var goal: LogIndex
        /// Until when the WAL keeps its entries.
        var keptUntil: Instant
        var reader = WALEntryReader()
        /// It gets entries after this index or a later one without another decision.
        var takesEntriesAfter: LogIndex?
        /// Why it gets a snapshot; `nil` if it does not, or if that snapshot has arrived.
        var refusal: EntryRead.Refusal?
        var isReceivingSnapshot = false
        /// The number of consecutive transfers that have failed.
        var failedSnapshots = 0
        /// `WALRetention.shortages` when the follower last began to get entries.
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
    /// The members that have been unreachable, and have got no entries from memory since.
    private var absent: Set<MemberID> = []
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

    mutating func leaderChanged() {
        followers = []
        absent = []
        status.retention.neededIndex = nil
        status.followerLags = []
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
        let place = followers.firstIndex { $0.id == request.member } ?? followers.count
        if place == followers.count {
            followers.append(
                Follower(
                    id: request.member, goal: node.commit,
                    keptUntil: now.advanced(byMilliseconds: Self.patienceMilliseconds),
                    shortages: status.retention.shortages.total))
        }
        followers[place].goal = node.commit
        // A decision stands until the follower has caught up. Otherwise the entries that are
        // written during a snapshot could be the reason for the next one.
        let isDecided = followers[place].takesEntriesAfter.map { $0 <= request.after } ?? false
        // A follower that is merely late gets entries, because a snapshot would end its v2 watches
        // and its tokens.
        let hasReturned = !isDecided && (progress.state == .probe || absent.contains(progress.id))
        if hasReturned { followers[place].isReported = true }
        let compares = hasReturned && settings.catchUpEntries == nil
        let read = EntryRead(
            request: request, reader: followers[place].reader,
            comparesAbove: compares ? settings.logCacheBytes : nil)
        if request.after == 0 {
            finish(read, .failure(.emptyLog), of: &node, &outputs)
        } else if request.after < closedIndex {
            finish(read, .failure(.closed), of: &node, &outputs)
        } else if !isDecided, request.through - request.after > Int(clamping: catchUpEntries) {
            finish(read, .failure(.tooManyEntries), of: &node, &outputs)
        } else {
            outputs.append(.readEntries(read))
        }
    }

    private var catchUpEntries: UInt64 { settings.catchUpEntries ?? .max }

    /// Passes the result of a read to the Raft core.
    mutating func finish(
        _ read: EntryRead, _ result: Result<StoredEntries, EntryRead.Refusal>,
        of node: inout RawNode, _ outputs: inout [ConsensusOutput]
    ) {
        let place = followers.firstIndex { $0.id == read.request.member }
        if let place { followers[place].reader = read.reader }
        switch result {
        case .success(let stored) where stored.entries[0].index <= closedIndex:
            finish(read, .failure(.closed), of: &node, &outputs)
        case .success(let stored):
            node.provideEntries(stored, for: read.request)
            if let place, followers[place].takesEntriesAfter == nil {
                followers[place].takesEntriesAfter = 0
            }
        case .failure(let refusal):
            node.provideEntries(nil, for: read.request)
            // A read begins at the head of a segment, so the entries after the snapshot could not
            // be read from this one either.
            if case .wal(.corrupted(let segment, _)) = refusal {
                outputs.append(.leaveSegment(segment))
            }
            if let place { note(refusal, at: place) }
        }
    }

    /// Logs why a follower gets a snapshot, once for all attempts to send it.
    private mutating func note(_ refusal: EntryRead.Refusal, at place: Int) {
        followers[place].isReported = true
        if refusal == .wal(.missing), followers[place].shortages < status.retention.shortages.total
        {
            followers[place].hasMetShortage = true
        }
        guard exchange(&followers[place].refusal, with: refusal) != refusal else { return }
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
        if succeeded { followers[place].refusal = nil }
    }

    // MARK: progress

    /// Updates which entries the WAL keeps, and reports the progress of the followers.
    ///
    /// - Parameter health: returns the health that a follower has reported.
    mutating func tick(_ now: Instant, raft: RaftStatus, health: (MemberID) -> MemberHealth) {
        for progress in raft.progress {
            if progress.state == .probe || progress.silentTicks >= settings.electionTicks {
                absent.insert(progress.id)
            } else if progress.next >= raft.firstIndex, progress.silentTicks <= 1 {
                absent.remove(progress.id)
            }
        }
        if followers.isEmpty { return }
        var needed: [LogIndex] = []
        var lags: [FollowerLag] = []
        followers = followers.compactMap { follower in
            guard let progress = raft.progress.first(where: { $0.id == follower.id }),
                !isOver(follower, progress, raft, health(follower.id))
            else { return nil }
            var follower = follower
            // The entry before the first missing one is needed for its term.
            let last = progress.state == .replicate ? progress.match : progress.next - 1
            let lag = measure(&follower, progress, at: last, raft, health(follower.id), now)
            let isMakingSnapshot = progress.needsSnapshot && progress.state != .snapshot
            if now < follower.keptUntil { needed.append(isMakingSnapshot ? raft.applied : last) }
            if follower.isReported { lags.append(lag) }
            return follower
        }
        status.retention.neededIndex = needed.min()
        status.followerLags = lags
    }

    /// Returns whether the follower has caught up or stopped. Logs which of the two has happened.
    private func isOver(
        _ follower: Follower, _ progress: MemberProgress, _ raft: RaftStatus, _ health: MemberHealth
    ) -> Bool {
        if progress.needsSnapshot { return false }
        let isSilent =
            UInt64(progress.silentTicks) * settings.tickMilliseconds >= Self.silenceMilliseconds
        let hasCaughtUp =
            progress.match >= follower.goal && progress.next >= raft.firstIndex
            && !health.contains(.restoring)
        if follower.isReported, hasCaughtUp || isSilent {
            logger.info(
                hasCaughtUp ? "follower has caught up" : "follower has stopped catching up",
                metadata: ["remote-peer-id": "\(follower.id)"])
        }
        return hasCaughtUp || isSilent
    }

    /// Records a tick for a follower that has the entries up to `last`, and logs what is new.
    private func measure(
        _ follower: inout Follower, _ progress: MemberProgress, at last: LogIndex,
        _ raft: RaftStatus, _ health: MemberHealth, _ now: Instant
    ) -> FollowerLag {
        let transfer = sensors.snapshotTransfer(follower.id)
        var lag = FollowerLag(
            member: follower.id, step: progress.needsSnapshot ? .snapshot : .entries,
            entries: max(0, raft.commit - last))
        if progress.state == .snapshot && transfer.isComplete
            || health.contains(.restoring) && !health.contains(.stalled)
        {
            lag.step = .restore
        }
        let sample = CatchUpTrend.Sample(
            at: now, receivedBytes: progress.acknowledgedBytes + transfer.sentBytes,
            writtenBytes: raft.committedBytes, entries: lag.entries)
        let endsPeriod = follower.trend.take(sample, step: lag.step)
        if lag.step != .entries || endsPeriod && follower.trend.gains {
            follower.keptUntil = now.advanced(byMilliseconds: Self.patienceMilliseconds)
        }
        if endsPeriod { follower.isReported = true }
        lag.rates = follower.trend.rates
        lag.obstacle = obstacle(of: follower, health)
        if follower.isReported,
            endsPeriod || follower.logged == nil || lag.obstacle != follower.logged?.obstacle
        {
            follower.logged = lag
            log(lag)
        }
        return lag
    }

    private func obstacle(of follower: Follower, _ health: MemberHealth) -> FollowerLag.Obstacle? {
        if health.contains(.full) { return .fullDisk }
        if follower.failedSnapshots >= 2 { return .failingSnapshots }
        if follower.trend.losingPeriods >= 2 { return health.contains(.stalled) ? .stalled : .slow }
        return follower.hasMetShortage ? .leaderDisk : nil
    }

    // MARK: log messages

    private func log(_ lag: FollowerLag) {
        var metadata: Logger.Metadata = [
            "remote-peer-id": "\(lag.member)", "step": "\(lag.step.rawValue)",
            "entries-behind": "\(lag.entries)",
        ]
        if let rates = lag.rates {
            metadata["received-per-second"] = "\(SizeText.text(rates.received))"
            metadata["written-per-second"] = "\(SizeText.text(rates.written))"
        }
        guard let obstacle = lag.obstacle else {
            return logger.info("follower is catching up", metadata: metadata)
        }
        metadata["cause"] = "\(obstacle.cause)"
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
