//  Decides whether a power failure can explain the data after the last valid record of a log.

import EtcdProto
import Raft
import RuntimeCore

/// The records that follow the first invalid one in the last segment.
///
/// A power failure keeps any sectors of the writes since the last sync, so valid records alone
/// prove nothing. But a write with entries, a snapshot, a new term or a vote is synced before the
/// next one begins, here and in etcd, and a hard state or a snapshot is the last record of its
/// write. A record after the end of such a write proves that everything before it was durable.
struct WALRemainder {
    /// The last hard state before the invalid record.
    private let hardState: HardState
    /// The last entry or snapshot before the invalid record.
    private let lastIndex: LogIndex
    private var hasEntries = false

    init(after hardState: HardState, lastIndex: LogIndex) {
        self.hardState = hardState
        self.lastIndex = max(lastIndex, hardState.commit)
    }

    /// Returns the offset of a record that was written after the invalid one had been synced, or
    /// `nil` if there is none.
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

    /// Whether a sync has separated two adjacent records.
    private func wasSynced(_ record: WALRecord, before next: WALRecord) -> Bool {
        if record.kind == .snapshot { return true }
        // Terms and commit indexes never decrease. Lower ones are part of a client's value.
        guard record.kind == .state, let state = try? HardState(decoding: record.data),
            state.term >= hardState.term, state.commit >= hardState.commit
        else { return false }
        if hasEntries || state.commit > lastIndex { return true }
        if state.term != hardState.term || state.vote != hardState.vote { return true }
        guard next.kind == .entry, let entry = try? Entry(decoding: next.data) else { return false }
        return entry.index > lastIndex.next
    }
}
