//  Rebuilds the entries and the hard state from the records of a WAL.

import EtcdProto
import Raft
import RuntimeCore

/// Collects the content of a WAL from a snapshot on.
struct WALRecovery: WALRecordReceiver {
    private let start: WALSnapshot
    var metadata: Bytes?
    private var hasFoundStart = false
    var hardState = HardState.initial
    /// The entries that follow the snapshot, without gaps.
    private(set) var entries: [Entry] = []
    /// The index of the last entry, or of a later snapshot.
    private(set) var lastIndex = LogIndex(0)
    private var pieces: WALPieces
    /// The file and the position of the record that is being taken.
    private var place = (path: "", position: LogPosition(segment: 0))

    init(start: WALSnapshot, keeping retained: WALRetainedData) {
        self.start = start
        pieces = WALPieces(keeping: retained)
    }

    mutating func take(_ entry: Entry) -> String? {
        guard entry.index > start.index else {
            // The entry replaces all later ones, so no entry after the snapshot remains.
            removeEntries()
            lastIndex = entry.index
            return nil
        }
        let known = UInt64(entries.count)
        let place = entry.index.rawValue - start.index.rawValue - 1
        guard place <= known else {
            return "entry \(entry.index) follows entry \(start.index.rawValue + known)"
        }
        if place < known { pieces.truncate(from: entry.index) }
        pieces.append(
            entry, in: self.place.path, at: self.place.position, continues: place == known)
        entries.removeLast(Int(known - place))
        entries.append(entry)
        lastIndex = entry.index
        return nil
    }

    private mutating func removeEntries() {
        if entries.isEmpty { return }
        entries.removeAll()
        pieces.truncate(from: 1)
    }

    mutating func take(_ snapshot: WALSnapshot) -> String? {
        lastIndex = max(lastIndex, snapshot.index)
        guard snapshot.index == start.index else { return nil }
        guard snapshot.term == start.term else {
            return "the snapshot at index \(start.index) has term \(snapshot.term), "
                + "not \(start.term)"
        }
        hasFoundStart = true
        return nil
    }

    /// Reads all records from `reader`, and returns the content of the WAL. `directory` is used
    /// only in error messages.
    mutating func read(_ reader: inout WALReader, in directory: String) throws(WALError)
        -> WALContents
    {
        while case let checksum = reader.checksum, let record = try reader.next() {
            place.path = reader.path
            place.position = LogPosition(
                segment: UInt64(reader.segment), offset: reader.recordOffset, checksum: checksum)
            if let problem = take(record) { throw reader.corrupt(problem) }
            pieces.omit(from: &entries, committed: hardState.commit)
        }
        try reader.checkEnd(hardState: hardState, lastIndex: lastIndex)
        let metadata = try finish(in: directory)
        return WALContents(
            metadata: metadata, hardState: hardState, entries: entries, omitted: pieces.omitted,
            invalidEnd: reader.invalidEnd)
    }

    /// Completes the recovery after the last record.
    ///
    /// - Returns: the metadata.
    private mutating func finish(in directory: String) throws(WALError) -> Bytes {
        dropReplaced()
        guard hasFoundStart else {
            throw WALError(
                .snapshotNotFound,
                "\(directory): no record of a snapshot at index \(start.index), term \(start.term)")
        }
        guard let metadata else {
            throw WALError(.corrupt, "\(directory): the WAL has no metadata")
        }
        let last = max(start.index, entries.last?.index ?? 0)
        lastIndex = max(lastIndex, last)
        guard hardState.commit <= last else {
            throw WALError(
                .corrupt,
                "\(directory): index \(hardState.commit) is committed, but the WAL ends at \(last)")
        }
        return metadata
    }

    /// Drops the entries that a snapshot from a leader has replaced.
    ///
    /// Such a snapshot replaces the whole Raft log, but old entries with higher indexes stay in the
    /// WAL until new entries replace them. Terms never decrease in a Raft log, so a term below that
    /// of the snapshot identifies the old entries. If they were kept, the member would report them,
    /// and base its votes on them, although it has discarded them.
    private mutating func dropReplaced() {
        guard let first = entries.first, first.term < start.term else { return }
        removeEntries()
        lastIndex = start.index
    }
}
