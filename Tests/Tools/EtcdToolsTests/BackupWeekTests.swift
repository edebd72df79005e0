//  A week of scheduled backups by a manual clock: every hour is restored and compared with a model.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

/// A database that changes every hour, and its backups.
private final class Week {
    static let hours = 168

    private final class NoLeases: LeaseAttachments {
        func contains(_ lease: Int64) -> Bool { false }
        func attach(_ key: Bytes, to lease: Int64) {}
        func detach(_ key: Bytes, from lease: Int64) {}
    }

    let place = ToolDirectory()
    let clock = ManualClock()
    let store: any BackupStore
    private let metrics = BackupMetrics(intervalNanoseconds: 3_600_000_000_000)
    private let backend: Backend
    private let keys: MVCCStore
    private let leases = NoLeases()
    private var task: BackupTask
    private var model: [String: String] = [:]
    /// The keys with their values after the writes of each hour.
    private(set) var states: [[String: String]] = []

    var url: String { "file://\(place.root)/backups" }

    init() throws {
        let path = "\(place.root)/db"
        backend = try Self.open(path, in: place.files)
        keys = try MVCCStore.open(backend: backend)
        let s3 = S3Settings()
        let location = BackupLocation.directory("\(place.root)/backups")
        store = try BackupStores.open(location, s3)
        let reader = keys.reader
        task = BackupTask(
            BackupSettings(
                location: location, intervalSeconds: 3_600, retention: .all, s3: s3),
            store: store,
            member: BackupTask.Member(slot: { (0, 1) }) {
                BackupLineage(
                    cluster: 1, member: 1, index: UInt64(reader.currentRevision),
                    revision: reader.currentRevision, branch: 2)
            } open: {
                // Between commits, the file is a consistent database.
                let image = try PosixFileSystem().contents(of: path)
                return BackupImage(
                    size: image.count,
                    read: { Array(image[$0..<$0 + $1]) }, check: { [] })
            }, metrics: metrics, clock: clock, logger: .silent)
    }

    deinit { backend.close() }

    private static func open(_ path: String, in files: PosixFileSystem) throws -> Backend {
        try Backend.open(
            path: path, in: files, buckets: V3State.buckets, settings: Backend.Settings())
    }

    /// Changes some of fifty keys, and makes the backup of this hour.
    func pass() async throws {
        let hour = states.count
        for number in 0..<10 {
            let key = "key\((hour * 7 + number * 13) % 50)"
            if number == 9 {
                _ = try keys.deleteRange(DeleteRangeRequest(key: Bytes(key)), leases: leases)
                model[key] = nil
            } else {
                let value = "\(hour) \(number)"
                _ = try keys.put(PutRequest(key: Bytes(key), value: Bytes(value)), leases: leases)
                model[key] = value
            }
        }
        let index = LogIndex(UInt64(keys.reader.currentRevision))
        DatabaseRecords.setApplied(index, 2, ConfState(), in: backend)
        try backend.commit()
        states.append(model)
        _ = await task.run()
        clock.advance(milliseconds: 3_600_000)
    }

    /// The number of backups that were reported as corrupted or missing.
    var lost: Int {
        var text = MetricsText()
        metrics.write(into: &text)
        let name = "\netcd_swift_backup_lost_total "
        let value = String(decoding: text.bytes, as: UTF8.self).split(separator: name).last
        return value.flatMap { Int($0.prefix { $0 != "\n" }) } ?? -1
    }

    /// The keys in the database at `path`.
    func content(of path: String) throws -> [String: String] {
        let backend = try Self.open(path, in: place.files)
        defer { backend.close() }
        let all = RangeRequest(key: Bytes([0]), rangeEnd: Bytes([0]))
        let found = try MVCCStore.open(backend: backend).reader.range(all).kvs
        return Dictionary(uniqueKeysWithValues: found.map { ($0.key.text, $0.value.text) })
    }
}

@Suite(.oneAtATime) struct BackupWeekTests {
    @Test("After a wrong clock, the latest backup is chosen by index, and an ambiguous time fails")
    func wrongClock() async throws {
        let backups = [("2026", 1), ("2099", 2), ("2027", 3)].compactMap { year, index in
            StoredBackup(
                StoredFile(name: "etcd-\(year)0101T000000Z-1-1-1-\(index)-9.db", size: 0))
        }
        let line = try BackupSource.line("", of: backups.map(\.file), in: "")
        let store = try BackupStores.open(.directory(ToolDirectory().root))
        let archive = try await LineArchive(line, in: store, BackupDownload())
        #expect(try archive.latest().backups == [backups[2]])
        #expect(try await archive.point(at: backups[0].name.time).backups == [backups[0]])
        await #expect(throws: (any Error).self) {
            try await archive.point(at: backups[2].name.time)
        }
    }

    @Test("Every hour of a week can be restored; corruption is reported an hour later")
    func week() async throws {
        let week = try Week()
        let files = week.place.files
        // At these hours, an earlier backup is corrupted: one byte, its end, and the whole file.
        let corruptions: [Int: (inout [UInt8]) -> Void] = [
            30: { $0[$0.count / 2] ^= 1 }, 90: { $0.removeLast(512) }, 150: { $0 = [] },
        ]
        while week.states.count < Week.hours {
            let hour = week.states.count
            guard let corrupt = corruptions[hour] else {
                try await week.pass()
                continue
            }
            let backup = try await week.store.backups()[hour / 5]
            let path = "\(week.place.root)/backups/\(backup.file.name)"
            let content = try files.contents(of: path)
            var corrupted = content
            corrupt(&corrupted)
            try files.remove(path)
            if !corrupted.isEmpty { try files.write(corrupted, to: path) }
            let before = week.lost
            try await week.pass()
            #expect(week.lost == before + 1, "hour \(hour)")
            try files.write(content, to: path)
        }
        #expect(week.lost == corruptions.count)

        let line = try BackupSource.line("", of: await week.store.files(), in: week.url)
        let archive = try await LineArchive(line, in: week.store, BackupDownload())
        let restored = "\(week.place.root)/restored.db"
        for (hour, state) in week.states.enumerated() {
            let time = ManualClock.start.advanced(byMilliseconds: UInt64(hour) * 3_600_000).wall
            let backup = try await archive.point(at: time).backups[0]
            var image: [UInt8] = []
            try await week.store.readDatabase(backup.file, identities: []) { image += $1 }
            try files.write(image, to: restored)
            #expect(try week.content(of: restored) == state, "hour \(hour)")
        }
        // The tool gives the same result.
        let time = ManualClock.start.advanced(byMilliseconds: 100 * 3_600_000).wall
        let code = await RecoveryTools.run(
            program: "etcd-swift",
            arguments: [
                "snapshot", "restore", week.url, "--at", CivilDate(time).text(), "--data-dir",
                week.place.data.root,
            ])
        #expect(code == 0)
        #expect(try week.content(of: week.place.data.database) == week.states[100])
    }
}
