//  The rules for disk space, in single situations. `etcd-sim --disk-year` combines them.

import Simulator
import TestSupport
import Testing

@Suite(.oneAtATime) struct BackupDiskTests {
    private func pass(hours: Int, _ disk: BackupDisk, each: () -> Void = {}) throws {
        for _ in 0..<hours * BackupDisk.stepsPerHour {
            try disk.step()
            each()
        }
    }

    /// Returns a disk of 2 GB with 21 backups of 6 MB.
    private func roomyDisk(writtenBytes: Int? = nil, hours: Int = 1) throws -> BackupDisk {
        var layout = BackupDisk.Layout(capacity: 2_000_000_000, writtenBytes: writtenBytes)
        layout.intervalHours = Int64(hours)
        let disk = BackupDisk(layout, databaseBytes: 6 << 20)
        try pass(hours: 20 * hours + 1, disk)
        return disk
    }

    @Test(
        "The archive goes on if the retention does not fit, and the warning keeps its promise",
        arguments: [(60 << 20, 300), (60 << 20, 4 << 20), (1 << 20, 8 << 20)], [true, false])
    func fullStore(sizes: (database: Int, written: Int), isDirectory: Bool) throws {
        var layout = BackupDisk.Layout(capacity: 1_200_000_000, writtenBytes: sizes.written)
        layout.tellsSpace = isDirectory
        layout.hasData = isDirectory
        let disk = BackupDisk(layout, databaseBytes: sizes.database)
        try pass(hours: 45, disk) { #expect(disk.isBackedUp && disk.isArchived) }
        let warning = disk.log.fields(of: "the backup retention does not fit into the store").last
        let promised = try #require(warning?["room-for-backups"].flatMap { Int($0) })
        #expect(disk.earlyDeletions > 0 && abs(promised - disk.backups.count) <= 2)
    }

    @Test(
        "A neighbour costs backups only if it stays, and only those that the next backup needs",
        arguments: [nil, 300] as [Int?], [10, 30])
    func neighbour(writtenBytes: Int?, missingBackups: Int) throws {
        let disk = try roomyDisk(writtenBytes: writtenBytes)
        let before = disk.backups
        disk.neighbourBytes = disk.spareBytes + (missingBackups - 1) * disk.databaseBytes
        try pass(hours: 1, disk)
        #expect(disk.backups == before && disk.log.count(containing: "backup failed") > 0)
        try pass(hours: 5, disk)
        if missingBackups == 30 { return #expect(disk.backups == before) }
        #expect(disk.isBackedUp && disk.isArchived && disk.backups.count >= 11)
    }

    @Test("A neighbour between two backups costs none", arguments: [0, 4 << 20])
    func neighbourBetweenBackups(leftBytes: Int) throws {
        let disk = try roomyDisk(writtenBytes: 300)
        // The first step of an hour makes its backup.
        try disk.step()
        disk.neighbourBytes = disk.spareBytes - leftBytes
        for _ in 0..<3 { try disk.step() }
        #expect(disk.earlyDeletions == 0)
    }

    @Test("A database that grows quickly gets the room of old backups at once")
    func growth() throws {
        let disk = try roomyDisk()
        disk.neighbourBytes = disk.spareBytes
        disk.databaseBytes *= 4
        try pass(hours: 1, disk) { #expect(disk.isBackedUp) }
    }

    @Test("Backups resume when a full store accepts deletions again")
    func refusedDeletions() throws {
        let disk = try roomyDisk()
        disk.neighbourBytes = disk.spareBytes
        disk.refusesDeletions = true
        try pass(hours: 5, disk)
        disk.refusesDeletions = false
        try pass(hours: 1, disk) { #expect(disk.isBackedUp) }
    }

    @Test("Deletions that free no space end", arguments: [nil, 300] as [Int?], [1, 24])
    func futileDeletions(writtenBytes: Int?, hours: Int) throws {
        let disk = try roomyDisk(writtenBytes: writtenBytes, hours: hours)
        disk.neighbourBytes = disk.spareBytes - disk.databaseBytes / 2
        disk.deletionsFreeSpace = false
        try pass(hours: 48, disk)
        #expect(disk.backups.count >= 15)
    }
}
