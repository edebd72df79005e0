//  One member's backups and archive on a disk of limited size, for as long as a year.

package import EtcdBackupPolicy
import Raft
import RuntimeCore
package import TestSupport

/// Runs the production procedures with the default intervals and retention. Files have a size, but
/// no content. Every write and every deletion is checked.
package final class BackupDisk {
    package struct Layout: Sendable {
        package var capacity: Int
        /// Whether the database and the WAL are on this disk, too.
        package var hasData = true
        /// False for a bucket with a quota.
        package var tellsSpace = true
        package var intervalHours: Int64 = 1
        /// The size of the entries of each step; `nil` without an archive.
        package var writtenBytes: Int?

        package init(capacity: Int, writtenBytes: Int?) {
            self.capacity = capacity
            self.writtenBytes = writtenBytes
        }
    }

    private final class AppliedIndex: Sendable {
        let index = Locked<UInt64>(1)
    }

    package static let stepsPerHour = 4
    private static let hour: Int64 = 3_600_000_000_000
    private static let archiveSeconds: UInt64 = 10
    private static let retention = 168
    /// The default `--max-wals`, and the two files that are being prepared.
    private static let walBytesMax = 7 * Limits.walSegmentBytes

    package var databaseBytes: Int
    /// The space that other programs use.
    package var neighbourBytes = 0
    /// False under snapshots of the file system, or in a bucket with versions.
    package var deletionsFreeSpace = true
    package var refusesDeletions = false
    package let log = RecordedLog()
    package private(set) var backups: [StoredBackup] = []
    package private(set) var savedBackups = 0
    package private(set) var earlyDeletions = 0

    private let layout: Layout
    private let clock = ManualClock()
    private let status: ArchiveStatus?
    private let applied = AppliedIndex()
    private let payload: Bytes
    private var backupProcedure: BackupProcedure
    private var archiveProcedure: ArchiveProcedure?
    private var segments: [StoredSegment] = []
    private var storedBytes = 0
    private var walBytes = 2 * Limits.walSegmentBytes

    package init(_ layout: Layout, databaseBytes: Int) {
        self.layout = layout
        self.databaseBytes = databaseBytes
        payload = Bytes([UInt8](repeating: 0, count: layout.writtenBytes ?? 0))
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        status = layout.writtenBytes.map { _ in
            ArchiveStatus(
                ArchiveBuffer(), intervalNanoseconds: Self.archiveSeconds * 1_000_000_000,
                backups: metrics)
        }
        backupProcedure = BackupProcedure(
            .init(
                url: "disk", intervalNanoseconds: layout.intervalHours * Self.hour,
                retention: .newest(Self.retention)),
            metrics: metrics, archive: status, random: RandomSource(seed: 1), clock: clock,
            logger: log.logger, slot: { (0, 1) }, suspects: { [] })
        // Each backup is due at the beginning of a step.
        let rest = Self.hour - clock.now().wall.unixNanoseconds % Self.hour
        clock.advance(milliseconds: UInt64(rest) / 1_000_000)
        guard let status else { return }
        status.buffer.restart(after: 1, rules: .init(), now: clock.monotonic())
        archiveProcedure = ArchiveProcedure(
            status, random: RandomSource(seed: 2), logger: log.logger, delay: { 1 },
            lineage: { [applied] in Self.lineage(at: applied.index.withLock { $0 }) })
    }

    private static func lineage(at index: UInt64) -> BackupLineage {
        BackupLineage(cluster: 1, member: 1, index: index, revision: Int64(index), branch: 2)
    }

    private static func blocks(_ bytes: Int) -> Int { (bytes + 4_095) & ~4_095 }

    package var freeBytes: Int {
        let data = layout.hasData ? databaseBytes + walBytes : 0
        return layout.capacity - data - storedBytes - neighbourBytes
    }

    /// The free space beyond the reserve that the manual promises.
    package var spareBytes: Int {
        freeBytes - (layout.hasData ? 2 * databaseBytes + Self.walBytesMax - walBytes : 0)
    }

    /// Whether the newest backup is from the last interval.
    package var isBackedUp: Bool {
        backups.last.map {
            clock.now().wall <= $0.name.time.advanced(bySeconds: layout.intervalHours * 3_600)
        } ?? false
    }

    /// Whether all entries can be restored.
    package var isArchived: Bool { status?.lagsSince == nil }

    /// Applies one entry, runs the procedures for up to two minutes, and skips to the next step.
    package func step() throws {
        let next = applied.index.withLock { $0 } + 1
        applied.index.withLock { $0 = next }
        walBytes = min(walBytes + payload.count, Self.walBytesMax - Limits.walSegmentBytes)
        let entry = ArchivedEntry(
            Entry(term: 1, index: LogIndex(next), data: payload), time: clock.now().wall,
            isLate: false, revision: Int64(next), hash: 0)
        status?.buffer.append([.init(entry, changedAt: clock.monotonic())])
        var seconds: UInt64 = 0
        repeat {
            let before = (deleted: earlyDeletions, saved: savedBackups)
            try wake(&backupProcedure, perform)
            if earlyDeletions > before.deleted, savedBackups == before.saved, deletionsFreeSpace,
                layout.tellsSpace, spareBytes < databaseBytes
            {
                throw violation("backups are deleted, but the next one still does not fit")
            }
            while let archive = archiveProcedure,
                archive.wakeAt ?? clock.monotonic() <= clock.monotonic()
            {
                try wake(&archiveProcedure!, perform)
            }
            clock.advance(milliseconds: Self.archiveSeconds * 1_000)
            seconds += Self.archiveSeconds
        } while !isArchived && isBackedUp && seconds < 120
        clock.advance(milliseconds: (3_600 / UInt64(Self.stepsPerHour) - seconds) * 1_000)
    }

    func violation(_ text: String) -> Violation {
        Violation(description: "\(CivilDate(clock.now().wall).text()): \(text)")
    }

    private func wake<P: Procedure>(_ procedure: inout P, _ perform: (P.Query) throws -> P.Event)
        throws
    {
        guard procedure.wakeAt ?? clock.monotonic() <= clock.monotonic() else { return }
        var event = P.Event.wake
        while case .ask(let query) = procedure.run(event, now: clock.monotonic()) {
            event = try perform(query)
        }
    }

    // MARK: The store

    private var space: BackupSpace {
        BackupSpace(
            freeBytes: max(0, freeBytes), databaseBytes: databaseBytes, hasDatabase: layout.hasData,
            wal: layout.hasData ? (walBytes, 5) : nil)
    }

    /// Returns whether the file fits, by the rule of a backup directory.
    private func write(_ file: StoredFile) throws -> Bool {
        guard space.spareBytes >= Self.blocks(file.size) else { return false }
        storedBytes += Self.blocks(file.size)
        if spareBytes < 0 { throw violation("\(file.name) takes the member's reserve") }
        return true
    }

    private func free(_ file: StoredFile) {
        if deletionsFreeSpace { storedBytes -= Self.blocks(file.size) }
    }

    private func perform(_ query: BackupProcedure.Query) throws -> BackupProcedure.Event {
        switch query {
        case .list: return .backups(backups)
        case .listSegments: return .segments(segments)
        case .readLineage: return .lineage(Self.lineage(at: applied.index.withLock { $0 }))
        case .measure, .reclaimSpace: return .space(layout.tellsSpace ? space : nil)
        case .openDatabase: return .opened(size: databaseBytes, corruption: [])
        case .save(let name):
            let file = StoredFile(name: name.description, size: databaseBytes)
            guard try write(file) else { return .failed(BackupError("no space", kind: .full)) }
            backups.append(StoredBackup(file)!)
            savedBackups += 1
            return .saved(file)
        case .remove where refusesDeletions: return .failed(BackupError("status 503"))
        case .remove(let file): try remove(file)
        case .removeSegments(let oldest, _):
            while let first = segments.first, first.name.last <= oldest.index {
                free(segments.removeFirst().file)
            }
        case .check: break
        case .saveMove: throw violation("the member has not moved")
        case .propose: throw violation("the member begins another backup line")
        }
        return .done
    }

    private func remove(_ file: StoredFile) throws {
        guard backups.count > 2, file == backups[0].file else {
            throw violation("\(file.name) is not the oldest of at least three backups")
        }
        if backups.count <= Self.retention {
            let needed = Self.blocks(databaseBytes) + Self.blocks(status?.buffer.extent.bytes ?? 0)
            // In a bucket, the member cannot know how much of that is already free.
            if spareBytes >= needed * (layout.tellsSpace ? 1 : 2) {
                throw violation("\(file.name) is deleted, although the next backup fits")
            }
            earlyDeletions += 1
        }
        free(backups.removeFirst().file)
    }

    private func perform(_ query: ArchiveProcedure.Query) throws -> ArchiveProcedure.Event {
        switch query {
        case .listBackups: return .backups(backups)
        case .listArchive(_, let from):
            let count = segments.reversed().prefix { $0.name.last >= from }.count
            return .files(segments.suffix(count).map(\.file))
        case .save(let segment):
            let file = StoredFile(
                name: SegmentName(segment, checksum: 0, isEncrypted: false).description,
                size: segment.entries.count * payload.count)
            guard try write(file) else { return .failed(BackupError("no space", kind: .full)) }
            segments.append(StoredSegment(file)!)
            return .saved(file)
        case .catchUp, .close, .propose: throw violation("the member rejects its own archive")
        }
    }
}

