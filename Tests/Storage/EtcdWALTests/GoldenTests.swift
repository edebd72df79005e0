//  Files written by etcd 3.4.23: decoded completely, and encoded again with equal bytes.

import EtcdProto
import Foundation
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdWAL

@Suite(.oneAtATime) struct GoldenTests {
    static let directory = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "testdata")
    static let log = "0000000000000000-0000000000000000.wal"
    static let snapshots = [
        "0000000000000002-0000000000000015.snap", "0000000000000002-000000000000002a.snap",
    ]

    static func content(_ name: String) throws -> [UInt8] {
        [UInt8](try Data(contentsOf: directory.appending(path: name)))
    }

    /// A WAL directory with the file, in the size that etcd leaves.
    static func fixture() throws -> WALFixture {
        let fixture = WALFixture(segmentBytes: 64_000)
        try fixture.disk.createDirectory(WALFixture.directory, permissions: 0o700)
        var bytes = try content(log)
        bytes += [UInt8](repeating: 0, count: 64_000 - bytes.count)
        fixture.disk[fixture.path(log)] = bytes
        return fixture
    }

    @Test func everyRecordIsWrittenAgainByteForByte() throws {
        let fixture = try GoldenTests.fixture()
        let path = "\(WALFixture.directory)/\(GoldenTests.log)"
        let file = try fixture.disk.open(path, .read, permissions: 0)
        var reader = try WALReader([(path, file)])
        var encoder = FrameEncoder()
        encoder.begin(checksum: 0)
        var kinds: [WALRecord.Kind: Int] = [:]
        while let record = try reader.next() {
            kinds[record.kind, default: 0] += 1
            switch record.kind {
            case .crc: encoder.appendChecksum()
            case .metadata:
                let metadata = try WALMetadata(decoding: record.data)
                var bytes: [UInt8] = []
                metadata.encode(into: &bytes)
                encoder.append(metadata: Bytes(bytes))
            case .entry: encoder.append(try Entry(decoding: record.data))
            case .state: encoder.append(try HardState(decoding: record.data))
            case .snapshot: encoder.append(try WALSnapshot(decoding: record.data))
            }
            #expect(encoder.checksum == reader.checksum)
        }
        #expect(reader.tear == nil)
        #expect(encoder.bytes == Array(fixture.tail.prefix(reader.offset)))
        #expect(encoder.bytes.count > 4_000)
        #expect(kinds[.crc] == 1 && kinds[.metadata] == 1 && kinds[.snapshot] == 3)
        #expect(kinds[.entry]! > 45)
    }

    @Test(arguments: snapshots) func snapshotFilesAreWrittenAgain(_ name: String) throws {
        let content = try GoldenTests.content(name)
        let snapshot = try EncodedSnapshot.decode(LongBytes(Bytes(content))).get()
        #expect(snapshot.metadata.confState.voters.count == 1)
        let disk = SimulatedDisk()
        try disk.createDirectory("/snap", permissions: 0o700)
        try Snapshotter(fileSystem: disk, directory: "/snap").save(snapshot)
        #expect(try disk.list("/snap") == [name])
        #expect(disk.inode("/snap/\(name)")?.durable == content)
    }

    @Test func opensAtTheLatestSnapshotAndAppends() throws {
        let fixture = try GoldenTests.fixture()
        for name in GoldenTests.snapshots {
            fixture.disk[fixture.path(name)] = try GoldenTests.content(name)
        }
        let records = try fixture.validSnapshots()
        #expect(records.map(\.index) == [0, 0x15, 0x2a])
        let snapshot = try #require(
            try Snapshotter(fileSystem: fixture.disk, directory: WALFixture.directory)
                .loadNewest(matching: records))
        #expect(snapshot.metadata.index == 0x2a && snapshot.metadata.term == 2)
        let (wal, contents) = try fixture.open(at: 0x2a, term: 2)
        let last = try #require(contents.entries.last)
        #expect(contents.entries.first?.index == 0x2b)
        #expect(contents.hardState.commit <= last.index)
        #expect(contents.hardState.term == last.term)
        let next = Entry(term: last.term, index: last.index.next, data: Bytes("more"))
        try wal.append(entries: [next], hardState: nil, mustSync: true)
        #expect(try fixture.contents(at: 0x2a, term: 2).entries == contents.entries + [next])
        #expect(
            try fixture.contents().entries.map(\.index.rawValue) == Array(1...next.index.rawValue))
    }
}
