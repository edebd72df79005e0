//  Rejects messages that no correct member sends, before they reach the consensus core, whose
//  arithmetic and assertions require plausible numbers.

import Raft

enum PeerMessageCheck {
    /// The limit of terms and indexes. They start at zero and grow by one, so larger numbers come
    /// from an attacker or a faulty sender, and the sum of two could overflow. The limit is a power
    /// of two, so that one comparison checks the bitwise OR of many values.
    static let numberLimit: UInt64 = 1 << 62

    static func check(_ message: Message) throws(PeerCodecError) {
        var bits =
            message.term.rawValue | message.logTerm.rawValue | message.index.rawValue
            | message.commit.rawValue | message.rejectHint.rawValue
        for entry in message.entries { bits |= entry.index.rawValue | entry.term.rawValue }
        if let metadata = message.snapshot?.metadata {
            bits |= metadata.index.rawValue | metadata.term.rawValue
        }
        if bits >= numberLimit {
            throw .implausible("\(message.kind) message with a term or index over \(numberLimit)")
        }
        switch message.kind {
        case .append: try checkAppend(message)
        case .snapshot:
            guard let term = message.snapshot?.metadata.term else {
                throw .implausible("snapshot message without snapshot")
            }
            if term > message.term { throw .implausible("snapshot of the future term \(term)") }
        default: break
        }
    }

    /// Checks that the entries of an append follow its index without a gap, in ascending terms.
    private static func checkAppend(_ message: Message) throws(PeerCodecError) {
        var index = message.index.rawValue
        var term = message.logTerm.rawValue
        for entry in message.entries {
            index += 1
            if entry.index.rawValue != index || entry.term.rawValue < term
                || entry.term > message.term
            {
                throw .implausible(
                    "append with entry \(entry.index) of term \(entry.term) where \(index) belongs")
            }
            term = entry.term.rawValue
        }
    }

    /// Returns whether this is a type of message that a member sends only to itself.
    static func isLocal(_ kind: Message.Kind) -> Bool {
        switch kind {
        case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .storageAppend,
            .storageAppendResponse, .storageApply, .storageApplyResponse, .forgetLeader:
            true
        default: false
        }
    }
}
