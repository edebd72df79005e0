//  Decodes the records of a log for its recovery and its inspection.

import EtcdProto
import Raft
import RuntimeCore

/// Receives the records of a log in order. Each `take` returns an error message for an invalid
/// record, or `nil`.
protocol WALRecordReceiver {
    var metadata: Bytes? { get set }
    /// The last one.
    var hardState: HardState { get set }

    mutating func take(_ entry: Entry) -> String?
    mutating func take(_ snapshot: WALSnapshot) -> String?
}

extension WALRecordReceiver {
    mutating func take(_ record: WALRecord) -> String? {
        do {
            switch record.kind {
            case .crc: return nil
            case .metadata:
                if let metadata, metadata != record.data {
                    return "the metadata differs from that of the segment before"
                }
                // Copied, because the slice would retain the whole chunk.
                metadata = Bytes(Array(record.data.array))
                return nil
            case .state:
                let state = try HardState(decoding: record.data)
                if let problem = problem(state.term, state.commit) { return problem }
                // The checksum does not cover the type of a record, and one bit turns that of an
                // entry into this one.
                if state.term == 0 || record.data.count > state.encodedSize {
                    return "a record has the type of a hard state, but other content"
                }
                hardState = state
                return nil
            case .entry:
                let entry = try Entry(decoding: record.data)
                return problem(entry.term, entry.index) ?? take(entry)
            case .snapshot:
                let snapshot = try WALSnapshot(decoding: record.data)
                return problem(snapshot.term, snapshot.index) ?? take(snapshot)
            }
        } catch {
            return "\(error)"
        }
    }

    private func problem(_ term: Term, _ index: LogIndex) -> String? {
        max(term.rawValue, index.rawValue) < WAL.numberLimit
            ? nil : "term \(term) or index \(index) is too large"
    }
}
