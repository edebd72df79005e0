//  Elections after the leader has refused connections.

import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite("Early elections", .oneAtATime)
struct EarlyElectionTests {
    private let early = Bytes("CampaignEarly")

    /// A follower of member 3 in term 1.
    private func follower(_ id: MemberID, log: [UInt64] = [1], preVote: Bool = true) -> Bench {
        let bench = Bench(id, log: log, preVote: preVote, checkQuorum: true)
        bench.step(Message(.heartbeat, from: 3, term: 1))
        return bench
    }

    @discardableResult
    private func refuse(_ bench: Bench, by id: MemberID = 3) -> [Message] {
        bench.member.node.reportRefused(id)
        return bench.collect()
    }

    @discardableResult
    private func tick(_ bench: Bench, times: Int = 1) -> [Message] {
        for _ in 0..<times { bench.member.node.tick() }
        return bench.collect()
    }

    /// Delivers messages and all responses in order. Those for other members are lost.
    private func deliver(_ messages: [Message], among benches: [Bench]) {
        var queue = messages
        while !queue.isEmpty {
            let message = queue.removeFirst()
            for bench in benches where bench.status.id == message.to {
                queue += bench.step(message)
            }
        }
    }

    private func request(_ kind: Message.Kind, term: Term = 2, context: Bytes) -> Message {
        Message(kind, from: 1, term: term, logTerm: 1, index: 1, context: context)
    }

    @Test(
        "two followers whose connections the leader refuses elect a new leader at once",
        arguments: [true, false])
    func atOnce(preVote: Bool) {
        let (first, second) = (follower(1, preVote: preVote), follower(2, preVote: preVote))
        #expect(refuse(second).isEmpty)
        deliver(refuse(first), among: [first, second])
        #expect(second.status.leader == 1)
        #expect(second.status.term == 2)
    }

    @Test("a voter that is refused later is asked again")
    func lateVoter() {
        let (first, second) = (follower(1), follower(2))
        deliver(refuse(first), among: [first, second])
        #expect(first.status.leader == 3)
        refuse(second)
        deliver(tick(first), among: [first, second])
        #expect(second.status.leader == 1)
    }

    @Test("a candidate that has deposed a live leader asks again, and wins its vote")
    func liveLeader() {
        let old = Bench(3, checkQuorum: true)
        old.lead()
        let candidate = Bench(1, log: [2], preVote: true, checkQuorum: true)
        let heartbeat = Message(.heartbeat, from: 3, term: 2)
        candidate.step(heartbeat)
        refuse(candidate)
        deliver(candidate.step(Message(.preVoteResponse, from: 2, term: 3)), among: [old])
        #expect(old.status.leader == 3)
        deliver(candidate.step(heartbeat), among: [old])
        #expect(old.status.raftState == .follower)
        deliver(tick(candidate), among: [candidate, old])
        #expect(old.status.leader == 1)
    }

    @Test(
        "of two simultaneous candidates, the longer Raft log wins, or else the lower ID",
        arguments: [1, 2])
    func crossing(entries: Int) {
        let first = follower(1)
        let second = follower(2, log: [UInt64](repeating: 1, count: entries))
        refuse(second)
        deliver(tick(second) + refuse(first), among: [first, second])
        let winner: MemberID = entries == 1 ? 1 : 2
        #expect(first.status.leader == winner)
        #expect(second.status.leader == winner)
        #expect(first.status.term == 2)
    }

    @Test("if only one follower is refused, it keeps its leader and holds proposals back")
    func alone() {
        let (first, second) = (follower(1), follower(2))
        deliver(refuse(first) + tick(first, times: 5), among: [first, second])
        #expect(first.status.leader == 3)
        #expect(first.status.term == 1)
        let whileSuspected = first.member.node.takesProposals
        first.step(Message(.heartbeat, from: 3, term: 1))
        let afterwards = first.member.node.takesProposals
        #expect(!whileSuspected && afterwards)
        #expect(tick(first).isEmpty)
        // A late response no longer counts.
        #expect(first.step(Message(.preVoteResponse, from: 2, term: 2)).isEmpty)
    }

    @Test(
        "a voter grants only requests marked as early, and only after the leader refused it",
        arguments: [Message.Kind.preVote, .vote])
    func voter(kind: Message.Kind) {
        let voter = follower(2)
        refuse(voter, by: 1)
        #expect(voter.step(request(kind, context: early)).isEmpty)
        refuse(voter)
        #expect(voter.step(request(kind, context: .empty)).isEmpty)
        #expect(voter.step(request(kind, context: early)).map(\.reject) == [false])
    }

    @Test("after an early vote, other candidates wait until the old leader would have timed out")
    func caution() {
        let voter = follower(2)
        tick(voter, times: 4)
        refuse(voter)
        voter.step(request(.vote, context: early))
        tick(voter, times: 5)
        #expect(voter.step(request(.vote, term: 3, context: .empty)).isEmpty)
        tick(voter)
        #expect(voter.step(request(.vote, term: 3, context: .empty)).map(\.reject) == [false])
    }

    @Test("a leader that was elected early defers a transfer for an election timeout")
    func transfer() {
        let (first, second) = (follower(1), follower(2))
        refuse(second)
        deliver(refuse(first), among: [first, second])
        first.member.node.transferLeadership(to: 2)
        deliver(tick(first, times: 9), among: [first, second])
        #expect(first.status.leader == 1)
        deliver(tick(first), among: [first, second])
        #expect(first.status.leader == 2)
    }

    @Test("a learner does not campaign")
    func learner() {
        let learner = Bench(1, voters: [2, 3], learners: [1], log: [1], checkQuorum: true)
        learner.step(Message(.heartbeat, from: 3, term: 1))
        #expect(refuse(learner).isEmpty)
        #expect(tick(learner, times: 30).isEmpty)
    }
}
