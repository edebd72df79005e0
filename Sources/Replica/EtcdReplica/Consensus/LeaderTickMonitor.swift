//  Decides how long a leader may be trusted without a ReadIndex round.

import RuntimeCore

/// Decides until when a leader may assume that it still leads. Late ticks show that the member was
/// suspended, for example by a hanging disk or a stopped process. The other members may have
/// elected a new leader in the meantime.
///
/// A partitioned leader still ticks on time, and steps down only after up to two election timeouts.
/// So it is trusted for at most one election timeout after the last responses of a quorum. Its
/// successor extends all leases by one election timeout.
struct LeaderTickMonitor {
    /// How long the leader is trusted after a tick: three ticks (etcd's value), or half an election
    /// timeout if that is longer. Followers that have received the heartbeat of the last tick do
    /// not campaign within this time.
    private let trustMilliseconds: UInt64
    /// How long the leader is not trusted after a late tick. A leader without a quorum steps down
    /// within this time.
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
    /// - Parameter leads: whether this member leads, and a quorum has responded within
    ///   `quorumTicks`.
    /// - Returns: the time until which this member may assume that it leads; `nil` if it may not.
    mutating func tick(_ now: Instant, leads: Bool) -> Instant? {
        if let lastTick, now > lastTick.advanced(byMilliseconds: trustMilliseconds) {
            // Messages that other members have sent during the pause may still be in flight.
            doubtsUntil = now.advanced(byMilliseconds: doubtMilliseconds)
        }
        lastTick = now
        if let doubtsUntil, now < doubtsUntil { return nil }
        return leads ? now.advanced(byMilliseconds: trustMilliseconds) : nil
    }
}
