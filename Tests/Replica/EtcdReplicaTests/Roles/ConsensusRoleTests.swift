//  What the consensus role writes, delays and forwards.

import EtcdProto
import EtcdReplica
import Raft
import RuntimeCore
import TestSupport
import Testing

@Suite("Consensus role", .oneAtATime)
struct ConsensusRoleTests {
    // MARK: the commit index in the WAL

    @Test("the write of a single voter contains its commit index")
    func loneCommit() throws {
        let bench = ConsensusBench(voters: [1], learners: [2])
        for _ in 0..<20 { bench.tick() }
        let requests = bench.settle([.propose(ConsensusBench.proposal())]).requests
        let request = try #require(requests.first)
        #expect(requests.count == 1 && request.mustSync)
        #expect(request.hardState?.commit == request.entries.last?.index)
        #expect(bench.tick().requests.isEmpty)
    }

    @Test("the leader of several voters writes its commit index before it applies the entry")
    func sharedCommit() throws {
        let bench = ConsensusBench()
        bench.lead()
        bench.settle([.propose(ConsensusBench.proposal())])
        let outputs = bench.receive(Message(.appendResponse, from: 2, index: bench.lastIndex))
        let request = try #require(outputs.requests.first)
        #expect(request.hardState?.commit == bench.lastIndex && !request.mustSync)
        #expect(outputs.applied.map(\.index) == [bench.lastIndex])
    }

