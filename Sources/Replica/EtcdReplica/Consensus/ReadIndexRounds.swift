//  Linearizable reads: one round of heartbeats confirms all reads that wait when it starts
//  (thesis 6.4).

import DequeModule
import Raft
import RuntimeCore

/// Groups linearizable reads into ReadIndex rounds. A round normally begins when the previous one
/// has ended. But between distant members that would double the latency, so slow rounds overlap.
struct ReadIndexRounds {
    /// The age of the newest round from which another one may begin, and the most rounds that do.
    /// Together they cover a follower's round between continents.
    private static let overlapMilliseconds: UInt64 = 10
    private static let overlappingMax = 32

    private struct Waiter {
        let id: UInt64
        let expires: Instant
    }

    private struct Round {
        let context: Bytes
        /// May be empty in a retry, which is made for the readers of earlier rounds.
        let waiters: [Waiter]
        let requestedAt: Instant
    }

    private let retryMilliseconds: UInt64
    /// Reads that wait for the next round. They cannot join one in progress, whose index may be
    /// older than a write that was acknowledged before they arrived.
    private var waiting: [Waiter] = []
    /// The rounds in progress, oldest first. The first one has readers.
    private var rounds: Deque<Round> = []
    private var nextContext: UInt64
    private var mustRetry = false
    /// Whether the last request was a retry, because no response had arrived in time.
    private(set) var wasLate = false

    /// - Parameter firstContext: must differ between members and between starts of one member,
    ///   because a response identifies its request by the context alone.
    init(retryMilliseconds: UInt64, firstContext: UInt64) {
        self.retryMilliseconds = retryMilliseconds
        nextContext = firstContext
    }

    var isIdle: Bool { rounds.isEmpty && waiting.isEmpty }

    mutating func wait(id: UInt64, expires: Instant) {
        waiting.append(Waiter(id: id, expires: expires))
    }

    /// Returns the context of a ReadIndex request that is due now; `nil` if none is. A request
    /// without a response is retried, because its message may have been lost, or the leader may
    /// have changed.
    ///
    /// Each retry has a new context. A leader that runs etcd identifies its heartbeat rounds by the
    /// context, and would mistake late responses to the first round for a new confirmation of its
    /// leadership.
    mutating func contextToRequest(now: Instant, hasLeader: Bool) -> Bytes? {
        guard hasLeader else { return nil }
        if let newest = rounds.last?.requestedAt {
            let isLate = now >= newest.advanced(byMilliseconds: retryMilliseconds)
            let overlaps =
                !waiting.isEmpty && rounds.count < Self.overlappingMax
                && now >= newest.advanced(byMilliseconds: Self.overlapMilliseconds)
            guard mustRetry || isLate || overlaps else { return nil }
            wasLate = isLate
        } else {
            guard !waiting.isEmpty else { return nil }
            wasLate = false
        }
        mustRetry = false
        nextContext += 1
        let context = withUnsafeBytes(of: nextContext.bigEndian) { Bytes(Array($0)) }
        rounds.append(Round(context: context, waiters: waiting, requestedAt: now))
        waiting.removeAll(keepingCapacity: true)
        return context
    }

    /// Returns the reads that the response to `context` confirms; `nil` if no round waits for it.
    /// They include those of earlier rounds, which have arrived before that request, too.
    mutating func confirmed(context: Bytes) -> [UInt64]? {
        guard let last = rounds.firstIndex(where: { $0.context == context }) else { return nil }
        let ids = rounds[...last].flatMap { $0.waiters.lazy.map(\.id) }
        rounds.removeFirst(last + 1)
        while rounds.first?.waiters.isEmpty == true { rounds.removeFirst() }
        return ids
    }

    mutating func leaderChanged() { mustRetry = true }

    /// Reads that have timed out.
    struct Dropped: Hashable {
        /// Whether a ReadIndex request has timed out without a response.
        var unansweredRound = false
        /// The number of reads for which no request could be sent, because there was no leader.
        var unsentReads = 0
    }

    /// Removes reads whose clients have timed out, so that they do not accumulate without a
    /// response.
    mutating func dropExpired(now: Instant) -> Dropped {
        var dropped = Dropped()
        let before = waiting.count
        waiting.removeAll { $0.expires <= now }
        dropped.unsentReads = before - waiting.count
        while let oldest = rounds.first, oldest.waiters.allSatisfy({ $0.expires <= now }) {
            rounds.removeFirst()
            dropped.unansweredRound = true
        }
        return dropped
    }
}
