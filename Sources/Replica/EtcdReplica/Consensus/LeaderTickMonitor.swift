//  Decides how long a leader may be trusted without a ReadIndex round.

import Raft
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
    /// The same for clients to count as served. It does not grow with the election timeout, because
    /// the TTLs of keys do not either.
    let serviceTicks: Int
    private var lastTick: Instant?
    /// The first tick after the last pause of more than two election timeouts.
    private var resumedAt: Instant?
    private var doubtsUntil: Instant?
    private let electionMilliseconds: UInt64
    /// The commit index, and the last tick at which it had advanced or no entry waited behind it.
    private var progress = (commit: LogIndex(0), at: Instant(nanoseconds: 0))

    init(tickMilliseconds: UInt64, electionTicks: Int) {
        let election = tickMilliseconds * UInt64(electionTicks)
        trustMilliseconds = max(3 * tickMilliseconds, election / 2)
        doubtMilliseconds = 2 * election
        electionMilliseconds = election
        quorumTicks = min(electionTicks - 3, electionTicks / 2)
        serviceTicks = max(2, Int(300 / tickMilliseconds))
    }

    /// Returns whether this member has just returned from a long pause, so that the messages which
    /// it reads now may be very old.
    func hasJustResumed(at now: Instant) -> Bool {
        lastTick.map { now > $0.advanced(byMilliseconds: doubtMilliseconds) } == true
            || resumedAt.map { now < $0.advanced(byMilliseconds: doubtMilliseconds) } == true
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
        if let lastTick, now > lastTick.advanced(byMilliseconds: doubtMilliseconds) {
            resumedAt = now
        }
        lastTick = now
        if let doubtsUntil, now < doubtsUntil { return nil }
        return leads ? now.advanced(byMilliseconds: trustMilliseconds) : nil
    }

    /// Returns the time until which clients can be expected to write through this leader. It is not
    /// after `now` without a quorum, or if no entry has been committed for an election timeout
    /// although some wait, as when the disks of the followers hang. Call it at each tick.
    mutating func commitsUntil(_ now: Instant, leads: Bool, commit: LogIndex, lastIndex: LogIndex)
        -> Instant
    {
        if commit != progress.commit || commit >= lastIndex { progress = (commit, now) }
        // After a long pause, the first responses show whether this member still leads.
        let knowsQuorum = resumedAt.map { now >= $0.advanced(byMilliseconds: 300) } ?? true
        let commits =
            leads && knowsQuorum && now < progress.at.advanced(byMilliseconds: electionMilliseconds)
        return commits ? now.advanced(byMilliseconds: trustMilliseconds) : now
    }
}
