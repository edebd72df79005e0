//  Decodes WAL records for all types that read the WAL.

import EtcdProto
import Raft
import RuntimeCore

/// A consumer of the records of a WAL, in order. Each `take` returns an error message if the record
/// is invalid, and `nil` otherwise.
protocol WALRecordReceiver {
    var metadata: Bytes? { get set }
    /// The last hard state that was read.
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
                // The checksum does not cover the type of a record, and a single flipped bit turns
                // an entry into a hard state. So check that the content is that of a hard state.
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
