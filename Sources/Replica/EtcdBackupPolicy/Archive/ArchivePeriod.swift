//  Which states the backups and segments of a line can restore.

/// A part of the Raft log that the archive has without a gap. Every state from its first backup to
/// its end can be restored; without a backup, none can.
package struct ArchivePeriod: Sendable {
    /// The period has the entries after `start`, up to and including `end`. They are equal for a
    /// backup that no segment touches.
    package private(set) var start: UInt64
    package private(set) var end: UInt64
    /// Oldest first.
    package private(set) var backups: [StoredBackup] = []
    /// Sorted by their first index. They may overlap.
    package private(set) var segments: [StoredSegment] = []

    /// Groups the backups and segments of one line into periods, oldest first. Reads only names.
    ///
    /// - Parameter backups: oldest first.
    package static func all(_ backups: [StoredBackup], _ segments: [StoredSegment]) -> [Self] {
        let parts =
            backups.map { Self(start: $0.name.index, end: $0.name.index, backups: [$0]) }
            + segments.map { Self(start: $0.name.first - 1, end: $0.name.last, segments: [$0]) }
        var periods: [Self] = []
        for part in parts.sorted(by: { $0.start < $1.start }) {
            guard let last = periods.indices.last, part.start <= periods[last].end else {
                periods.append(part)
                continue
            }
            periods[last].end = max(periods[last].end, part.end)
            periods[last].backups += part.backups
            periods[last].segments += part.segments
        }
        return periods
    }

    package func contains(_ index: UInt64) -> Bool { start <= index && index <= end }

    /// The segment with the last entry.
    package var lastSegment: SegmentName? { segments.last { $0.name.last == end }?.name }

    /// The revision at the end.
    package var revision: Int64 { lastSegment?.revision ?? backups.last?.name.revision ?? 0 }
}
