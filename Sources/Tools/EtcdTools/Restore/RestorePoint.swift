//  Finds the state in a line's archive that `--at`, `--revision` or `--index` names.

import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdStateMachine
import EtcdToolSupport
import Raft
import RuntimeCore

/// A state that a restore can reach: one of several backups, and the entries after it.
struct RestorePoint {
    /// The backups from which the replay can start, best first. Never empty.
    let backups: [StoredBackup]
    let goal: ArchiveReplay.Goal
    /// Whether the state is the end of the archive, which a later upload would change.
    var isLatest = false
}

extension LineArchive {
    /// How far the clocks of two members may differ before a time counts as ambiguous.
    private static let skewSeconds: Int64 = 2

    func latest() throws(ToolError) -> RestorePoint {
        let period = periods[periods.count - 1]
        if isClosed {
            throw ToolError(
                "two clusters have used the line \(line.id), so its last entries may be those of a "
                    + "copy; give an earlier point, or --index \(period.end) for the last one; see "
                    + "troubleshooting.md#the-archive-has-entries-of-another-cluster")
        }
        var point = try point(index: period.end)
        point.isLatest = true
        return point
    }

    func point(index: UInt64) throws(ToolError) -> RestorePoint {
        let period = periods.first { $0.contains(index) }
        let backups = period?.backups.filter { $0.name.index <= index } ?? []
        if backups.isEmpty { throw unreachable("entry \(index)") { $0.index <= index } }
        return RestorePoint(backups: backups.reversed(), goal: .index(index))
    }

    func point(revision: Int64) throws(ToolError) -> RestorePoint {
        for period in periods where period.revision >= revision {
            // A backup with this very revision can have later changes of leases, users and v2 keys.
            let backups =
                period.backups.filter { $0.name.revision < revision }.reversed()
                + period.backups.filter { $0.name.revision == revision }
            if backups.isEmpty { continue }
            return RestorePoint(backups: backups, goal: .revision(revision))
        }
        throw unreachable("revision \(revision)") { $0.revision <= revision }
    }

    // MARK: Times

    /// Returns the state before the first entry that was applied after `time`.
    ///
    /// - Throws: unless the store shows both that this state was reached by then, and that it still
    ///   held. The end of the archive does not show that, because the last uploads may be lost.
    func point(at time: WallTime) async throws -> RestorePoint {
        let text = CivilDate(time).text()
        guard var reached = try await index(reachedBy: time) else {
            throw unreachable(text) { _ in false }
        }
        // The entries up to `examined` have been read, and none after `reached` is known to precede
        // the time. `doubtful` is the last change among them that may precede it nevertheless.
        var examined = reached
        var doubtful: ArchivedEntry?
        var isLaterKnown = false
        while !isLaterKnown, let (_, segment) = try await segment(after: examined) {
            for next in segment.entries where next.entry.index.rawValue > examined {
                isLaterKnown = next.time > time && !next.isLate
                if isLaterKnown { break }
                examined += 1
                if next.time <= time {
                    reached = examined
                    doubtful = nil
                } else if !EffectHash.isEmpty(next.hash, revision: next.revision) {
                    doubtful = next
                }
            }
        }
        if !isLaterKnown, try await !isLast(examined, at: time) {
            throw unreachable(text) { $0.index <= examined }
        }
        let point = try point(index: reached)
        guard let doubtful else { return point }
        throw Self.error(
            "cannot restore \(text): the member that archived the entries up to --index "
                + "\(doubtful.entry.index) (revision \(doubtful.revision)) was catching up, so "
                + "their times are not known", lastPoint: "--index \(reached)")
    }

    /// Returns whether the entry at the end of a period is known to be the last one up to `time`.
    private func isLast(_ index: UInt64, at time: WallTime) async throws -> Bool {
        if line.backups.contains(where: { $0.name.index == index && $0.name.time >= time }) {
            return true
        }
        guard let stored = segments.last(where: { $0.name.last == index && $0.name.end == time }),
            let last = try await read(stored).entries.last
        else { return false }
        // A member that catches up gives many entries one time, and the next ones may be lost. The
        // entry with which it ends its startup changes nothing.
        return !last.isLate || EffectHash.isEmpty(last.hash, revision: last.revision)
    }

