//  Segments: names, cutting, preparation and purging; and full or failing disks.

import EtcdProto
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdWAL

@Suite(.oneAtATime) struct SegmentTests {
    /// 40 entries over several segments.
    static func filled(_ fixture: WALFixture, prepares: Bool = false) throws -> WAL {
        let wal = try fixture.create()
        for number in 1...40 as ClosedRange<UInt64> {
            if prepares { try wal.prepareWholeSegment() }
            try wal.append(
                entries: [entry(number, bytes: 90)], hardState: state(1, commit: number),
                mustSync: true)
        }
        return wal
    }

    @Test(
        arguments: [
            ("0000000000000003-00000000000000ff.wal", SegmentName(sequence: 3, firstIndex: 255)),
            ("0000000000000003-00000000000000ff.wal.broken", nil), ("0.tmp", nil),
            ("3-ff.wal", nil), ("000000000000000+-00000000000000ff.wal", nil),
            ("0000000000000003_00000000000000ff.wal", nil),
        ] as [(String, SegmentName?)])
    func names(text: String, name: SegmentName?) {
        #expect(SegmentName(text) == name)
        if let name { #expect(name.text == text) }
    }

    @Test(arguments: [false, true])
    func aFullSegmentIsFinishedAndTheNextBegun(prepares: Bool) throws {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try SegmentTests.filled(fixture, prepares: prepares)
        let names = fixture.segments.map { SegmentName($0)! }
        #expect(names.map(\.sequence) == Array(0..<UInt64(names.count)) && names.count > 4)
        for name in fixture.segments.dropLast() {
            let content = fixture.disk.inode(fixture.path(name))!.durable
            #expect(content.count >= 1_000 && frameOffsets(content).last == content.count)
        }
        #expect(fixture.tail.count == 1_000)
        let file = try fixture.disk.open(
            "\(WALFixture.directory)/\(fixture.segments[2])", .read, permissions: 0)
        var reader = try WALReader([("2", file)])
        var kinds: [WALRecord.Kind] = []
        while let record = try reader.next(), kinds.count < 4 {
            kinds.append(record.kind)
            if record.kind == .entry {
                #expect(try Entry(decoding: record.data).index == names[2].firstIndex)
            }
        }
        #expect(kinds == [.crc, .metadata, .state, .entry])
        #expect(try fixture.contents().entries == entries(1...40, bytes: 90))
        wal.close()
    }

    @Test func aPreparedSegmentIsUsedEvenIfIncomplete() throws {
        let large = SegmentPreparation.stepBytes * 2
        let fixture = WALFixture(segmentBytes: large)
        let wal = try fixture.create()
        try wal.append(entries: [entry(1, bytes: large / 4)], hardState: nil, mustSync: true)
        try wal.prepareNextSegment()
        #expect(wal.canPrepareNextSegment)
        let prepared = try #require(fixture.prepared)
        try wal.append(entries: [entry(2, bytes: large)], hardState: nil, mustSync: true)
        #expect(fixture.segments.count == 2)
        #expect(fixture.disk.inode(fixture.path(fixture.segments[1])) === prepared)
        #expect(prepared.current.count == large)
        try wal.prepareWholeSegment()
        #expect(fixture.prepared != nil)
        wal.close()
        #expect(try fixture.disk.list(WALFixture.directory) == fixture.segments)
    }

    @Test(arguments: [(1_000, 1), (20_000, 3), (40_000, 0)])
    func zerosShareTheFsyncOfASmallAppend(bytes: Int, zeroWrites: Int) throws {
        let fixture = WALFixture(segmentBytes: 1 << 20)
        let wal = try fixture.create()
        var operations: [DiskOperation] = []
        fixture.disk.intercept = { operation in
            operations.append(operation)
            return nil
        }
        let written = entries(1...15, bytes: bytes)
        for (commit, entry) in zip(UInt64(1)..., written) {
            try wal.append(entries: [entry], hardState: nil, mustSync: true)
            try wal.append(entries: [], hardState: state(1, commit: commit), mustSync: false)
        }
        #expect(operations.count { $0.kind == .sync } == written.count)
        #expect(operations.count { $0.kind == .write } == 2 * written.count + zeroWrites)
        fixture.disk.losePower()
        #expect(try fixture.contents().entries == written)
    }

    @Test func anAppendNeedsNoRoomForItsZeros() throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        fixture.disk.writableBytes = 200
        try wal.append(entries: entries(1...1), hardState: nil, mustSync: true)
        fixture.disk.writableBytes = Int.max
        try wal.append(entries: entries(2...3), hardState: nil, mustSync: true)
        fixture.disk.losePower()
        #expect(try fixture.contents().entries == entries(1...3))
    }

