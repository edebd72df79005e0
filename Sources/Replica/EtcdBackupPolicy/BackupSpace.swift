//  The rules for disk space: what backups may take, and which old ones make room (Backups.md).

import RuntimeCore

/// The free space of a backup directory, and what the member needs on the same file system.
package struct BackupSpace: Sendable {
    /// For how many more segments of a long WAL (`--max-wals`) there must be room.
    private static let walSegmentsAhead = 10

    package let freeBytes: Int
    /// The size of the member's database, which is about that of its next backup.
    let databaseBytes: Int
    /// The bytes that neither backups nor the archive may take.
    package private(set) var reserve = 0

    /// - Parameter wal: the size of the WAL and `--max-wals`; `nil` if the WAL is elsewhere.
    package init(
        freeBytes: Int, databaseBytes: Int = 0, hasDatabase: Bool = false,
        wal: (bytes: Int, maxSegments: Int)? = nil
    ) {
        self.freeBytes = freeBytes
        self.databaseBytes = databaseBytes
        // One half is for the growth until the next backup, and one for a received snapshot.
        if hasDatabase { reserve = 2 * databaseBytes }
        guard let wal else { return }
        let limit = wal.bytes / Limits.walSegmentBytes + Self.walSegmentsAhead
        // Up to four segments follow the last snapshot, and two more files are being prepared.
        let segments = wal.maxSegments == 0 ? limit : min(max(4, wal.maxSegments), limit - 2) + 2
        reserve += max(0, segments * Limits.walSegmentBytes - wal.bytes)
    }

    /// The size of the largest file that may be written. Negative if the reserve is not all free.
    package var spareBytes: Int { freeBytes - reserve }

    /// Returns the space that a file of this size takes on a disk.
    static func allocated(_ bytes: Int) -> Int { (bytes + 4_095) / 4_096 * 4_096 }
}

/// What a member has done about a lack of space since the newest backup.
struct EarlyDeletions: Sendable {
    /// The space that it has freed for its own use.
    var bytes = 0
    /// How often it has waited, and then deleted without getting room; and when the present wait
    /// ends.
    var waits = 0
    var waitsUntil: Instant?
}

/// The facts from which a member decides whether to delete backups that the retention keeps.
struct RoomSearch: Sendable {
    enum Verdict {
        /// Delete this many of the oldest backups, and continue with the record `then`.
        case delete(count: Int, then: EarlyDeletions)
        /// Something else has taken the space, and may give it back soon.
        case wait(until: Instant)
        /// No permitted deletion makes room for the next backup.
        case skip
    }

    /// After this many waits, deletions seem to free no space, as under file system snapshots.
    private static let waitsMax = 2

    /// The backups of the member's line, oldest first, each with the space of the segments that are
    /// deleted with it.
    private var backups: [(backup: StoredBackup, segmentBytes: Int)] = []
    /// The space of the next backup, and of the entries that wait for their upload.
    let backupBytes: Int
    let pendingBytes: Int
    /// `nil` if the store has rejected a file, and does not tell how much space is missing.
    var spareBytes: Int?
    /// Whether this member is making a backup, or has just made one.
    var hasOwnBackup = false
    /// The number of oldest backups that may be deleted, and of later ones that were found intact.
    var candidates = 0
    var verified = 0

    init(backupBytes: Int, pendingBytes: Int, spareBytes: Int?) {
        self.backupBytes = BackupSpace.allocated(max(1, backupBytes))
        self.pendingBytes = BackupSpace.allocated(pendingBytes)
        self.spareBytes = spareBytes
    }

    /// Adds the files of the member's line. Both lists are sorted, oldest first.
    ///
    /// - Parameter kept: backups that must not be deleted, however old they are.
    mutating func add(
        _ own: [StoredBackup], _ segments: [StoredSegment], except kept: Set<StoredBackup>
    ) {
        var rest = segments[...]
        backups = zip(own, own.dropFirst().map(\.name.index) + [.max]).map { backup, next in
            let later = rest.prefix { $0.name.last <= next }
            rest = rest[later.endIndex...]
            return (backup, later.reduce(0) { $0 + BackupSpace.allocated($1.file.size) })
        }
        let older = backups.dropLast(BackupSchedule.Retention.minimum).filter {
            !kept.contains($0.backup)
        }
        backups = older + backups.suffix(BackupSchedule.Retention.minimum)
        candidates = older.count
    }

    /// Returns the backups that `Verdict.delete` means.
    func oldest(_ count: Int) -> [StoredBackup] { backups.prefix(count).map(\.backup) }

    /// The next backup to verify before a deletion; `nil` if enough intact ones remain.
    var unverified: StoredBackup? {
        let open = BackupSchedule.Retention.minimum - verified
        return open > 0 ? backups[candidates + open - 1].backup : nil
    }

    var missingBytes: Int { backupBytes + pendingBytes - (spareBytes ?? 0) }

    /// Whether the archive is about to run out of space.
    var isUrgent: Bool { spareBytes ?? 0 < pendingBytes + backupBytes / 8 }

    private var sizes: [Int] {
        backups.map { BackupSpace.allocated($0.backup.file.size) + $0.segmentBytes }
    }

    /// How many backups of the present size the store can keep, with their segments.
    var capacity: Int {
        // The median, because a single bulk load says nothing about later intervals.
        let segments = backups.map(\.segmentBytes).sorted().dropLast(backups.count / 2).last ?? 0
        return max(0, sizes.reduce(-missingBytes, +) / (backupBytes + segments))
    }

    /// Decides what to do about `missingBytes`.
    func verdict(after earlier: EarlyDeletions, now: Instant, by schedule: BackupSchedule)
        -> Verdict
    {
        var (count, bytes) = (0, 0)
        for size in sizes.prefix(max(0, candidates)) where bytes < missingBytes {
            count += 1
            bytes += size
        }
        guard let newest = backups.last, count > 0, earlier.waits < Self.waitsMax,
            bytes + (spareBytes ?? backupBytes / 2) >= backupBytes
        else { return .skip }
        // The member's own use explains the backups and segments of two intervals, and the growth
        // of the database, which counts once for itself and twice in the reserve.
        let growth = max(0, backupBytes - newest.backup.file.size)
        let writes = backups.suffix(2).reduce(pendingBytes + 3 * growth) { $0 + $1.segmentBytes }
        if earlier.bytes + missingBytes <= writes + 2 * backupBytes,
            hasOwnBackup || spareBytes == nil || missingBytes <= writes
        {
            let then = EarlyDeletions(bytes: earlier.bytes + bytes, waits: earlier.waits)
            return .delete(count: count, then: then)
        }
        if spareBytes == nil { return .skip }
        let end = earlier.waitsUntil ?? now.advanced(byNanoseconds: schedule.shortageNanoseconds)
        if now < end { return .wait(until: end) }
        return .delete(count: count, then: EarlyDeletions(waits: earlier.waits + 1))
    }
}
