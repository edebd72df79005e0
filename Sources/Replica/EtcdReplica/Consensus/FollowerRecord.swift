//  What a leader knows about a member that could succeed it.

import Raft
import RuntimeCore

/// The leader's observations of one follower, for choosing a successor. The record exists only
/// while the follower keeps responding.
struct FollowerRecord {
    let id: MemberID
    private(set) var heardAt: Instant
    /// Since when the follower has been connected and has kept up, with unchanged priority and
    /// health.
    var stableSince: Instant
    /// The priority and health that the follower has last reported; `nil` if it runs etcd.
    private(set) var stated: LeaderCandidacy?
    /// Measures the time from each append to the follower's acknowledgement.
    var writes = WriteTimer()
    private(set) var keepsUp = true
    /// The consecutive periods in which the follower's writes were much faster than the leader's.
    var quicker = Streak()

    init(_ id: MemberID, now: Instant) {
        self.id = id
        heardAt = now
        stableSince = now
    }

    var candidacy: LeaderCandidacy { stated ?? .standard }

    /// Records the response to a heartbeat or to an append.
    mutating func receive(_ response: Message, at now: Instant) {
        heardAt = now
        if response.kind == .appendResponse {
            if !response.reject { writes.finish(upTo: response.index.rawValue, at: now) }
            return
        }
        let previous = exchange(&stated, with: LeaderCandidacy(response))
        if (previous?.priority, previous?.health) != (stated?.priority, stated?.health) {
            stableSince = now
        }
    }

    /// Ends a measurement period of the follower's write latency, and updates `keepsUp`.
    ///
    /// - Parameter limit: the highest latency, in milliseconds, that still counts as keeping up.
    mutating func endPeriod(limit: UInt64, at now: Instant) {
        guard let time = writes.endPeriod(at: now) else { return }
        keepsUp = time <= limit
        if !keepsUp { stableSince = now }
    }
}

/// An exponential back-off: doubles a delay after each attempt, up to 64 times the initial delay.
/// It resets when twice the longest delay has passed since the last attempt.
struct Backoff {
    private static let doublingsMax = 6

    private var doublings = 0
    private var forgetAt = Instant(nanoseconds: 0)

    func wait(_ milliseconds: UInt64, at now: Instant) -> UInt64 {
        now < forgetAt ? milliseconds << doublings : milliseconds
    }

    mutating func attempted(after milliseconds: UInt64, at now: Instant) {
        doublings = min(now < forgetAt ? doublings + 1 : 1, Self.doublingsMax)
        forgetAt = now.advanced(byMilliseconds: milliseconds << (Self.doublingsMax + 1))
    }
}
