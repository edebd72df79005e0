//  Decides whether a power failure can explain the data after the last valid record of a WAL.

import EtcdProto
import Raft
import RuntimeCore

/// The records that follow the first invalid record in the last segment of a WAL.
///
/// After a power failure, any subset of the sectors written since the last fsync can be on disk. So
/// a valid record after an invalid one does not prove corruption.
///
/// But both etcd and etcd-swift fsync a write that has entries, a snapshot, a new term or a vote
/// before they begin the next write. A hard state or a snapshot is always the last record of its
/// write. So a record after the end of such a write proves that everything before it was durable,
/// and that the invalid record is corrupted.
struct WALRemainder {
    /// The last hard state before the invalid record.
    private let hardState: HardState
    /// The index of the last entry or snapshot before the invalid record.
    private let lastIndex: LogIndex
    private var hasEntries = false

    init(after hardState: HardState, lastIndex: LogIndex) {
        self.hardState = hardState
        self.lastIndex = max(lastIndex, hardState.commit)
    }

    /// Returns the offset of a record that was written after the invalid record had become durable,
    /// or `nil` if there is none.
    ///
    /// - Parameter reader: positioned at the invalid record.
    mutating func laterWrite(in reader: inout SegmentReader) throws(FileError) -> Int? {
        var previous: WALRecord?
        while true {
            guard let (record, frame) = try reader.record() else {
                previous = nil
                reader.skipWord()
                if try reader.skipZeros() { continue }
                return nil
            }
            if let previous, record.crc == CRC32C.extend(previous.crc, with: record.data),
                wasSynced(previous, before: record)
            {
                return reader.offset
            }
            hasEntries = hasEntries || record.kind == .entry
            previous = record
            reader.accept(frame)
        }
    }

    /// Returns whether there must have been an fsync between two adjacent records.
    private func wasSynced(_ record: WALRecord, before next: WALRecord) -> Bool {
        if record.kind == .snapshot { return true }
        // Terms and commit indexes never decrease. A hard state with lower ones is no real record,
        // but part of a client's value that looks like one.
        guard record.kind == .state, let state = try? HardState(decoding: record.data),
            state.term >= hardState.term, state.commit >= hardState.commit
        else { return false }
        if hasEntries || state.commit > lastIndex { return true }
        if state.term != hardState.term || state.vote != hardState.vote { return true }
        guard next.kind == .entry, let entry = try? Entry(decoding: next.data) else { return false }
        return entry.index > lastIndex.next
    }
}
