//  WALs that are truncated, zeroed or changed at every position: repaired exactly if a crash can be
//  the cause, and otherwise rejected with the position.

import EtcdProto
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdWAL

@Suite(.oneAtATime) struct CorruptionTests {
    /// Small entries, then one over three sectors, then a hard state.
    static func fixture() throws -> WALFixture {
        let fixture = WALFixture()
        let wal = try fixture.create()
        try wal.append(entries: entries(1...4), hardState: state(1, commit: 2), mustSync: true)
        try wal.append(entries: [entry(5, bytes: 1_100)], hardState: nil, mustSync: true)
        try wal.append(entries: [], hardState: state(1, commit: 2, vote: 2), mustSync: true)
        wal.close()
        return fixture
    }

    /// The number of entries in the records before `offset`.
    static func entryCount(_ offsets: [Int], before offset: Int) -> Int {
        // Head: checksum, metadata, snapshot; entries 1...4, state, entry 5, state.
        let whole = offsets.dropFirst().filter { $0 <= offset }.count
        return [0, 0, 0, 0, 1, 2, 3, 4, 4, 5, 5][whole]
    }

    @Test func aFileCutAnywhereIsRepaired() throws {
        let whole = try CorruptionTests.fixture().tail
        let offsets = frameOffsets(whole)
        #expect(offsets.count == 11)
        for cut in offsets[3]...offsets[10] {
            let fixture = try CorruptionTests.fixture()
            fixture.tail = Array(whole.prefix(cut))
            let isClean = offsets.contains(cut)
            let contents = try fixture.open().1
            #expect(contents.entries.count == CorruptionTests.entryCount(offsets, before: cut))
            let broken = fixture.path("\(fixture.segments[0]).broken")
            #expect((fixture.disk[broken] == nil) == isClean, "cut at \(cut)")
            // The repair is durable.
            fixture.disk.losePower()
            #expect(fixture.disk[broken] == (isClean ? nil : Array(whole.prefix(cut))))
            let (wal, again) = try fixture.open()
            #expect(again.entries == contents.entries && again.hardState == contents.hardState)
            let next = entry(UInt64(again.entries.count) + 1, term: 2)
            try wal.append(entries: [next], hardState: nil, mustSync: true)
            #expect(try fixture.contents().entries == again.entries + [next])
        }
    }

    @Test(arguments: [0, 100]) func aTornWriteIsRepairedOnAFullDisk(freeBytes: Int) throws {
        let fixture = try CorruptionTests.fixture()
        let start = frameOffsets(fixture.tail)[8]
        for position in start..<start + 8 { fixture.tail[position] = 0 }
        fixture.disk.capacity = fixture.disk.usedBytes + freeBytes
        let (wal, contents) = try fixture.open()
        #expect(contents.entries == entries(1...4))
        #expect(fixture.disk[fixture.path("\(fixture.segments[0]).broken")] == nil)
        try wal.append(entries: [entry(5)], hardState: nil, mustSync: true)
        fixture.disk.losePower()
        #expect(try fixture.contents().entries == entries(1...5))
    }

    @Test func aLostSectorInsideTheLastRecordsIsRepaired() throws {
        let whole = try CorruptionTests.fixture().tail
        let offsets = frameOffsets(whole)
        for sector in (offsets[8] / 512 + 1)...(offsets[9] / 512) {
            let fixture = try CorruptionTests.fixture()
            var corrupted = whole
            for position in sector * 512..<min((sector + 1) * 512, corrupted.count) {
                corrupted[position] = 0
            }
            fixture.tail = corrupted
            #expect(try fixture.open().1.entries == entries(1...4))
            #expect(fixture.tail.suffix(from: offsets[8]).allSatisfy { $0 == 0 })
        }
    }

