//  Notices a log or an apply role that does not keep up. Consensus continues beside them, so no
//  election timeout replaces a leader whose disk hangs.

import DequeModule
import Raft
import RuntimeCore

/// Follows the progress of the log role and the apply role, at the ticks of the consensus role.
struct StallMonitor {
    private let electionMilliseconds: UInt64
    /// The applied index at the last tick, and since when committed entries have waited behind it.
    private var applied: (index: LogIndex, since: Instant)?
    /// The oldest unfinished write whose entries the other members have committed within half an
    /// election timeout, and when this member noticed that.
    private var slowerThanQuorum: (number: UInt64, since: Instant)?
    /// The last tick at which this member did not lead.
    private var followedAt = Instant(nanoseconds: 0)
    /// The members to which a transfer has been attempted. Cleared when all candidates are in it.
    private var attempted: Set<MemberID> = []

    init(electionMilliseconds: UInt64) { self.electionMilliseconds = electionMilliseconds }

    /// Records a tick, and returns since when either role has kept work waiting; `now` if neither
    /// has.
    mutating func tick(
        _ now: Instant, leads: Bool, committed: LogIndex, applied index: LogIndex,
        writes: Deque<OutstandingReady>
    ) -> Instant {
        if !leads { followedAt = now }
        if committed <= index {
            applied = nil
        } else if applied?.index != index {
            applied = (index, now)
        }
        if !leads || slowerThanQuorum?.number ?? 0 < writes.first?.number ?? .max {
            slowerThanQuorum = nil
        }
        if slowerThanQuorum == nil {
            slowerThanQuorum = writes.first { write in
                now <= write.since.advanced(byMilliseconds: electionMilliseconds / 2)
                    && write.lastIndex.map { $0 <= committed } ?? false
            }.map { ($0.number, now) }
        }
        return min(applied?.since ?? now, writes.first?.since ?? now)
    }

    /// Returns whether another member would be a better leader.
    ///
    /// That is so if the others have committed an entry within half an election timeout, and this
    /// member's disk has not stored it a whole one later. If their disks are slower, an election
    /// would hardly succeed. The apply role gets as long as a request may take, because all members
    /// are equally busy with an expensive entry.
    func shouldTransferLeadership(now: Instant) -> Bool {
        if let slowerThanQuorum,
            now >= slowerThanQuorum.since.advanced(byMilliseconds: electionMilliseconds)
        {
            return true
        }
        return hasLedWithoutApplying(for: requestMilliseconds, now: now)
    }

    /// Returns whether this member has led for so long while committed entries waited, and has
    /// applied none of them.
    func hasLedWithoutApplying(for milliseconds: UInt64, now: Instant) -> Bool {
        guard let applied else { return false }
        return now >= max(applied.since, followedAt).advanced(byMilliseconds: milliseconds)
    }

    /// Returns whether committed entries have waited for the time limit of a request, and none of
    /// them was applied.
    func isApplyOverdue(now: Instant) -> Bool {
        guard let applied else { return false }
        return now > applied.since.advanced(byMilliseconds: requestMilliseconds)
    }

    private var requestMilliseconds: UInt64 {
        Limits.requestTimeoutMilliseconds + 2 * electionMilliseconds
    }

    /// Returns the best of the candidates that has not been tried yet, or the best one after all
    /// have been.
    mutating func nextTransferee(among candidates: [MemberID]) -> MemberID? {
        if attempted.isSuperset(of: candidates), !candidates.isEmpty { attempted = [] }
        guard let next = candidates.first(where: { !attempted.contains($0) }) else { return nil }
        attempted.insert(next)
        return next
    }
}
