//  The scrub of an open WAL finds corruption in the files that a startup needs, and nothing else.

import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct WALScrubTests {
    private let fixture = WALFixture(segmentBytes: 1_000)
    private let wal: WAL
    private let snapshotter: Snapshotter

    init() throws {
        wal = try SegmentTests.filled(fixture)
        try wal.append(entries: [entry(41)], hardState: nil, mustSync: true)
        try fixture.disk.createDirectory("/snap", permissions: 0o700)
        snapshotter = Snapshotter(fileSystem: fixture.disk, directory: "/snap")
        try save(at: 1)
    }

    private func save(at index: LogIndex) throws {
        try snapshotter.save(
            Snapshot(metadata: SnapshotMetadata(index: index, term: 1), data: Bytes("the keys")))
    }

    private func finding(betweenSteps: () throws -> Void = {}) throws -> StorageCorruption.Part? {
        var scrub = WALScrub(DurableWAL(wal, snapshotter))
        while !scrub.isComplete {
            let corruption = try scrub.advance(by: 300, in: fixture.disk) {
                DurableWAL(wal, snapshotter)
            }
            if let corruption { return corruption.part }
            try betweenSteps()
        }
        return nil
    }

    @Test("a changed, shortened, emptied or missing segment is reported as corruption")
    func segments() throws {
        for path in fixture.segments.map(fixture.path) {
            let intact = try fixture.disk.contents(of: path)
            let last = try #require(frameOffsets(intact).dropLast().last)
            var flipped = intact
            flipped[last + 20] ^= 1
            let zeroed = Array(intact[..<last]) + [UInt8](repeating: 0, count: intact.count - last)
            for content in [flipped, zeroed, Array(intact[..<last]), [], nil] as [[UInt8]?] {
                fixture.disk[path] = content
                #expect(try finding() == .log)
            }
            fixture.disk[path] = intact
        }
        #expect(try finding() == nil)
    }

    @Test("a changed record type is reported as corruption, although no checksum covers it")
    func types() throws {
        for path in fixture.segments.map(fixture.path) {
            let intact = try fixture.disk.contents(of: path)
            for offset in frameOffsets(intact).dropLast() {
                for bit in 0..<3 {
                    // The type follows the length and one tag.
                    fixture.disk[path]?[offset + 9] ^= 1 << bit
                    #expect(try finding() == .log, "bit \(bit) at \(offset) of \(path)")
                    fixture.disk[path] = intact
                }
            }
        }
    }

    @Test("a changed snapshot file is reported as corruption of the applied state")
    func snapshotFile() throws {
        let name = try #require(try fixture.disk.list("/snap").first)
        fixture.disk["/snap/\(name)"]?[14] ^= 1
        #expect(try finding() == .database)
    }

    @Test("an unreadable sector is reported as corruption, but other errors are not")
    func errors() throws {
        fixture.disk.interceptRead = { _ in .inputOutput }
        #expect(try finding() == .log)
        fixture.disk.interceptRead = { _ in .permissionDenied }
        #expect(throws: FileError.self) { try finding() }
    }

    @Test("a directory that has been moved is an error, but no corruption")
    func movedDirectory() throws {
        try fixture.disk.rename("/snap", to: "/moved")
        #expect(throws: FileError.self) { try finding() }
    }

    @Test("appends, and files that are deleted or reused during a pass, are not corruption")
    func noFalseAlarm() throws {
        var last: UInt64 = 41
        let found = try finding {
            last += 1
            try wal.append(
                entries: [entry(last, bytes: 400)], hardState: state(1, commit: last),
                mustSync: true)
            try save(at: LogIndex(last))
            wal.releaseSegments(upTo: LogIndex(last))
            _ = try wal.purge(keeping: 1)
            _ = try snapshotter.purge(keeping: 1)
        }
        #expect(found == nil)
        #expect(try finding() == nil)
    }
}