    @Test func everyFlippedBitIsRejectedOrTruncated() throws {
        let whole = try CorruptionTests.fixture().tail
        let offsets = frameOffsets(whole)
        for position in 0..<offsets[10] {
            let fixture = try CorruptionTests.fixture()
            fixture.tail[position] ^= 1 << (position % 8)
            let start = offsets.last { $0 <= position }!
            do {
                let contents = try fixture.contents()
                // Padding has no checksum, and a longer length looks like a torn write.
                let isCut = contents.entries.count < 5 || contents.hardState.vote == 1
                let isPadding =
                    !isCut && contents.entries == entries(1...4) + [entry(5, bytes: 1_100)]
                let isReported = start == offsets[9] && contents.invalidEnd != nil
                #expect(
                    isPadding || position - start < 8 || isSectorTail(offsets, position)
                        || isReported)
            } catch let error as WALError {
                #expect(error.kind == .corrupt || error.kind == .snapshotNotFound, "\(error)")
                #expect(error.description.contains(WALFixture.directory), "\(error)")
            }
        }
    }

    /// Whether the last sector of the record at `position` has only padding.
    private func isSectorTail(_ offsets: [Int], _ position: Int) -> Bool {
        let end = offsets.first { $0 > position }!
        return end % 512 != 0 && end % 512 < 8
    }

    @Test func corruptionBeforeTheLastSegmentIsNeverRepaired() throws {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try fixture.create()
        for number in 1...40 as ClosedRange<UInt64> {
            try wal.append(
                entries: [entry(number, bytes: 90)], hardState: state(1, commit: number),
                mustSync: true)
        }
        wal.close()
        #expect(fixture.segments.count > 3)
        let path = fixture.path(fixture.segments[1])
        let content = try #require(fixture.disk[path])
        for cut in stride(from: content.count - 1, to: 8, by: -7) {
            fixture.disk[path] = Array(content.prefix(cut))
            let error = #expect(throws: WALError.self) { try fixture.open() }
            #expect(error?.kind == .corrupt)
            #expect(throws: WALError.self) { try fixture.validSnapshots() }
            #expect(fixture.disk[path]?.count == cut)
        }
        fixture.disk[path] = content
        #expect(try fixture.contents().entries.count == 40)
        fixture.disk[path] = nil
        let gap = #expect(throws: WALError.self) { try fixture.contents() }
        #expect(gap?.kind == .missing)
        #expect(gap?.description.contains("0000000000000001") == true)
    }

    @Test func recordsAfterTheEndAreErasedBeforeTheNextWrite() throws {
        let fixture = try CorruptionTests.fixture()
        let offsets = frameOffsets(fixture.tail)
        for position in offsets[8]..<offsets[8] + 8 { fixture.tail[position] = 0 }
        let torn = fixture.tail
        let (wal, contents) = try fixture.open()
        #expect(contents.entries == entries(1...4))
        #expect(fixture.tail.suffix(from: offsets[8]).allSatisfy { $0 == 0 })
        #expect(fixture.disk[fixture.path("\(fixture.segments[0]).broken")] == torn)
        for number in 5...9 as ClosedRange<UInt64> {
            try wal.append(entries: [entry(number)], hardState: nil, mustSync: true)
            #expect(try fixture.contents().entries == entries(1...number))
        }
    }

    @Test(
        arguments: [
            0, UInt64(1) << 27,  // longer than the file
            UInt64(1) << 40,  // larger than any record
            0x83 << 56 | 44,  // wrong padding for its size
            0x05 << 56 | 40,  // padding without its flag
            0x80 << 56,  // an empty record
        ] as [UInt64])
    func lengths(word: UInt64) throws {
        let fixture = try CorruptionTests.fixture()
        let offset = frameOffsets(fixture.tail)[4]
        for byte in 0..<8 { fixture.tail[offset + byte] = UInt8(word >> (8 * byte) & 255) }
        let error = #expect(throws: WALError.self) { try fixture.contents() }
        #expect(error?.description.contains("at byte \(offset):") == true, "\(error!)")
    }

    /// Writes 30 entries as the only voter does, or as a follower, whose commit index lags behind.
    private static func busyFixture(lags: Bool) throws -> WALFixture {
        let fixture = WALFixture(segmentBytes: 16_384)
        let wal = try fixture.create()
        for number in 1...30 as ClosedRange<UInt64> {
            let hardState = state(1, commit: lags ? number / 2 : number)
            try wal.append(
                entries: [entry(number, bytes: 150)], hardState: lags ? nil : hardState,
                mustSync: true)
            if lags { try wal.append(entries: [], hardState: hardState, mustSync: number == 1) }
        }
        wal.close()
        return fixture
    }

    @Test(arguments: [false, true], [8, 512, 2_048])
    func zerosBeforeALaterWriteAreCorruption(lags: Bool, count: Int) throws {
        let fixture = try CorruptionTests.busyFixture(lags: lags)
        let whole = fixture.tail
        let offsets = frameOffsets(whole)
        // The last two writes stay.
        let end = offsets[offsets.count - 5]
        let starts = count == 8 ? offsets : Array(stride(from: 0, to: end, by: 512))
        for start in starts where start + count <= end {
            var corrupted = whole
            corrupted.replaceSubrange(start..<start + count, with: repeatElement(0, count: count))
            fixture.tail = corrupted
            let error = #expect(throws: WALError.self, "at \(start)") { try fixture.open() }
            #expect(error?.kind == .corrupt)
            #expect(fixture.tail == corrupted)
            #expect(try fixture.disk.list(WALFixture.directory) == fixture.segments)
            let survey = try WAL.survey(fileSystem: fixture.disk, directory: WALFixture.directory)
            #expect(survey.findings.first?.severity == .corruption)
        }
    }

    @Test func anySectorsOfTheWritesSinceTheLastFsyncMayBeLost() throws {
        let fixture = try CorruptionTests.busyFixture(lags: true)
        let synced = fixture.tail
        let wal = try fixture.open().0
        for commit in 16...30 as ClosedRange<UInt64> {
            try wal.append(entries: [], hardState: state(1, commit: commit), mustSync: false)
        }
        try wal.append(
            entries: entries(31...42, term: 2, bytes: 150), hardState: state(2, commit: 42),
            mustSync: true)
        wal.close()
        let written = fixture.tail
        let first = frameOffsets(synced).last! / 512
        let count = frameOffsets(written).last! / 512 - first + 1
        try #require(count >= 5)
        for lost in 1..<1 << count {
            var torn = written
            for sector in 0..<count where lost >> sector & 1 == 1 {
                let range = (first + sector) * 512..<(first + sector + 1) * 512
                torn[range] = synced[range]
            }
            fixture.tail = torn
            #expect(try fixture.contents().entries.count >= 30, "sectors \(lost)")
        }
    }

    @Test func walRecordsInATornValueAreNotTakenForALaterWrite() throws {
        let inner = try CorruptionTests.busyFixture(lags: false).tail
        for shift in 0..<8 {
            var fixture = try CorruptionTests.fixture()
            fixture.segmentBytes = 16_384
            let wal = try fixture.open().0
            let value = [UInt8](repeating: 1, count: 2_000 + shift) + inner.prefix(1_500)
            try wal.append(
                entries: [Entry(term: 1, index: 6, data: Bytes(value))], hardState: nil,
                mustSync: false)
            let end = frameOffsets(fixture.tail)[10]
            fixture.tail.replaceSubrange(
                (end / 512 + 1) * 512..<(end / 512 + 2) * 512, with: repeatElement(0, count: 512))
            #expect(try fixture.contents().entries.count == 5)
        }
    }

    /// One entry in the first segment, and `tail` in place of the second one.
    private static func twoSegments(tail: [UInt8]) throws -> WALFixture {
        let fixture = WALFixture(segmentBytes: 1_000)
        let wal = try fixture.create()
        try wal.append(entries: [entry(1, bytes: 1_000)], hardState: nil, mustSync: true)
        wal.close()
        try #require(fixture.segments.count == 2)
        fixture.tail = tail
        return fixture
    }

    @Test(arguments: [8, 1_000])
    func aLastSegmentWithDataButWithoutItsHeadIsCorruption(zeros: Int) throws {
        let fixture = try Self.twoSegments(tail: [UInt8](repeating: 0, count: zeros) + [1])
        let error = #expect(throws: WALError.self) { try fixture.open() }
        #expect(
            error?.description.contains("\(fixture.segments[1]) is corrupted at byte 0") == true)
    }

    @Test(arguments: [0, 3, 1_000])
    func aBlankLastSegmentIsAnInvalidEnd(size: Int) throws {
        let fixture = try Self.twoSegments(tail: [UInt8](repeating: 0, count: size))
        let blank = fixture.path(fixture.segments[1])
        let (wal, contents) = try fixture.open()
        #expect(contents.entries.count == 1 && contents.invalidEnd != nil)
        try wal.append(entries: [entry(2)], hardState: nil, mustSync: true)
        wal.close()
        fixture.disk.losePower()
        #expect(fixture.disk[blank + ".broken"]?.count == size)
        let again = try fixture.open().1
        #expect(again.entries.count == 2 && again.invalidEnd == nil)
    }

    @Test(arguments: [(5, [1, 2, 3, 4, 6]), (6, [1, 2, 3, 4, 5, 7])] as [(UInt64, [UInt64])])
    func aSalvageOmitsWhatACorruptedEntryHasReplaced(corrupted: UInt64, kept: [UInt64]) throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        let marker = [UInt8](repeating: 0xAB, count: 16)
        let later = [
            Entry(term: 3, index: LogIndex(corrupted), kind: .normal, data: Bytes(marker)),
            Entry(term: 3, index: LogIndex(corrupted + 1), kind: .normal, data: .empty),
        ]
        let earlier = (1...5).map {
            Entry(term: 2, index: LogIndex($0), kind: .normal, data: .empty)
        }
        try wal.append(entries: earlier, hardState: state(2, commit: 4), mustSync: true)
        try wal.append(entries: later, hardState: state(3, commit: 4), mustSync: true)
        wal.close()
        let offset = try #require(fixture.tail.firstRange(of: marker)).lowerBound
        fixture.tail[offset] ^= 1
        let salvage = WALSalvage(
            fileSystem: fixture.disk, directory: WALFixture.directory, after: 0)
        #expect(salvage.entries.map(\.index.rawValue) == kept)
    }

    /// Creates a WAL with content that `append` would not write.
    private static func write(_ entries: [Entry], _ state: HardState, to fixture: WALFixture) throws
    {
        try WAL.create(
            fileSystem: fixture.disk, directory: WALFixture.directory,
            metadata: WALFixture.metadata, entries: entries, hardState: state,
            segmentBytes: fixture.segmentBytes
        ).close()
    }

    @Test func aWALThatEndsBeforeItsCommitIndexIsRejected() throws {
        let fixture = WALFixture()
        try Self.write(entries(1...2), state(1, commit: 7), to: fixture)
        let error = #expect(throws: WALError.self) { try fixture.contents() }
        #expect(error?.kind == .corrupt)
    }

    @Test func aGapBetweenEntriesIsRejected() throws {
        let fixture = WALFixture()
        try Self.write([entry(1), entry(3)], state(1, commit: 1), to: fixture)
        let error = #expect(throws: WALError.self) { try fixture.contents() }
        #expect(error?.description.contains("entry 3 follows entry 1") == true)
    }

    @Test func anEmptyDirectoryIsNotAWAL() throws {
        let fixture = WALFixture()
        #expect(try !WAL.exists(fileSystem: fixture.disk, directory: WALFixture.directory))
        #expect(throws: WALError.self) { try fixture.validSnapshots() }
        let error = #expect(throws: WALError.self) { try fixture.open() }
        #expect(error?.kind == .missing)
    }

    @Test func anAppendDuringAReadIsNoCorruption() throws {
        let fixture = WALFixture()
        let wal = try fixture.create()
        for number in 1...4 as ClosedRange<UInt64> {
            try wal.append(
                entries: [entry(number)], hardState: state(1, commit: number), mustSync: true)
        }
        // The first read sees the later entries, but not yet the second one.
        let complete = fixture.tail
        let offsets = frameOffsets(complete)
        var early = complete
        for position in offsets[5]..<offsets[6] { early[position] = 0 }
        fixture.tail = early
        func read() throws -> WALContents {
            try WAL.read(
                fileSystem: fixture.disk, directory: WALFixture.directory,
                at: WALSnapshot(index: 0, term: 0))
        }
        #expect(throws: WALError.self) { _ = try read() }
        var reads = 0
        fixture.disk.interceptRead = { _ in
            reads += 1
            if reads == 2 { fixture.tail = complete }
            return nil
        }
        defer { fixture.disk.interceptRead = nil }
        let contents = try read()
        #expect(contents.entries == [entry(1)])
    }
}
