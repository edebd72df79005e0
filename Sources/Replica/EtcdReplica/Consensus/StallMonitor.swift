//  Detects a WAL role or an apply role that hangs. The consensus role keeps sending heartbeats in
//  that case, so no election timeout would replace a leader whose disk hangs.

import DequeModule
import Raft
import RuntimeCore

/// Tracks the progress of the WAL role and the apply role, at each tick of the consensus role.
///
/// An apply role that uses the processor without finishing an entry does not count as hanging. It
/// is applying an expensive entry, as every member must, and will then write much to the disk.
struct StallMonitor {
    /// A thread that gets less than 1/`workingShare` of the elapsed time counts as waiting.
    private static let workingShare: UInt64 = 10
    /// The longest time after an expensive entry during which slow writes do not count as a fault
    /// of the disk.
    private static let excuseMillisecondsMax: UInt64 = 30_000
    /// An apply role that works on one entry for longer is taken to be in an endless loop.
    private static let entryMillisecondsMax: UInt64 = 300_000

    private let electionMilliseconds: UInt64
    /// The applied index at the last tick, and since when committed entries have waited behind it.
    private var applied: (index: LogIndex, since: Instant)?
    /// The oldest unfinished write whose entries the other members have committed within half an
    /// election timeout, and when this member noticed that.
    private var slowerThanQuorum: (number: UInt64, since: Instant)?
    /// The last tick at which this member did not lead.
    private var followedAt = Instant(nanoseconds: 0)
    /// The last tick, and the processor time of the apply role until then.
    private var lastTick: (at: Instant, nanoseconds: UInt64)?
    /// The last tick at which the next entry to apply was not yet in the WAL. Processor time that
    /// the apply role used before this tick was not spent on that entry.
    private var waitedForWALAt = Instant(nanoseconds: 0)
    /// Until when an expensive entry explains delays.
    private var excusedUntil = Instant(nanoseconds: 0)
    /// The last tick that came after a long pause of the whole process or its machine.
    private var resumedAt = Instant(nanoseconds: 0)
    /// For how long the WAL role or the apply role had kept work waiting at the last tick. A pause
    /// of the whole process does not count, because it says nothing about the disk.
    private(set) var waitedMilliseconds: UInt64 = 0
    /// Whether the state was being replaced by a snapshot at the last tick.
    private(set) var isRestoring = false
    /// The last tick until which the apply role has worked on a snapshot.
    private var restoringAt = Instant(nanoseconds: 0)

    init(electionMilliseconds: UInt64) { self.electionMilliseconds = electionMilliseconds }

    /// Records a tick, and returns since when the WAL role or the apply role has kept work waiting;
    /// `now` if neither has.
    ///
    /// To restore a snapshot, the apply role reads its whole database, which can take minutes. That
    /// counts as progress as long as the role uses any processor time.
    ///
    /// - Parameter applyNanoseconds: the processor time that the apply role has used.
    mutating func tick(
        _ now: Instant, raft: RaftStatus, applied index: LogIndex, applyNanoseconds: UInt64,
        writes: Deque<OutstandingReady>
    ) -> Instant {
        let leads = raft.raftState == .leader
        if !leads { followedAt = now }
        if raft.commit <= index {
            applied = nil
        } else if applied?.index != index {
            applied = (index, now)
        }
        if writes.lazy.compactMap(\.firstIndex).first ?? LogIndex(.max) <= index.next {
            waitedForWALAt = now
        }
        if let lastTick, now > lastTick.at.advanced(byMilliseconds: requestMilliseconds / 2) {
            resumedAt = now
        }
        isRestoring = index.next < raft.firstIndex
        if isRestoring, applyNanoseconds > lastTick?.nanoseconds ?? .max { restoringAt = now }
        noteWork(applyNanoseconds, now)
        if !leads || slowerThanQuorum?.number ?? 0 < writes.first?.number ?? .max {
            slowerThanQuorum = nil
        }
        if slowerThanQuorum == nil {
            slowerThanQuorum = writes.first { write in
                now <= write.since.advanced(byMilliseconds: electionMilliseconds / 2)
                    && write.lastIndex.map { $0 <= raft.commit } ?? false
            }.map { ($0.number, now) }
        }
        let applySince = applied?.since ?? now
        let logSince = writes.first?.since ?? now
        let waitingSince = max(min(applySince, logSince), resumedAt)
        waitedMilliseconds = now.nanoseconds(since: waitingSince) / 1_000_000
        return min(max(applySince, restoringAt), logSince)
    }

    private mutating func noteWork(_ nanoseconds: UInt64, _ now: Instant) {
        guard let last = exchange(&lastTick, with: (now, nanoseconds)), let applied,
            nanoseconds > last.nanoseconds + now.nanoseconds(since: last.at) / Self.workingShare
        else { return }
        let spent = now.nanoseconds(since: max(applied.since, waitedForWALAt)) / 1_000_000
        guard spent >= electionMilliseconds / 2, spent <= Self.entryMillisecondsMax else { return }
        let excuse = min(2 * spent, Self.excuseMillisecondsMax)
        excusedUntil = max(excusedUntil, now.advanced(byMilliseconds: excuse))
    }

    /// Whether this member executes an expensive entry, or may still be writing its effects.
    func isBusy(at now: Instant) -> Bool { now < excusedUntil }

    /// Returns whether this leader's WAL hangs: the followers have committed an entry within half
    /// an election timeout, and the leader has still not stored it a whole election timeout later.
    /// If the followers took longer to commit, the WAL does not count as hanging, because such slow
    /// followers would be unlikely to win an election.
    func doesWALHang(now: Instant) -> Bool {
        guard let since = slowerThanQuorum?.since else { return false }
        return now >= max(since, excusedUntil).advanced(byMilliseconds: electionMilliseconds)
    }

    /// Returns whether this member has led for `milliseconds` while committed entries waited, and
    /// has neither applied nor worked on any of them.
    func hasLedWithoutApplying(for milliseconds: UInt64, now: Instant) -> Bool {
        guard let applied else { return false }
        let since = max(applied.since, followedAt, excusedUntil)
        return now >= since.advanced(byMilliseconds: milliseconds)
    }

    /// Returns whether committed entries have waited for the time limit of a request, and this
    /// member has neither applied nor worked on any of them.
    func isApplyOverdue(now: Instant) -> Bool {
        guard let applied else { return false }
        return now > max(applied.since, excusedUntil).advanced(byMilliseconds: requestMilliseconds)
    }

    var requestMilliseconds: UInt64 {
        Limits.requestTimeoutMilliseconds + 2 * electionMilliseconds
    }
}
