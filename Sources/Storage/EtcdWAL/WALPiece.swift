//  Lets a start read a WAL of any size in little memory: it keeps only the index and term of most
//  entries, and reads their data again, piece by piece, when they are applied.

import EtcdProto
package import Raft
package import RuntimeCore

/// Which data of committed entries a read of the WAL keeps in memory.
package struct WALRetainedData: Sendable {
    /// Keeps the data of all entries.
    package static let all = WALRetainedData(bytes: .max) { _ in true }

    let bytes: Int
    let isNeeded: @Sendable (Entry) -> Bool

    /// Membership changes and the first request of each term always keep their data.
    ///
    /// - Parameters:
    ///   - bytes: about how much of the newest entries is kept. A piece has half of that size.
    ///   - isNeeded: returns whether an older entry keeps its data, too.
    package init(bytes: Int, isNeeded: @escaping @Sendable (Entry) -> Bool) {
        self.bytes = bytes
        self.isNeeded = isNeeded
    }
}

/// Consecutive entries in one segment of a WAL, which no later record replaces.
package struct WALPiece: Sendable {
    let path: String
    /// The position of the record of `first`.
    let position: LogPosition
    let first: LogIndex
    package fileprivate(set) var last: LogIndex
    fileprivate var bytes = 0

    /// Reads the entries, and verifies their checksums. Waits for the disk; for any thread.
    package func read(in fileSystem: any FileSystem) throws(WALError) -> [Entry] {
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(path, .read, permissions: 0)
        }
        defer { file.close() }
        var reader = try withFileErrors(path: path) { () throws(FileError) in
            try SegmentReader(path: path, file: file)
        }
        var position = position
        var entries: [Entry] = []
        while entries.count <= last - first {
            let offset = position.offset
            let step = try withFileErrors(path: path) { () throws(FileError) in
                try position.advance(with: &reader, upTo: LogPosition(segment: .max))
            }
            switch step {
            case .invalid(let reason): throw .corrupt(path, at: offset, reason)
            case .endOfSegment: throw .corrupt(path, at: offset, "entries are missing")
            case .record(let record):
                guard record.kind == .entry else { continue }
                guard var entry = try? Entry(decoding: record.data),
                    entry.index == first + entries.count
                else { throw .corrupt(path, at: offset, "the entry has changed since the start") }
                // Copied, because the slice would retain a whole chunk of the file.
                entry.data = Bytes(entry.data.array)
                entries.append(entry)
            }
        }
        return entries
    }
}

/// Divides the entries of a WAL into pieces while it is read, and drops the data of the old ones.
struct WALPieces {
    private let retained: WALRetainedData
    private var pieces: [WALPiece] = []
    /// The number of pieces at the front whose data is dropped.
    private var omittedCount = 0
    /// The size of the other pieces.
    private var keptBytes = 0
    /// The term of the last request in an omitted piece.
    private var requestTerm = Term(0)

    init(keeping retained: WALRetainedData) { self.retained = retained }

    var omitted: [WALPiece] { Array(pieces[..<omittedCount]) }

    /// Notes that the entries from `index` on have been replaced.
    mutating func truncate(from index: LogIndex) {
        while pieces.last?.first ?? 0 >= max(index, 1) { pieces.removeLast() }
        omittedCount = min(omittedCount, pieces.count)
        keptBytes = pieces[omittedCount...].reduce(0) { $0 + $1.bytes }
        requestTerm = 0
        if !pieces.isEmpty { pieces[pieces.count - 1].last = index - 1 }
    }

    /// Adds the entry that follows the last one.
    ///
    /// - Parameter continues: whether no other entry record lies between the two.
    mutating func append(_ entry: Entry, in path: String, at position: LogPosition, continues: Bool)
    {
        let isOpen =
            continues && omittedCount < pieces.count
            && pieces[pieces.count - 1].position.segment == position.segment
            && pieces[pieces.count - 1].bytes < retained.bytes / 2
        if !isOpen {
            pieces.append(WALPiece(path: path, position: position, first: entry.index, last: 0))
        }
        pieces[pieces.count - 1].last = entry.index
        pieces[pieces.count - 1].bytes += entry.sizeEstimateBytes
        keptBytes += entry.sizeEstimateBytes
    }

    /// Drops the data of the oldest pieces of `entries`, as far as they are committed.
    mutating func omit(from entries: inout [Entry], committed: LogIndex) {
        while keptBytes > retained.bytes, pieces[omittedCount].last <= committed {
            let piece = pieces[omittedCount]
            let start = piece.first - entries[0].index
            for position in start...start + (piece.last - piece.first) {
                let entry = entries[position]
                if entry.data.isEmpty { continue }
                let isKept =
                    entry.kind != .normal || exchange(&requestTerm, with: entry.term) != entry.term
                    || retained.isNeeded(entry)
                // Copied, because the slice would retain a whole chunk of the file.
                entries[position].data = isKept ? Bytes(entry.data.array) : .empty
            }
            keptBytes -= piece.bytes
            omittedCount += 1
        }
    }
}