    @Test func anInputOutputErrorInTheZerosMakesTheWALUnusable() throws {
        let fixture = WALFixture(segmentBytes: 1 << 20)
        let wal = try fixture.create()
        fixture.disk.intercept = { $0.count == WAL.zeroAheadBytes ? .inputOutput : nil }
        let error = #expect(throws: WALError.self) {
            try wal.append(entries: entries(1...1), hardState: nil, mustSync: true)
        }
        #expect(error?.kind == .unusable)
    }

    @Test func theNextSegmentIsAllocatedInSteps() throws {
        let step = SegmentPreparation.stepBytes
        let fixture = WALFixture(segmentBytes: 3 * step)
        let wal = try fixture.create()
        while wal.canPrepareNextSegment {
            let used = fixture.disk.usedBytes
            try wal.prepareNextSegment()
            #expect(fixture.disk.usedBytes - used <= step)
        }
        #expect(fixture.prepared?.current.count == 3 * step)
    }

    @Test func leftOverPreparedSegmentsAreDeletedAtStartup() throws {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try SegmentTests.filled(fixture)
        try wal.prepareWholeSegment()
        #expect(try fixture.disk.list(WALFixture.directory) != fixture.segments)
        fixture.disk.endProcess()
        _ = try fixture.open()
        #expect(try fixture.disk.list(WALFixture.directory) == fixture.segments)
    }

    @Test func onlyReleasedSegmentsArePurged() throws {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try SegmentTests.filled(fixture)
        let before = fixture.segments
        #expect(try wal.purge(keeping: 1).isEmpty)
        let index = SegmentName(before[3])!.firstIndex
        try wal.saveSnapshot(WALSnapshot(index: index, term: 1))
        wal.releaseSegments(upTo: index)
        #expect(try wal.purge(keeping: 0).isEmpty)
        #expect(try wal.purge(keeping: before.count - 1).count == 1)
        let purged = try wal.purge(keeping: 1)
        #expect(purged == before[1...2].map { "\(WALFixture.directory)/\($0)" })
        #expect(fixture.segments == Array(before[3...]))
        #expect(try fixture.contents(at: index, term: 1).entries.last == entry(40, bytes: 90))
    }

    // MARK: disk errors

    @Test func aBatchThatFailsOnAFullDiskCanBeWrittenLater() throws {
        for room in stride(from: 0, to: 700, by: 13) {
            let fixture = WALFixture(segmentBytes: 1_000)
            let wal = try fixture.create()
            try wal.append(entries: entries(1...5), hardState: state(1, commit: 2), mustSync: true)
            let before = fixture.tail
            let batch = entries(6...8, bytes: 300)
            fixture.disk.writableBytes = room
            let error = #expect(throws: WALError.self) {
                try wal.append(
                    entries: batch, hardState: state(2, commit: 5), mustSync: true)
            }
            #expect(error?.isNoSpace == true)
            let used = frameOffsets(before).last!
            #expect(frameOffsets(fixture.tail) == frameOffsets(before))
            #expect(fixture.tail.suffix(from: used).allSatisfy { $0 == 0 })
            fixture.disk.writableBytes = Int.max
            try wal.append(entries: batch, hardState: state(2, commit: 5), mustSync: true)
            let contents = try fixture.contents()
            #expect(contents.entries == entries(1...5) + batch)
            #expect(contents.hardState == state(2, commit: 5))
        }
    }

    @Test func aFullDiskWhileCuttingFailsNothing() throws {
        for room in 0..<80 {
            let fixture = WALFixture(segmentBytes: 1_000)
            let wal = try fixture.create()
            let first = entry(1, bytes: 960)
            // Room for the batch, and for a part of the next segment's head.
            fixture.disk.writableBytes = 1_008 + room
            try wal.append(entries: [first], hardState: nil, mustSync: true)
            fixture.disk.writableBytes = Int.max
            try wal.append(entries: entries(2...3), hardState: nil, mustSync: true)
            #expect(try fixture.contents().entries == [first] + entries(2...3))
            #expect(fixture.segments.count == 2)
            #expect(try fixture.disk.list(WALFixture.directory) == fixture.segments)
        }
    }

    @Test func noPreparationOnAFullDisk() throws {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try fixture.create()
        fixture.disk.capacity = fixture.disk.usedBytes
        let error = #expect(throws: WALError.self) { try wal.prepareNextSegment() }
        #expect(error?.isNoSpace == true)
        #expect(try fixture.disk.list(WALFixture.directory) == fixture.segments)
        try wal.append(entries: entries(1...3), hardState: nil, mustSync: true)
        #expect(try fixture.contents().entries == entries(1...3))
    }

    @Test func noSpaceIsTakenForASegmentThatDoesNotFit() throws {
        let step = SegmentPreparation.stepBytes
        let fixture = WALFixture(segmentBytes: 2 * step)
        let wal = try fixture.create()
        fixture.disk.capacity = fixture.disk.usedBytes + step
        let error = #expect(throws: WALError.self) { try wal.prepareNextSegment() }
        #expect(error?.isNoSpace == true)
        #expect(fixture.prepared == nil)
    }

    @Test func aPartlyAllocatedSegmentMakesRoomForAWrite() throws {
        let step = SegmentPreparation.stepBytes
        let fixture = WALFixture(segmentBytes: 2 * step)
        let wal = try fixture.create()
        try wal.append(entries: entries(1...1), hardState: nil, mustSync: true)
        try wal.prepareNextSegment()
        // Too little for the rest of the next segment, even with the rest of the current one.
        fixture.disk.capacity = 2 * step
        #expect(try wal.cutToPrepared())
        #expect(fixture.prepared == nil && fixture.segments.count == 1)
        try wal.append(entries: entries(2...3), hardState: nil, mustSync: true)
        fixture.disk.losePower()
        #expect(try fixture.contents().entries == entries(1...3))
    }

    @Test func afterAFailedFsyncWritesAreRejected() throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        fixture.disk.syncsBeforeFailure = 0
        for _ in 0..<2 {
            let error = #expect(throws: WALError.self) {
                try wal.append(entries: entries(1...1), hardState: nil, mustSync: true)
            }
            #expect(error?.kind == .unusable && error?.isNoSpace == false)
        }
        #expect(throws: WALError.self) { try wal.saveSnapshot(WALSnapshot(index: 1, term: 1)) }
        #expect(throws: WALError.self) { try wal.prepareNextSegment() }
    }

    /// An append and a cut have eleven operations.
    @Test(arguments: [FileError.Kind.inputOutput, .noSpace], 0..<11)
    func aDiskThatStopsWorkingLosesNoAcknowledgedEntry(kind: FileError.Kind, count: Int) throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        fixture.disk.reject(
            [.open, .write, .resize, .sync, .rename, .syncDirectory], after: count, with: kind)
        var acknowledged: [Entry] = []
        let error = #expect(throws: WALError.self) {
            for number in 1...3 as ClosedRange<UInt64> {
                try wal.append(entries: [entry(number)], hardState: nil, mustSync: true)
                acknowledged.append(entry(number))
                try wal.cut(after: number - 1)
            }
        }
        #expect(error?.kind == .unusable)
        fixture.disk.intercept = nil
        #expect(throws: WALError.self) { try wal.write(entries: [], hardState: nil) }
        fixture.disk.losePower()
        #expect(try fixture.contents().entries == acknowledged)
    }
}
