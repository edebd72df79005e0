//  A WAL on a simulated disk, and its entries.

import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport

extension WAL {
    func prepareWholeSegment() throws(WALError) {
        while canPrepareNextSegment { try prepareNextSegment() }
    }

    /// Examines and opens a WAL.
    static func open(
        fileSystem: any FileSystem, directory: String, at start: WALSnapshot, segmentBytes: Int
    ) throws(WALError) -> (WAL, WALContents) {
        let log = try examine(fileSystem: fileSystem, directory: directory, at: start)
        return (try open(log, segmentBytes: segmentBytes), log.contents)
    }
}

struct WALFixture {
    static let directory = "/data/member/wal"
    static let metadata = Bytes([8, 1, 16, 2])

    let disk = SimulatedDisk()
    var segmentBytes = 4_096

    init(segmentBytes: Int = 4_096) {
        self.segmentBytes = segmentBytes
    }

    func create() throws -> WAL {
        try WAL.create(
            fileSystem: disk, directory: WALFixture.directory, metadata: WALFixture.metadata,
            segmentBytes: segmentBytes)
    }

    func open(at index: LogIndex = 0, term: Term = 0) throws -> (WAL, WALContents) {
        try WAL.open(
            fileSystem: disk, directory: WALFixture.directory,
            at: WALSnapshot(index: index, term: term), segmentBytes: segmentBytes)
    }

    /// Returns the contents that a new process would find. Changes nothing on the disk.
    func contents(at index: LogIndex = 0, term: Term = 0) throws -> WALContents {
        try WAL.open(
            fileSystem: SimulatedDisk(copying: disk), directory: WALFixture.directory,
            at: WALSnapshot(index: index, term: term), segmentBytes: segmentBytes
        ).1
    }

    func validSnapshots() throws -> [WALSnapshot] {
        try WAL.validSnapshots(fileSystem: disk, directory: WALFixture.directory)
    }

    var segments: [String] {
        ((try? disk.list(WALFixture.directory)) ?? []).filter { $0.hasSuffix(".wal") }
    }

    func path(_ name: String) -> String { "\(WALFixture.directory)/\(name)" }

    /// The file that becomes the next segment.
    var prepared: SimulatedDisk.Inode? {
        disk.inode(path("0.tmp"))
    }

    /// Content of the last segment.
    var tail: [UInt8] {
        get { disk[path(segments.last!)]! }
        nonmutating set { disk[path(segments.last!)] = newValue }
    }
}

func entry(_ index: UInt64, term: UInt64 = 1, bytes count: Int = 20) -> Entry {
    Entry(
        term: Term(term), index: LogIndex(index),
        data: Bytes((0..<count).map { UInt8(truncatingIfNeeded: Int(index) + $0) | 1 }))
}

func entries(_ range: ClosedRange<UInt64>, term: UInt64 = 1, bytes count: Int = 20) -> [Entry] {
    range.map { entry($0, term: term, bytes: count) }
}

func state(_ term: UInt64, commit: UInt64, vote: UInt64 = 1) -> HardState {
    HardState(term: Term(term), vote: MemberID(vote), commit: LogIndex(commit))
}

/// The offsets of a segment's frames, and the end of the last one.
func frameOffsets(_ content: [UInt8]) -> [Int] {
    var offsets = [0]
    while let start = offsets.last, start + 8 <= content.count {
        let word = (0..<8).reduce(UInt64(0)) { $0 | UInt64(content[start + $1]) << (8 * $1) }
        if word == 0 { break }
        let padding = word >> 63 == 1 ? Int(word >> 56 & 7) : 0
        offsets.append(start + 8 + Int(word & 0x00FF_FFFF_FFFF_FFFF) + padding)
    }
    return offsets
}
