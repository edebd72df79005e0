//  What members of etcd-swift tell each other beside Raft (Consensus.md, Memory.md).

import EtcdProto
import Raft
import RuntimeCore

/// A message between two members that the Raft core never sees. Like any message, it may be lost.
///
/// A notice travels as a heartbeat response without a term, which no Raft member sends. Members of
/// etcd get none, and a release that knows no notices ignores them because of that term.
enum MemberNotice: Equatable {
    /// The sender's memory for stored data. The sizes are in `index`, `rejectHint` and `commit`.
    case memory(MemoryReport)
    /// The sender has dropped the forwarded proposals with these request IDs, and has passed them
    /// to nobody. `reject` is set, and `context` has the IDs, each in eight big-endian bytes.
    case refusal([UInt64])

    /// Decodes a notice. Returns `nil` for a message of Raft.
    init?(_ message: Message) {
        guard message.kind == .heartbeatResponse, message.term == 0 else { return nil }
        if message.reject {
            let bytes = message.context.array
            self = .refusal(
                stride(from: 0, to: bytes.count - 7, by: 8).map { start in
                    bytes[start..<start + 8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
                })
        } else {
            self = .memory(
                MemoryReport(
                    limit: Int(clamping: message.index.rawValue),
                    usedBytes: Int(clamping: message.rejectHint.rawValue),
                    quorumLimit: Int(clamping: message.commit.rawValue)))
        }
    }

    func message(from sender: MemberID, to receiver: MemberID) -> Message {
        var message = Message(.heartbeatResponse, to: receiver, from: sender)
        switch self {
        case .memory(let report):
            func field(_ bytes: Int) -> LogIndex {
                LogIndex(UInt64(min(bytes, MemoryReport.bytesMax)))
            }
            message.index = field(report.limit)
            message.rejectHint = field(report.usedBytes)
            message.commit = field(report.quorumLimit)
        case .refusal(let ids):
            message.reject = true
            message.context = Bytes(
                ids.flatMap { id in withUnsafeBytes(of: id.bigEndian) { Array($0) } })
        }
        return message
    }
}

/// A member's memory for stored data, in bytes.
struct MemoryReport: Equatable {
    /// The largest number that the transport accepts in a message.
    static let bytesMax = (1 << 62) - 1

    var limit: Int
    var usedBytes: Int
    /// The most data for which the member itself sees a quorum with room; 0 if it sees none.
    var quorumLimit: Int
}

extension Entry {
    /// The ID by which the proposer recognises this entry; `nil` if it has none.
    var requestID: UInt64? {
        if kind == .confChange { return (try? ConfChange(decoding: data))?.id }
        guard kind == .normal else { return nil }
        switch try? EntryPayload.decode(data) {
        case .v2(let request)?: return request.id
        case .internalRequest(let request)?:
            if case .v2(let inner) = request.kind { return inner.id }
            return request.id
        case .empty?, nil: return nil
        }
    }
}