extension BackupDisk {
    /// Runs a year in which the database grows fivefold, and a neighbour comes about once a week,
    /// for minutes or for hours. Four consecutive seeds cover all kinds of disks.
    ///
    /// - Returns: a summary.
    package static func runYear(seed: UInt64) throws -> String {
        var random = RandomSource(seed: seed)
        let kind = Int(seed % 4)
        let initial = [6, 30, 60, 400][kind] * 1_000_000 + random.below(1_000_000)
        var layout = Layout(
            capacity: [1, 2, 10, 200][kind] * 1_000_000_000,
            writtenBytes: [4_000_000, 300, 500_000, nil][(kind + Int(seed / 5)) % 4])
        layout.hasData = seed % 3 != 2
        let disk = BackupDisk(layout, databaseBytes: initial)
        let steps = 365 * 24 * stepsPerHour
        var visit = (begin: 0, end: 0, backups: 0)
        for step in 0..<steps {
            disk.databaseBytes = initial + 4 * initial * step / steps
            if step == visit.end {
                disk.neighbourBytes = 0
                if step - visit.begin < stepsPerHour, disk.backups.count < visit.backups - 3 {
                    throw disk.violation("a brief visit has cost more than three backups")
                }
            } else if step > visit.end, random.oneIn(7 * 24 * stepsPerHour) {
                let length = 1 + random.below(random.oneIn(2) ? 3 : 24 * stepsPerHour)
                visit = (step, step + length, disk.backups.count)
                disk.neighbourBytes = disk.freeBytes / 100 * (100 - random.below(70))
            }
            let saved = disk.savedBackups
            try disk.step()
            if disk.savedBackups > saved, !disk.isArchived, disk.backups.count > 3 {
                throw disk.violation("a backup has succeeded, but the archive has stopped")
            }
            guard step > visit.end else { continue }
            if !disk.isBackedUp { throw disk.violation("the backups have stopped") }
            if !disk.isArchived { throw disk.violation("the archive has stopped") }
            if layout.hasData, disk.freeBytes < disk.databaseBytes {
                throw disk.violation("old backups keep the room that the database needs")
            }
        }
        return "disk of \(SizeText.text(layout.capacity)), database of "
            + "\(SizeText.text(disk.databaseBytes)): \(disk.savedBackups) backups, "
            + "\(disk.earlyDeletions) deleted early, \(disk.backups.count) kept"
    }
}
