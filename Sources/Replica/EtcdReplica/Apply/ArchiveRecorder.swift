//  Passes the applied entries to the archive (`--backup-archive-interval`).

import EtcdBackupPolicy
import EtcdMVCC
import EtcdStateMachine
import Raft
import RuntimeCore

/// Notes the time and the effects of each entry that the apply role applies.
final class ArchiveRecorder {
    /// How long a member counts as catching up after it was cut off or paused.
    private static let catchUpMilliseconds: UInt64 = 1_000

    private let buffer: ArchiveBuffer
    private let v3: V3State
    private let effects: EffectHash
    private var rules = ArchiveSegment.Rules()
    private var items: [ArchiveBuffer.Item] = []
    private var now: ClockReading
    private var lateUntil: Instant
    /// Whether the member has caught up since its startup.
    var isPublished = false

    init(_ buffer: ArchiveBuffer, of v3: V3State, maxLearners: Int, now: ClockReading) {
        self.buffer = buffer
        self.v3 = v3
        self.now = now
        effects = EffectHash(of: v3)
        lateUntil = now.monotonic
        rules.minimumLeaseSeconds = v3.settings.minimumLeaseSeconds
        rules.persistsLeaseCheckpoints = v3.settings.persistsLeaseCheckpoints
        rules.maxLearners = maxLearners
    }

    /// Call it at each run of the apply role, which happens at least ten times a second.
    func advance(to time: ClockReading, hasLeader: Bool) {
        let wasPaused =
            time.monotonic > now.monotonic.advanced(byMilliseconds: Self.catchUpMilliseconds)
        now = time
        if isPublished, wasPaused || !hasLeader { beginCatchingUp() }
    }

    /// Call it at startup, and after the state was replaced by a snapshot.
    func restart(after index: LogIndex) {
        buffer.restart(after: index, rules: rules, now: now.monotonic)
        if isPublished { beginCatchingUp() }
    }

    private func beginCatchingUp() {
        lateUntil = now.monotonic.advanced(byMilliseconds: Self.catchUpMilliseconds)
    }

    func willApply(_ entry: Entry) { effects.begin(entry, in: v3) }

    func didApply(_ entry: Entry) {
        let revision = v3.store.reader.currentRevision
        let archived = ArchivedEntry(
            entry, time: max(now.wall, WallTime(unixNanoseconds: 0)),
            isLate: !isPublished || now.monotonic < lateUntil, revision: revision,
            hash: effects.finish(revision: revision))
        items.append(
            ArchiveBuffer.Item(archived, changedAt: effects.hasChanged ? now.monotonic : nil))
    }

    /// Moves the recorded entries to the buffer. Call it before their index is published.
    func flush() {
        let share = v3.settings.memory.archiveBufferBytes(beside: v3.views.memory.usedBytes)
        buffer.append(items, share: share)
        items.removeAll(keepingCapacity: true)
    }
}
