//  The order of operations that crash safety requires, and real files.

import EtcdProto
import Foundation
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdWAL

@Suite(.oneAtATime) struct OrderTests {
    @Test func aCrashDuringCreationLeavesACompleteWALOrNone() throws {
        let fixture = WALFixture()
        fixture.disk.intercept = { _ in
            let copy = SimulatedDisk(copying: fixture.disk)
            copy.losePower()
            #expect(throws: Never.self) {
                if try WAL.exists(fileSystem: copy, directory: WALFixture.directory) {
                    _ = try WAL.open(
                        fileSystem: copy, directory: WALFixture.directory,
                        at: WALSnapshot(index: 0, term: 0), segmentBytes: fixture.segmentBytes)
                }
            }
            return nil
        }
        _ = try fixture.create()
        fixture.disk.intercept = nil
        fixture.disk.losePower()
        #expect(try fixture.open().1.metadata == WALFixture.metadata)
        // The file of an interrupted creation is replaced.
        let other = WALFixture()
        try other.disk.createDirectory(WALFixture.directory, permissions: 0o700)
        let segment = fixture.path(fixture.segments[0])
        try other.disk.write([UInt8](repeating: 1, count: 10_000), to: segment + ".tmp")
        _ = try other.create()
        #expect(try other.disk.list(WALFixture.directory) == other.segments)
        #expect(other.tail == fixture.tail)
    }

    /// A directory that has a disk of its own can be neither deleted nor replaced.
    @Test func aWALIsCreatedInTheExistingDirectory() throws {
        let directory = TemporaryDirectory()
        let root = directory.path
        let fileSystem = PosixFileSystem()
        let disk = "\(root)/disk"
        try fileSystem.createDirectory("\(disk)/lost+found", permissions: 0o700)
        let link = "\(root)/wal"
        try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: disk)
        let wal = try WAL.create(
            fileSystem: fileSystem, directory: link, metadata: WALFixture.metadata,
            segmentBytes: 4_096)
        wal.close()
        let segment = "0000000000000000-0000000000000000.wal"
        #expect(try fileSystem.list(disk) == [segment, "lost+found"])
        #expect(try FileManager.default.destinationOfSymbolicLink(atPath: link) == disk)
    }

    @Test func aDirectoryThatCannotBeReadIsNotEmpty() throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/wal"
        #expect(try !WAL.exists(fileSystem: PosixFileSystem(), directory: path))
        try PosixFileSystem().write([], to: path)
        #expect(throws: WALError.self) {
            try WAL.exists(fileSystem: PosixFileSystem(), directory: path)
        }
    }

    @Test func aWALHasItsFirstEntriesAsSoonAsItExists() throws {
        let fixture = WALFixture()
        let wal = try WAL.create(
            fileSystem: fixture.disk, directory: WALFixture.directory,
            metadata: WALFixture.metadata, entries: entries(1...3),
            hardState: state(1, commit: 3), segmentBytes: fixture.segmentBytes)
        try wal.append(entries: [entry(4)], hardState: nil, mustSync: false)
        fixture.disk.losePower()
        let contents = try fixture.open().1
        #expect(contents.entries == entries(1...3))
        #expect(contents.hardState == state(1, commit: 3))
        // As if they were appended.
        let other = WALFixture()
        try other.create().append(
            entries: entries(1...3), hardState: state(1, commit: 3), mustSync: true)
        #expect(fixture.tail == other.tail)
    }

    @Test func entriesOfAKilledProcessAreFsyncedBeforeUse() throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        try wal.append(entries: entries(1...3), hardState: nil, mustSync: false)
        fixture.disk.endProcess()
        #expect(try fixture.open().1.entries == entries(1...3))
        fixture.disk.losePower()
        #expect(try fixture.open().1.entries == entries(1...3))
    }

    @Test func fsyncedEntriesSurviveAPowerLossAtAnyTime() throws {
        for count in 1...30 as ClosedRange<UInt64> {
            let fixture = WALFixture(segmentBytes: 700)
            let wal = try fixture.create()
            for number in 1...count {
                if number % 3 == 0 { try wal.prepareNextSegment() }
                try wal.append(
                    entries: [entry(number, bytes: 70)], hardState: nil, mustSync: true)
                try wal.append(
                    entries: [], hardState: state(1, commit: number), mustSync: false)
            }
            fixture.disk.losePower()
            let contents = try fixture.open().1
            #expect(contents.entries == entries(1...count, bytes: 70))
            #expect(contents.hardState.commit <= LogIndex(count))
        }
    }

    @Test func tornWritesLoseOnlyUnsyncedEntries() throws {
        for seed in 0..<300 as Range<UInt64> {
            var random = RandomSource(seed: seed)
            let fixture = WALFixture()
            let wal = try fixture.create()
            let synced = UInt64(1 + random.below(8))
            try wal.append(entries: entries(1...synced), hardState: nil, mustSync: true)
            try wal.append(
                entries: (0..<1 + random.below(5)).map {
                    entry(synced + UInt64($0) + 1, bytes: 1 + random.below(1_500))
                }, hardState: state(1, commit: synced), mustSync: false)
            fixture.disk.crash(.tear, random: &random)
            let contents = try fixture.open().1
            #expect(contents.entries.prefix(Int(synced)) == entries(1...synced)[...])
        }
    }

    @Test func realFiles() throws {
        let root = TemporaryDirectory()
        let fileSystem = PosixFileSystem()
        let directory = "\(root.path)/member/wal"
        let wal = try WAL.create(
            fileSystem: fileSystem, directory: directory, metadata: WALFixture.metadata,
            segmentBytes: 3 << 20)
        try wal.prepareWholeSegment()
        for number in 1...25 as ClosedRange<UInt64> {
            try wal.append(
                entries: [entry(number, bytes: 300_000)], hardState: state(1, commit: number),
                mustSync: true)
        }
        try wal.saveSnapshot(WALSnapshot(index: 25, term: 1))
        #expect(throws: WALError.self) {
            try WAL.open(
                fileSystem: fileSystem, directory: directory, at: WALSnapshot(index: 0, term: 0),
                segmentBytes: 3 << 20)
        }
        let names = try fileSystem.list(directory).filter { $0.hasSuffix(".wal") }
        #expect(names.count == 3)
        #expect(try fileSystem.info("\(directory)/\(names[0])")!.permissions & 0o777 == 0o600)
        wal.close()
        let contents = try WAL.open(
            fileSystem: fileSystem, directory: directory + "/", at: WALSnapshot(index: 0, term: 0),
            segmentBytes: 3 << 20
        ).1
        #expect(contents.entries == entries(1...25, bytes: 300_000))
        let (again, rest) = try WAL.open(
            fileSystem: fileSystem, directory: directory, at: WALSnapshot(index: 25, term: 1),
            segmentBytes: 3 << 20)
        #expect(rest.entries.isEmpty && rest.hardState == state(1, commit: 25))
        again.releaseSegments(upTo: 25)
        #expect(try again.purge(keeping: 1).count == 2)
        try again.prepareWholeSegment()
        again.close()
        #expect(try fileSystem.list(directory) == [names[2]])
    }
}