    /// Returns an entry that was applied by `time`, near the last such one; `nil` if unknown.
    private func index(reachedBy time: WallTime) async throws -> UInt64? {
        let earlier = segments.prefix { $0.name.end <= time }
        let later = segments[earlier.endIndex...]
        if let next = later.first { try rejectAmbiguous(time, passedIn: next.name) }
        let witness = later.first { $0.name.start <= time } ?? earlier.last
        let index = witness.map { $0.name.end <= time ? $0.name.last : $0.name.first }
        if index.map({ candidates(after: $0).isEmpty }) ?? true,
            let backup = try backup(madeBy: time), backup.index >= index ?? 0
        {
            return backup.index
        }
        // The name alone could be that of a file from another archive.
        if let witness { _ = try await firstIntact(of: [witness], after: witness.name.first - 1) }
        return index
    }

    /// Returns the newest backup that was made by `time`, or whose name has exactly this time.
    private func backup(madeBy time: WallTime) throws(ToolError) -> BackupName? {
        let names = line.backups.map(\.name)
        // The time in a name is rounded down.
        let place = names.lastIndex { $0.time == time || $0.time.advanced(bySeconds: 1) <= time }
        guard let place else { return nil }
        if let earlier = names[..<place].first(where: { $0.time > time }) {
            throw ToolError(
                "a clock was wrong: \(earlier) was made before \(names[place]), so a time cannot "
                    + "select a backup; give the URL of a backup file")
        }
        return names[place]
    }

    /// Throws if the clock has passed `time` in this segment, but shows an earlier time later on.
    private func rejectAmbiguous(_ time: WallTime, passedIn first: SegmentName) throws(ToolError) {
        let limit = time.advanced(bySeconds: -Self.skewSeconds)
        let again = segments.last {
            $0.name.last > first.last
                && ($0.name.first > first.last ? $0.name.start : $0.name.end) <= limit
        }
        guard let again = again?.name else { return }
        throw ToolError(
            "a clock was wrong, so \(CivilDate(time).text()) occurs more than once in the archive; "
                + "give --revision, or one of these points before that time:"
                + "\n  --index \(first.first - 1): the first time, "
                + "up to revision \(first.revision)"
                + "\n  --index \(again.end <= time ? again.last : again.first): the last time, "
                + "up to revision \(again.revision)")
    }

    // MARK: Errors

    /// Returns the error for a state that is in no period.
    ///
    /// - Parameter precedes: returns whether a backup is older than that state.
    private func unreachable(_ wanted: String, precedes: (BackupName) -> Bool) -> ToolError {
        guard let backup = line.backups.last(where: { precedes($0.name) })?.name,
            let period = periods.first(where: { $0.contains(backup.index) })
        else {
            let oldest = "the oldest backup in \(store.url) is \(line.backups[0].name)"
            return ToolError("cannot restore \(wanted): \(oldest)")
        }
        let reason =
            segments.isEmpty
            ? "the store has no archive, so it has only the states of its backups"
            : periods.first { $0.start > period.end }.map {
                "the entries \(period.end + 1) to \($0.start) are missing from the archive"
            } ?? "the archive ends before it, and may lack the last writes"
        func describe(_ backup: BackupName) -> String {
            "the backup \(store.url)/\(backup) (revision \(backup.revision) at "
                + "\(CivilDate(backup.time).text()))"
        }
        let last = period.lastSegment.map {
            "--index \($0.last) (revision \($0.revision) at \(CivilDate($0.end).text()))"
        }
        let next = line.backups.first { $0.name.index > period.end }.map {
            ", and the next one is \(describe($0.name))"
        }
        return Self.error(
            "cannot restore \(wanted): \(reason)",
            lastPoint: (last ?? describe(backup)) + (next ?? ""))
    }

    static func error(_ problem: String, lastPoint: String) -> ToolError {
        ToolError(
            "\(problem). The last point that can be restored before that is \(lastPoint); see "
                + "troubleshooting.md#a-point-in-time-cannot-be-restored")
    }
}
