//  Proposals that a leader cannot take, and how their proposer learns that.

import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

@Suite("Admission of proposals", .oneAtATime)
struct ProposalAdmissionTests {
    private static let memoryBytes = 256 << 10
    /// Two such entries fit into the budget, and three do not.
    private static let size = MemoryShares(memoryBytes: memoryBytes).clientBudget(beside: 0) * 2 / 5

    enum Form: CaseIterable { case v3, bareV2, undecidedV2, v2Keys }

    private let bench = ConsensusBench(memoryBytes: memoryBytes)

    private func entry(_ id: UInt64, _ form: Form = .v3) -> Entry {
        let value = Bytes([UInt8](repeating: 7, count: Self.size))
        var v2 = V2Request(method: .put, path: Bytes("/1/a"), value: value)
        v2.id = id
        var data: [UInt8] = []
        switch form {
        case .bareV2: data = v2.entry(in: .etcd34).array
        case .undecidedV2: data = v2.entry(in: nil).array
        case .v3, .v2Keys:
            let kind: InternalRaftRequest.Kind =
                form == .v3 ? .put(PutRequest(value: value)) : .v2Keys(.request(v2))
            InternalRaftRequest(header: RequestHeader(id: id), kind: kind).encode(into: &data)
        }
        return Entry(term: 0, index: 0, data: Bytes(data))
    }

    private func forward(_ entries: Entry...) -> [ConsensusOutput] {
        bench.settle([.messages([Message(.propose, to: 1, from: 3, entries: entries)])])
    }

    private func refused(_ outputs: [ConsensusOutput]) -> [UInt64] {
        outputs.sent.flatMap { message -> [UInt64] in
            guard message.to == 3, case .refusal(let ids)? = MemberNotice(message) else {
                return []
            }
            return ids
        }
    }

    @Test("entries beyond the uncommitted bytes are refused", arguments: Form.allCases)
    func uncommitted(form: Form) {
        bench.lead()
        #expect(forward(entry(1, form)).written.count == 1)
        let outputs = forward(entry(2, form), entry(3, form))
        #expect(refused(outputs) == [2, 3] && outputs.written.isEmpty)
        #expect(refused(forward(entry(4, form))).isEmpty)
    }

    @Test("held proposals and uncommitted entries share one budget")
    func oneBudget() {
        bench.lead()
        #expect(forward(entry(1)).written.count == 1)
        bench.settle([.transferLeadership(to: 3)])
        #expect(forward(entry(2)).isEmpty)
        #expect(refused(forward(entry(3))) == [3])
        var written: [Entry] = []
        for _ in 0..<12 {
            bench.receive(Message(.heartbeatResponse, from: 2))
            written += bench.tick().written
        }
        #expect(written.map(\.requestID) == [2])
    }

    @Test("a proposal that was held in vain is refused, and never passed on")
    func expiry() {
        #expect(forward(entry(1)).isEmpty)
        #expect(refused(bench.tick(afterMilliseconds: Limits.requestTimeoutMilliseconds)) == [1])
        let later = bench.receive(Message(.heartbeat, from: 2, term: 2))
        #expect(!later.sent.contains { $0.kind == .propose })
    }

    @Test("a membership change behind a pending one is refused")
    func secondChange() {
        bench.lead()
        let changes = [1, 2].map { (id: UInt64) in
            let change = ConfChange(id: id, kind: .addLearnerNode, node: MemberID(id + 10))
            return Entry(term: 0, index: 0, kind: .confChange, data: Bytes(change.encoded))
        }
        #expect(refused(forward(changes[0])).isEmpty)
        let outputs = forward(changes[1])
        #expect(refused(outputs) == [2] && outputs.written.allSatisfy { $0.data.isEmpty })
    }

    @Test("the proposer fails the refused requests, and its Raft state stays")
    func proposer() {
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        let outputs = bench.settle([
            .messages([MemberNotice.refusal([5, .max]).message(from: 2, to: 1)])
        ])
        guard outputs.count == 1, case .failed([5, .max], .tooManyRequests) = outputs[0] else {
            Issue.record("unexpected outputs: \(outputs)")
            return
        }
        #expect(bench.status.leader == 2 && bench.status.term == 2)
    }

    @Test("notices survive the wire, and a truncated one names only whole IDs", arguments: 0..<20)
    func wire(seed: Int) throws {
        var random = RandomSource(seed: UInt64(seed))
        let ids = (0...random.below(9)).map { _ in random.next() }
        let report = MemoryReport(
            limit: random.below(1 << 40), usedBytes: random.below(1 << 40),
            quorumLimit: MemoryReport.bytesMax)
        for notice in [MemberNotice.refusal(ids), .memory(report)] {
            var bytes: [UInt8] = []
            notice.message(from: 1, to: 2).encode(into: &bytes)
            #expect(MemberNotice(try Message(decoding: Bytes(bytes))) == notice)
        }
        var message = MemberNotice.refusal(ids).message(from: 1, to: 2)
        message.context = message.context.prefix(random.below(8 * ids.count))
        #expect(MemberNotice(message) == .refusal(Array(ids.prefix(message.context.count / 8))))
    }
}
