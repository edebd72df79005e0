//  What a leader knows about a member that could succeed it.

import Raft
import RuntimeCore

/// A member that has responded to this leader without interruption.
struct FollowerRecord {
    let id: MemberID
    private(set) var heardAt: Instant
    /// Since when its priority and health have not changed, and it has been linked and kept up.
    var stableSince: Instant
    /// `nil` for a member that runs etcd.
    private(set) var stated: LeaderCandidacy?
    /// From each append to its acknowledgement.
    var writes = WriteTimer()
    private(set) var keepsUp = true
    /// The successive periods in which its writes were much quicker than the leader's.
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

    /// Ends a period of its writes.
    ///
    /// - Parameter limit: the milliseconds within which a follower that keeps up acknowledges them.
    mutating func endPeriod(limit: UInt64, at now: Instant) {
        guard let time = writes.endPeriod(at: now) else { return }
        keepsUp = time <= limit
        if !keepsUp { stableSince = now }
    }
}

/// Doubles a wait after each attempt, up to 64 times. Forgets the attempts when twice the longest
/// wait has passed since the last one.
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
