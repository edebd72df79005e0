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
    /// Whether a copy of the cluster has used the line, so that its last entries may be the copy's.
    let isClosed: Bool

    init(_ line: BackupLine, in store: any BackupStore) async throws(BackupError) {
        self.line = line
        let files = try await store.archive(of: line.id)
        isClosed = files.contains { $0.name == SegmentName.closure(line.id) }
        segments = files.compactMap(StoredSegment.init)
        periods = ArchivePeriod.all(line.backups, segments)
    }

    func latest() throws(ToolError) -> RestorePoint {
        let period = periods[periods.count - 1]
        if isClosed {
            throw ToolError(
                "two clusters have used the line \(line.id), so its last entries may be those of a "
                    + "copy; give an earlier point, or --index \(period.end) for the last one; see "
                    + "troubleshooting.md#the-archive-has-entries-of-another-cluster")
        }
        var point =
            period.segments.isEmpty
            ? RestorePoint(backups: [line.newest]) : try point(index: period.end)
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
        let previous = next.name.first - 1
        let continues =
            segments.contains { ($0.name.first...$0.name.last).contains(previous) }
            || line.backups.contains { $0.name.index == previous && $0.name.time <= time }
        if !continues, next.name.start > time { return try pointOutsideSegments(at: time) }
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
                    + "or newer than --at",
                ["to-include-them": "--index \(late.entry.index) or higher"],
                level: "warn"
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
        let last = period.lastSegment.flatMap { $0.end <= time ? $0 : nil }
        if last != nil || period.segments.isEmpty, hasGap(after: position) {
            throw unreachable(text) { $0.index <= period.end }
        }
        ToolOutput.note(
            "the archive has no later change up to --at; any such change is not restored",
            ["last-change": CivilDate(last?.end ?? backup.name.time).text()], level: "warn")
        guard let last, last.last > backup.name.index else {
            return RestorePoint(backups: [backup])
        }
        return try position == periods.count - 1 ? latest() : point(index: last.last)
    }

    /// Returns whether entries are missing after a period. They are not missing before the archive
    /// was first turned on, after it was turned off, or if the cluster has been idle since.
    private func hasGap(after position: Int) -> Bool {
        let period = periods[position]
        let later = periods[(position + 1)...]
        guard let next = later.first else { return false }
        if later.allSatisfy(\.segments.isEmpty) {
            return !period.segments.isEmpty && next.revision != period.revision
        }
        return !periods[...position].allSatisfy(\.segments.isEmpty)
            || next.start != next.backups.first?.name.index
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