    @Test("proposals of any size enter the Raft log at once, in the order of their arrival")
    func largeProposals() {
        let bench = ConsensusBench()
        bench.lead()
        let sizes = [600_000, 1, 600_000, 600_000]
        let proposals = sizes.map { size -> ConsensusInput in
            .propose(ConsensusBench.proposal(.normal(Bytes([UInt8](repeating: 7, count: size)))))
        }
        for _ in 0..<2 { #expect(bench.run(proposals).written.map(\.data.count) == sizes) }
    }

    // MARK: membership

    @Test("a received snapshot replaces a membership change that was not applied")
    func overtakenChange() {
        let bench = ConsensusBench()
        bench.isApplying = false
        let change = ConfChange(id: 0, kind: .removeNode, node: 3)
        let entry = Entry(
            term: 2, index: 2, kind: .confChange, data: Bytes(change.encoded))
        let handed = bench.receive(
            Message(
                .append, from: 2, term: 2, logTerm: 1, index: 1, entries: [entry], commit: 2))
        #expect(handed.applied == [entry])
        let later = SnapshotMetadata(
            confState: ConfState(voters: [1, 2, 3], learners: [4]), index: 20, term: 2)
        let arrived = bench.receive(
            Message(.snapshot, from: 2, snapshot: Snapshot(metadata: later)))
        #expect(arrived.isEmpty)
        let outputs = bench.settle([
            .confChangeApplied(ConfChangeV2(change), index: 2), .applied(2),
        ])
        #expect(outputs.confStates.isEmpty)
        #expect(outputs.restored.map(\.metadata) == [later])
        let votes = bench.campaign().sent.filter { $0.kind == .vote }
        #expect(votes.map(\.to) == [2, 3])
    }

    // MARK: a full disk

    /// Returns the members to which the leader tries to transfer the leadership at the next tick.
    private func transferCandidates(_ bench: ConsensusBench) -> [MemberID] {
        bench.tick().sent.filter { $0.kind == .timeoutNow }.map(\.to)
    }

    @Test("a leader with a full disk tries a transfer to each follower in turn")
    func fullLeader() {
        let bench = ConsensusBench()
        bench.lead()
        bench.receive(Message(.appendResponse, from: 3, index: bench.lastIndex))
        bench.run([.propose(ConsensusBench.proposal()), .storageFull(true)])
        #expect(transferCandidates(bench).isEmpty)
        // One of three is not a quorum, so that no member could be elected.
        bench.receive(Message(.appendResponse, from: 2, index: bench.lastIndex))
        #expect(transferCandidates(bench).isEmpty)
        bench.receive(Message(.appendResponse, from: 3, index: bench.lastIndex))
        #expect(transferCandidates(bench) == [2])
        var next: [MemberID] = []
        for _ in 0..<12 {
            for peer in [2, 3] as [MemberID] {
                bench.receive(Message(.heartbeatResponse, from: peer))
            }
            next += transferCandidates(bench)
        }
        #expect(next == [3])
        #expect(bench.status.raftState == .leader)
    }

    @Test("a follower with a full disk starts no election until there is room")
    func fullFollower() {
        let bench = ConsensusBench()
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        #expect(bench.status.leader == 2)
        bench.settle([.storageFull(true)])
        for _ in 0..<30 { bench.tick() }
        #expect(bench.status.raftState == .follower)
        #expect(bench.status.leader == .none)
        bench.receive(Message(.timeoutNow, from: 2))
        #expect(bench.status.raftState == .follower)
        bench.settle([.storageFull(false)])
        for _ in 0..<20 { bench.tick() }
        #expect(bench.status.raftState == .candidate)
    }

    @Test("a single voter leads with a full disk as well")
    func fullAndAlone() {
        let bench = ConsensusBench(voters: [1])
        bench.settle([.storageFull(true)])
        for _ in 0..<20 { bench.tick() }
        #expect(bench.status.raftState == .leader)
    }

    @Test("while a write waits for room, only the latest response is retained")
    func returnsOnFullDisk() throws {
        let bench = ConsensusBench()
        func append(_ entries: [Entry], after index: LogIndex, of term: Term) -> [ConsensusOutput] {
            let message = Message(
                .append, to: 1, from: 2, term: 2, logTerm: term, index: index, entries: entries)
            return bench.run([.messages([message])])
        }
        let write = append([Entry(term: 2, index: 2)], after: 1, of: 1)
        let number = try #require(write.numbers.last)
        for _ in 0..<3 { #expect(append([], after: 2, of: 2).sent.isEmpty) }
        let responses = bench.run([.persisted(number)]).sent
        #expect(responses.map(\.kind) == [.appendResponse, .appendResponse])
        #expect(responses.map(\.index) == [2, 2])
    }

    // MARK: batches

    @Test("the response to a ReadIndex round starts the next one in the same run")
    func nextRound() throws {
        let bench = ConsensusBench()
        bench.lead()
        let first = bench.run([.readBarrier(id: 1, expires: ConsensusBench.never)]).sent
        let context = try #require(first.first).context
        #expect(bench.run([.readBarrier(id: 2, expires: ConsensusBench.never)]).isEmpty)
        let response = Message(
            .heartbeatResponse, to: 1, from: 2, term: bench.status.term, context: context)
        let outputs = bench.run([.messages([response])])
        #expect(outputs.confirmedReads == [1])
        #expect(outputs.sent.map(\.kind) == [.heartbeat, .heartbeat])
        #expect(outputs.sent.allSatisfy { $0.context != context && !$0.context.isEmpty })
        #expect(bench.run([.messages([response])]).isEmpty)
    }

    @Test("slow ReadIndex rounds overlap, and a response never confirms a later read")
    func overlappingRounds() throws {
        let bench = ConsensusBench()
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        let responses = try (1...3 as ClosedRange<UInt64>).map { id in
            _ = bench.tick()
            let sent = bench.run([.readBarrier(id: id, expires: ConsensusBench.never)]).sent
            let request = try #require(sent.first { $0.kind == .readIndex })
            return Message(.readIndexResponse, from: 2, index: 1, entries: request.entries)
        }
        #expect(bench.receive(responses[0]).confirmedReads == [1])
        #expect(bench.receive(responses[2]).confirmedReads == [2, 3])
        #expect(bench.receive(responses[1]).confirmedReads.isEmpty)
    }

    @Test("under steady reads, rounds begin throughout 300 ms without a response, but not for ever")
    func steadyReads() {
        let bench = ConsensusBench()
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        let sent = (1...40 as ClosedRange<UInt64>).filter { id in
            _ = bench.tick(afterMilliseconds: 10)
            let outputs = bench.run([.readBarrier(id: id, expires: ConsensusBench.never)])
            return outputs.sent.contains { $0.kind == .readIndex }
        }
        #expect(sent == Array(1...32))
    }

    @Test("a retried ReadIndex request has a new context, and either response confirms its reads")
    func repeatedRead() {
        let bench = ConsensusBench()
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        var outputs = bench.run([.readBarrier(id: 1, expires: ConsensusBench.never)])
        for _ in 0..<5 { outputs += bench.tick() }
        let requests = outputs.sent.filter { $0.kind == .readIndex }.map(\.entries)
        #expect(requests.count == 2 && requests.first != requests.last)
        let response = Message(.readIndexResponse, from: 2, index: 1, entries: requests[0])
        #expect(bench.receive(response).confirmedReads == [1])
    }

    @Test("a leader that has committed less than this member had at startup confirms no read")
    func leaderBehind() throws {
        let bench = ConsensusBench()
        bench.receive(Message(.heartbeat, from: 2, term: 2))
        let sent = bench.run([.readBarrier(id: 1, expires: ConsensusBench.never)]).sent
        let request = try #require(sent.first { $0.kind == .readIndex })
        let outputs = bench.receive(
            Message(.readIndexResponse, from: 2, index: 0, entries: request.entries))
        var failed: [UInt64] = []
        for case .failed(let ids, _) in outputs { failed += ids }
        #expect(outputs.confirmedReads.isEmpty)
        #expect(failed == [1])
    }

    @Test("a new leader receives the retained proposals in the same run")
    func leaderAppears() {
        let bench = ConsensusBench()
        let held = bench.run([
            .propose(ConsensusBench.proposal()),
            .readBarrier(id: 2, expires: ConsensusBench.never),
        ])
        #expect(held.isEmpty)
        let outputs = bench.run([.messages([Message(.heartbeat, to: 1, from: 2, term: 2)])])
        #expect(outputs.sent.map(\.kind) == [.heartbeatResponse, .propose, .readIndex])
    }

    @Test(
        "during a leadership transfer proposals wait for the next leader", arguments: [true, false])
    func transfer(succeeds: Bool) {
        let bench = ConsensusBench()
        bench.lead()
        bench.settle([.transferLeadership(to: 3)])
        let forwarded = Message(
            .propose, to: 1, from: 2, entries: [Entry(term: 0, index: 0, data: Bytes("y"))])
        let waiting = bench.settle([
            .propose(ConsensusBench.proposal()), .messages([forwarded]),
        ])
        #expect(waiting.isEmpty)
        let proposed: [Entry]
        if succeeds {
            let beat = Message(.heartbeat, from: 3, term: bench.status.term.next)
            let passedOn = bench.receive(beat).sent.filter { $0.kind == .propose }
            #expect(passedOn.allSatisfy { $0.to == 3 })
            proposed = passedOn.flatMap(\.entries)
        } else {
            proposed = (0..<10).flatMap { _ in
                bench.receive(Message(.heartbeatResponse, from: 2)).written + bench.tick().written
            }
        }
        #expect(proposed.map(\.data) == [Bytes("x"), Bytes("y")])
    }

    @Test("a leader that is deposed during a membership change reports that at once")
    func deposedDuringChange() {
        let bench = ConsensusBench()
        bench.lead()
        bench.isApplying = false
        bench.write(.confChange(ConfChange(id: 0, kind: .addLearnerNode, node: 4)))
        let term = bench.status.term.next
        bench.receive(Message(.heartbeat, from: 2, term: term))
        #expect(bench.status.term == term)
        #expect(bench.status.raftState == .follower && bench.status.leader == 2)
    }

    @Test("an elected member proposes its retained proposals in the same run")
    func ownElection() {
        let bench = ConsensusBench()
        bench.campaign()
        #expect(bench.run([.propose(ConsensusBench.proposal())]).isEmpty)
        let vote = Message(.voteResponse, to: 1, from: 2, term: bench.status.term)
        #expect(bench.run([.messages([vote])]).written.map(\.data) == [Bytes.empty, Bytes("x")])
    }
}
