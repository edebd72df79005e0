//  What happens to the requests of a follower whose leader refuses connections.

import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("A leader that refuses connections", .oneAtATime)
struct RefusedLeaderTests {
    private let bench = ConsensusBench()

    private func propose(_ id: UInt64) -> ConsensusInput {
        .propose(Proposal(id: id, payload: .normal(Bytes("p\(id)")), expires: ConsensusBench.never))
    }

    /// The proposals that the outputs fail as lost with their leader.
    private func lost(_ outputs: [ConsensusOutput]) -> [UInt64] {
        var lost: [UInt64] = []
        for case .failed(let ids, let error) in outputs {
            #expect(error == .timeoutDueToLeaderFailure)
            lost += ids
        }
        return lost
    }

    /// Follows member 3, and forwards proposal 7 to it.
    private func forward() {
        bench.receive(Message(.heartbeat, from: 3, term: 1))
        #expect(bench.settle([propose(7)]).sent.map(\.to) == [3])
    }

    /// Member 2 commits the first entry of term 2.
    private func followSuccessor() -> [ConsensusOutput] {
        bench.receive(
            Message(
                .append, from: 2, term: 2, logTerm: 1, index: 1,
                entries: [Entry(term: 2, index: 2)], commit: 2))
    }

    @Test("forwarded proposals fail after the first entry of the new term, and others go on")
    func follower() {
        forward()
        let refused = bench.settle([
            .peerRefused(3), propose(8), .readBarrier(id: 9, expires: ConsensusBench.never),
        ])
        #expect(!refused.sent.contains { $0.kind == .propose })
        #expect(lost(refused).isEmpty)
        #expect(bench.status.leader == 3)
        let outputs = followSuccessor()
        #expect(lost(outputs) == [7])
        #expect(lost(Array(outputs.prefix { [$0].applied.isEmpty })).isEmpty)
        let proposals = outputs.sent.filter { $0.kind == .propose }
        #expect(proposals.map(\.to) == [2])
        #expect(proposals.flatMap(\.entries).map(\.data) == [Bytes("p8")])
        #expect(outputs.sent.contains { $0.kind == .readIndex && $0.to == 2 })
    }

    @Test("a member that is elected early publishes that, and proposes nothing twice")
    func leader() {
        forward()
        bench.settle([.peerRefused(3), propose(8)])
        bench.receive(Message(.preVoteResponse, from: 2, term: 2))
        let elected = bench.receive(Message(.voteResponse, from: 2))
        #expect(bench.status.earlyElection == 2)
        #expect(elected.written.map(\.data) == [Bytes.empty, Bytes("p8")])
        #expect(lost(elected).isEmpty)
        let outputs = bench.receive(Message(.appendResponse, from: 2, index: bench.lastIndex))
        #expect(lost(outputs) == [7])
    }

    @Test("no proposal fails while a leader that has refused a connection still leads")
    func falseAlarm() {
        forward()
        bench.settle([.peerRefused(3), propose(8)])
        let outputs = bench.receive(
            Message(
                .append, from: 3, logTerm: 1, index: 1, entries: [Entry(term: 1, index: 2)],
                commit: 2))
        #expect(lost(outputs).isEmpty)
        #expect(outputs.sent.filter { $0.kind == .propose }.map(\.to) == [3])
    }

    @Test(
        "a leader is suspected only if its own connections have closed, but not all others",
        arguments: [true, false], [true, false])
    func evidence(isLeaderLinked: Bool, isOtherLinked: Bool) {
        forward()
        bench.link(3, outbound: false, inbound: isLeaderLinked)
        bench.link(2, outbound: isOtherLinked, inbound: isOtherLinked)
        let asks = bench.settle([.peerRefused(3)]).sent.contains { $0.kind == .preVote }
        #expect(asks == (!isLeaderLinked && isOtherLinked))
    }

    @Test("without proactive changes, a leader is not suspected")
    func likeEtcd() {
        let bench = ConsensusBench(isProactive: false)
        bench.receive(Message(.heartbeat, from: 3, term: 1))
        #expect(bench.settle([.peerRefused(3)]).sent.isEmpty)
    }

    @Test("a leader that was replaced while it was frozen forwards nothing that is old")
    func frozenLeader() {
        bench.lead()
        bench.tick()
        let expires = bench.now.monotonic.advanced(byMilliseconds: 7_000)
        bench.tick(afterMilliseconds: 20_000)
        bench.receive(Message(.heartbeat, from: 3, term: bench.status.term.next))
        let forwarded = Message(
            .propose, to: 1, from: 2, entries: [Entry(term: 0, index: 0, data: Bytes("old"))])
        let own = Proposal(id: 6, payload: .normal(Bytes("old")), expires: expires)
        let outputs = bench.settle([.messages([forwarded]), .propose(own), propose(7)])
        #expect(outputs.sent.flatMap(\.entries).map(\.data) == [Bytes("p7")])
    }

    @Test("no proposal fails after a transfer, because the old leader forwards them")
    func transfer() {
        forward()
        bench.settle([.peerRefused(2)])
        #expect(lost(followSuccessor()).isEmpty)
    }
}
