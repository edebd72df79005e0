//  Linearizable reads: one round of heartbeats confirms all reads that wait when it starts
//  (thesis 6.4).

import DequeModule
import Raft
import RuntimeCore

/// Groups linearizable reads into ReadIndex rounds. At most one round is in progress at a time.
struct ReadIndexRounds {
    private struct Waiter {
        let id: UInt64
        let expires: Instant
    }

    private struct Round {
        /// The contexts of the first request and of its retries.
        var contexts: [Bytes] = []
        let waiters: [Waiter]
        var requestedAt: Instant
    }

    private let retryMilliseconds: UInt64
    /// Reads that wait for the next round. They cannot join the one in progress, whose index may be
    /// older than a write that was acknowledged before they arrived.
    private var waiting: [Waiter] = []
    private var round: Round?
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

    var isIdle: Bool { round == nil && waiting.isEmpty }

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
        if let current = round {
            let isLate =
                now >= current.requestedAt.advanced(byMilliseconds: retryMilliseconds)
            guard mustRetry || isLate else { return nil }
            wasLate = isLate
            round?.requestedAt = now
        } else {
            guard !waiting.isEmpty else { return nil }
            wasLate = false
            round = Round(waiters: waiting, requestedAt: now)
            waiting.removeAll(keepingCapacity: true)
        }
        mustRetry = false
        nextContext += 1
        let context = withUnsafeBytes(of: nextContext.bigEndian) { Bytes(Array($0)) }
        round?.contexts.append(context)
        return context
    }

    /// Returns the reads that the response to `context` confirms; `nil` if no round waits for it.
    mutating func confirmed(context: Bytes) -> [UInt64]? {
        guard let current = round, current.contexts.contains(context) else { return nil }
        round = nil
        return current.waiters.map(\.id)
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
        if let current = round, current.waiters.allSatisfy({ $0.expires <= now }) {
            round = nil
            dropped.unansweredRound = true
        }
        return dropped
    }
}
