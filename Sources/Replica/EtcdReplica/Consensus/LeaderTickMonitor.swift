//  Decides how long a leader may be trusted without a ReadIndex round.

import RuntimeCore

/// Monitors the ticks of a member to detect that it was suspended, because its disk hung or its
/// process was stopped. Other members may have deposed it in the meantime.
///
/// A leader that is cut off from the others still ticks on time, and steps down only after up to
/// two election timeouts. So it is trusted for at most one election timeout after the last
/// responses of a quorum. That is the time by which its successor extends all leases.
struct LeaderTickMonitor {
    /// Three ticks (etcd's value), or half an election timeout if that is longer. Followers that
    /// have received the heartbeat of the last tick do not campaign within this time.
    private let trustMilliseconds: UInt64
    /// The time within which a leader without a quorum steps down.
    private let doubtMilliseconds: UInt64
    /// The number of ticks within which a quorum must have responded for the leader to be trusted.
    let quorumTicks: Int
    private var lastTick: Instant?
    private var doubtsUntil: Instant?

    init(tickMilliseconds: UInt64, electionTicks: Int) {
        let election = tickMilliseconds * UInt64(electionTicks)
        trustMilliseconds = max(3 * tickMilliseconds, election / 2)
        doubtMilliseconds = 2 * election
        quorumTicks = min(electionTicks - 3, electionTicks / 2)
    }

    /// Records a tick.
    ///
    /// - Parameter leads: whether this member leads, with responses within `quorumTicks`.
    /// - Returns: until when that can be trusted; `nil` if it cannot.
    mutating func tick(_ now: Instant, leads: Bool) -> Instant? {
        if let lastTick, now > lastTick.advanced(byMilliseconds: trustMilliseconds) {
            // Messages that others have sent in the meantime may still be in flight.
            doubtsUntil = now.advanced(byMilliseconds: doubtMilliseconds)
        }
        lastTick = now
        if let doubtsUntil, now < doubtsUntil { return nil }
        return leads ? now.advanced(byMilliseconds: trustMilliseconds) : nil
    }
}
