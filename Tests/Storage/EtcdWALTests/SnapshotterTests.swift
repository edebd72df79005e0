//  Snapshot files: the latest valid one is loaded, corrupted ones are renamed, and old ones purged.

import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@Suite(.oneAtATime) struct SnapshotterTests {
    let disk = SimulatedDisk()
    let snapshotter: Snapshotter

    init() throws {
        try disk.createDirectory("/snap", permissions: 0o700)
        try disk.syncDirectory("/")
        snapshotter = Snapshotter(fileSystem: disk, directory: "/snap")
    }

    func snapshot(_ index: UInt64, term: UInt64 = 1) -> Snapshot {
        Snapshot(
            metadata: SnapshotMetadata(
                confState: ConfState(voters: [1]), index: LogIndex(index), term: Term(term)),
            data: Bytes("state at \(index)"))
    }

    func records(_ indexes: UInt64...) -> [WALSnapshot] {
        indexes.map { WALSnapshot(index: LogIndex($0), term: 1) }
    }

    func name(_ index: UInt64) -> String {
        let digits = String(index, radix: 16)
        return "0000000000000001-" + String(repeating: "0", count: 16 - digits.count) + digits
            + ".snap"
    }

    @Test func theLatestSnapshotInTheWALIsLoaded() throws {
        for index in [10, 20, 300] as [UInt64] { try snapshotter.save(snapshot(index)) }
        #expect(try disk.list("/snap") == [name(10), name(20), name(300)])
        #expect(try snapshotter.loadNewest(matching: records(0, 10, 20)) == snapshot(20))
        #expect(try snapshotter.loadNewest(matching: records(300, 10)) == snapshot(300))
        #expect(try snapshotter.loadNewest(matching: records(0, 30)) == nil)
        #expect(
            try snapshotter.loadNewest(matching: [WALSnapshot(index: 20, term: 2)]) == nil)
    }

    @Test func oldSegmentsAreReadOnlyIfTheLatestSnapshotIsUnusable() throws {
        let log = WALFixture()
        let wal = try log.create()
        try log.disk.createDirectory("/snap", permissions: 0o700)
        let files = Snapshotter(fileSystem: log.disk, directory: "/snap")
        for index: UInt64 in 1...30 {
            try wal.append(
                entries: [entry(index, bytes: 1_000)], hardState: state(1, commit: index),
                mustSync: true)
            guard index == 2 || index == 28 else { continue }
            try files.save(snapshot(index))
            try wal.saveSnapshot(WALSnapshot(index: LogIndex(index), term: 1))
        }
        let first = log.path(log.segments[0])
        let intact = log.disk[first]
        log.disk[first]![500] ^= 1
        #expect(try files.loadNewest(recordedIn: WALFixture.directory).file == snapshot(28))
        log.disk[first] = intact
        // A crash before the record of a snapshot.
        try files.save(snapshot(30))
        #expect(try files.loadNewest(recordedIn: WALFixture.directory).file == snapshot(28))
        log.disk["/snap/\(name(30))"] = nil
        log.disk["/snap/\(name(28))"] = [1]
        #expect(try files.loadNewest(recordedIn: WALFixture.directory).file == snapshot(2))
    }

    @Test func filesAreReadableByTheirOwnerOnly() throws {
        let files = PosixFileSystem()
        let directory = TemporaryDirectory()
        try Snapshotter(fileSystem: files, directory: directory.path).save(snapshot(10))
        let info = try #require(try files.info("\(directory.path)/\(name(10))"))
        #expect(info.permissions & 0o777 == 0o600)
    }

    @Test func corruptedFilesAreRenamed() throws {
        try snapshotter.save(snapshot(10))
        try snapshotter.save(snapshot(20))
        let path = "/snap/\(name(20))"
        let whole = disk[path]!
        for position in 0..<whole.count {
            for corrupted in [
                Array(whole.prefix(position)),
                whole.enumerated().map { $0 == position ? $1 ^ 1 : $1 },
            ] {
                try snapshotter.save(snapshot(20))
                disk[path] = corrupted
                let loaded = try snapshotter.loadNewest(matching: records(10, 20))
                #expect(loaded == snapshot(10), "byte \(position)")
                #expect(disk[path] == corrupted)
                try snapshotter.removeLeftOvers()
                #expect(disk[path] == nil)
                #expect(disk[path + ".broken"] == corrupted)
            }
        }
    }

    @Test func leftOverFilesAreDeleted() throws {
        try snapshotter.save(snapshot(10))
        for name in ["tmp-0000000000000001-0000000000000014", "tmp123", "db.tmp.7", "db"] {
            try disk.write([], to: "/snap/\(name)")
        }
        try snapshotter.removeLeftOvers()
        #expect(try disk.list("/snap") == [name(10), "db"])
    }

    @Test func aFullDiskLeavesNoFile() throws {
        try snapshotter.save(snapshot(10))
        disk.writableBytes = 9
        let error = #expect(throws: WALError.self) { try snapshotter.save(snapshot(20)) }
        #expect(error?.isNoSpace == true)
        #expect(try disk.list("/snap") == [name(10)])
        disk.writableBytes = Int.max
        try snapshotter.save(snapshot(20))
        disk.losePower()
        #expect(try snapshotter.loadNewest(matching: records(10, 20)) == snapshot(20))
    }

    @Test func aLargeFileIsWrittenAndReadInParts() throws {
        let data = Bytes((0..<900_000).map { UInt8(truncatingIfNeeded: $0 >> 10) })
        let large = Snapshot(metadata: snapshot(10).metadata, data: data)
        try snapshotter.save(large)
        let path = "/snap/\(name(10))"
        let envelope = try SnapshotEnvelope(decoding: Bytes(disk[path]!))
        #expect(envelope.crc == CRC32C.checksum(envelope.data))
        #expect(try Snapshot(decoding: envelope.data) == large)
        #expect(try snapshotter.loadNewest(matching: records(10)) == large)
        disk[path]![700_000] ^= 1
        #expect(try snapshotter.loadNewest(matching: records(10)) == nil)
    }

    @Test func twoThreadsWriteOneSnapshotThroughDifferentFiles() throws {
        let data = Bytes([UInt8](repeating: 1, count: 2 << 20))
        let large = Snapshot(metadata: snapshot(10).metadata, data: data)
        let written = Locked<Set<String>>([])
        disk.intercept = { operation in
            if operation.kind == .write { written.withLock { _ = $0.insert(operation.path) } }
            return nil
        }
        try Snapshotter.save(EncodedSnapshot(large), to: "/snap", in: disk)
        try snapshotter.save(large)
        #expect(written.withLock { $0.count } == 2)
    }

    @Test func oldFilesArePurged() throws {
        for index in 1...8 as ClosedRange<UInt64> { try snapshotter.save(snapshot(index)) }
        for index in [7, 8] {
            try disk.write([], to: "/snap/000000000000000\(index).snap.db")
        }
        #expect(try snapshotter.purge(keeping: 0).isEmpty)
        // The apply role has yet to install that database.
        #expect(try snapshotter.purge(keeping: 8, applied: 6).isEmpty)
        #expect(
            try snapshotter.purge(keeping: 5)
                == [1, 2, 3].map { "/snap/" + name($0) } + ["/snap/0000000000000007.snap.db"])
        #expect(try snapshotter.purge(keeping: 5).isEmpty)
        let kept = (4...8).map { name($0) } + ["0000000000000008.snap.db"]
        #expect(try disk.list("/snap") == kept.sorted())
    }

    @Test func aFileThatIsNotInTheWALDoesNotReplaceOthers() throws {
        try snapshotter.save(snapshot(10))
        try snapshotter.save(snapshot(20))
        let restarted = Snapshotter(fileSystem: disk, directory: "/snap")
        #expect(try restarted.loadNewest(matching: records(0, 10)) == snapshot(10))
        #expect(try restarted.purge(keeping: 1).isEmpty)
        #expect(try restarted.loadNewest(matching: records(0, 10)) == snapshot(10))
        try restarted.save(snapshot(30))
        #expect(try restarted.purge(keeping: 1) == [10, 20].map { "/snap/" + name($0) })
    }
}
