//  Inputs of the apply role, and the proposals that it makes.

import EtcdProto
import EtcdReplica
import Raft
import RuntimeCore
import TestSupport

extension RecordingPort<ConsensusInput> {
    var proposals: [Proposal] {
        messages.compactMap { if case .propose(let proposal) = $0 { proposal } else { nil } }
    }
}

/// Runs the role at a time since its start.
@discardableResult
func run(
    _ role: inout ApplyRole, at milliseconds: UInt64, _ inputs: [ApplyInput] = []
) -> [ApplyOutput] {
    var outputs: [ApplyOutput] = []
    role.run(
        inputs, now: ManualClock.start.advanced(byMilliseconds: milliseconds), outputs: &outputs)
    return outputs
}

extension Entry {
    static func v2(_ request: V2Request, at index: LogIndex) -> Entry {
        var bytes: [UInt8] = []
        request.encode(into: &bytes)
        return Entry(term: 1, index: index, data: Bytes(bytes))
    }

    /// A put of a value with `count` bytes. No client waits for it.
    static func put(bytes count: Int, at index: LogIndex) -> Entry {
        let value = Bytes([UInt8](repeating: 7, count: count))
        return .v3(.put(PutRequest(key: Bytes("k"), value: value)), at: index)
    }

    /// A request for which no client waits.
    static func v3(_ kind: InternalRaftRequest.Kind, at index: LogIndex) -> Entry {
        var bytes: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: index.rawValue), kind: kind).encode(
            into: &bytes)
        return Entry(term: 1, index: index, data: Bytes(bytes))
    }
}
