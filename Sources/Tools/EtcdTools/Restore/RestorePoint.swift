//  Finds the state in a line's archive that `--at`, `--revision` or `--index` names.

import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import Raft
import RuntimeCore

/// A state that a restore can reach: one of several backups, and the entries after it.
struct RestorePoint {
    /// The backups from which the replay can start, best first. Never empty.
    let backups: [StoredBackup]
    var segments: [StoredSegment] = []
    /// `nil` if the state is that of the backup.
    var goal: ArchiveReplay.Goal?
    /// Whether the state is the end of the archive, which a later upload would change.
    var isLatest = false
}

/// The backups and the segments of one backup line.
struct LineArchive {
    /// How far the clocks of two members may differ before a time counts as ambiguous.
    private static let skewSeconds: Int64 = 2

    let line: BackupLine
    /// Sorted by their last index.
    let segments: [StoredSegment]
    let periods: [ArchivePeriod]

    init(_ line: BackupLine, in store: any BackupStore) async throws(BackupError) {
        self.line = line
        segments = try await store.archive(of: line.id).compactMap(StoredSegment.init)
        periods = ArchivePeriod.all(line.backups, segments)
    }

    func latest() throws(ToolError) -> RestorePoint {
        let end = periods[periods.count - 1].end
        var point =
            end == line.newest.name.index
            ? RestorePoint(backups: [line.newest]) : try point(index: end)
        point.isLatest = true
        return point
    }

    func point(index: UInt64) throws(ToolError) -> RestorePoint {
        let period = periods.first { $0.contains(index) }
        let backups = period?.backups.filter { $0.name.index <= index } ?? []
        guard let period, !backups.isEmpty else {
            throw unreachable("entry \(index)") { $0.index <= index }
        }
        return RestorePoint(
            backups: backups.reversed(), segments: period.segments, goal: .index(index))
    }

    func point(revision: Int64) throws(ToolError) -> RestorePoint {
        for period in periods where period.revision >= revision {
            // A backup with this very revision can have later changes of leases, users and v2 keys.
            let backups =
                period.backups.filter { $0.name.revision < revision }.reversed()
                + period.backups.filter { $0.name.revision == revision }
            if backups.isEmpty { continue }
            return RestorePoint(
                backups: backups, segments: period.segments, goal: .revision(revision))
        }
        throw unreachable("revision \(revision)") { $0.revision <= revision }
    }

    // MARK: Times

    /// Returns the state before the first entry that was applied after `time`.
    func point(at time: WallTime, read: (StoredSegment) async throws -> ArchiveSegment) async throws
        -> RestorePoint
    {
        let next = segments.first { $0.name.end > time }
        guard let next else { return try pointOutsideSegments(at: time) }
        try rejectAmbiguous(time, passedIn: next.name)
        let isFirst = !segments.contains {
            $0.name.first < next.name.first && $0.name.last + 1 >= next.name.first
        }
        if isFirst, next.name.start > time { return try pointOutsideSegments(at: time) }
        let entries: [ArchivedEntry]
        do {
            entries = try await read(next).entries
        } catch let error as BackupError where error.kind == .corrupted {
            throw Self.error("\(error)", lastPoint: "--index \(next.name.first - 1)")
        }
        let later = entries.drop { $0.time <= time }
        if let late = later.prefix(while: \.isLate).last {
            ToolOutput.note(
                "the member that archived the next entries was catching up, so they may be older "
                    + "than --at", ["to-include-them": "--index \(late.entry.index)"], level: "warn"
            )
        }
        return try point(index: next.name.last - UInt64(later.count))
    }

    /// Returns the state at a time before, between or after the segments.
    private func pointOutsideSegments(at time: WallTime) throws(ToolError) -> RestorePoint {
        let text = CivilDate(time).text()
        guard let backup = try BackupSource.select(text, from: line),
            let position = periods.firstIndex(where: { $0.backups.contains(backup) })
        else { throw unreachable(text) { _ in false } }
        let period = periods[position]
        let last = period.lastSegment
        if let last, last.end > time { return RestorePoint(backups: [backup]) }
        let later = periods[(position + 1)...]
        // A time at which archiving was off gets the newest backup, as it does without an archive.
        let wasOn =
            last != nil || later.first.map { $0.start != $0.backups.first?.name.index } == true
            || segments.first.map { $0.name.end <= time } == true
                && later.contains { !$0.segments.isEmpty }
        if wasOn, let next = later.first, next.backups.first?.name.revision != period.revision {
            throw unreachable(text) { $0.index <= period.end }
        }
        ToolOutput.note(
            "the archive has no later change up to --at; any such change is not restored",
            ["last-change": CivilDate(last?.end ?? backup.name.time).text()], level: "warn")
        if later.isEmpty, period.end > backup.name.index { return try latest() }
        return period.end > backup.name.index
            ? try point(index: period.end) : RestorePoint(backups: [backup])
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
                + "\n  --index \(first.first - 1): the first time, before revision \(first.revision + 1)"
                + "\n  --index \(again.end <= time ? again.last : again.first): the last time, "
                + "before revision \(again.revision + 1)")
    }

    // MARK: Errors

    /// Returns the error for a state that is in no period.
    ///
    /// - Parameter precedes: returns whether a backup is older than that state.
    private func unreachable(_ wanted: String, precedes: (BackupName) -> Bool) -> ToolError {
        guard let backup = line.backups.last(where: { precedes($0.name) })?.name,
            let period = periods.first(where: { $0.contains(backup.index) })
        else {
            return ToolError(
                "cannot restore \(wanted): the oldest backup is \(line.backups[0].name)")
        }
        let reason =
            periods.first { $0.start > period.end }.map {
                "the entries \(period.end + 1) to \($0.start) are missing from the archive"
            } ?? "the archive ends before it"
        let time = CivilDate(period.lastSegment?.end ?? backup.time).text()
        let choice = period.end > backup.index ? "--index \(period.end)" : "the backup \(backup)"
        return Self.error(
            "cannot restore \(wanted): \(reason)",
            lastPoint: "\(choice) (revision \(period.revision) at \(time))")
    }

    static func error(_ problem: String, lastPoint: String) -> ToolError {
        ToolError(
            "\(problem). The last point that can be restored before that is \(lastPoint); see "
                + "troubleshooting.md#a-point-in-time-cannot-be-restored")
    }
}
