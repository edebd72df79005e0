//  When a leader can respond without a ReadIndex round, and the loss of that right after a stall.

import EtcdLease
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// The consensus role of member 1 of three, with a fast disk. Tests provide the messages of the
/// others.
private struct Voter: ~Copyable {
    let status: ReplicaStatus
    private(set) var now: Instant
    private var role: ConsensusRole

    init() {
        let status = ReplicaStatus()
        let now = Instant(nanoseconds: 100_000_000_000)
        let start = SnapshotMetadata(
            confState: ConfState(voters: [1, 2, 3]), index: 1, term: 1)
        let node = RawNode(
            configuration: RaftConfiguration(id: 1, electionTicks: 10, heartbeatTicks: 1),
            random: RandomSource(seed: 1), hardState: HardState(term: 1, vote: .none, commit: 1),
            snapshot: start, entries: [], applied: 1)
        role = ConsensusRole(
            settings: ConsensusRole.Settings(
                localID: 1, tickMilliseconds: 100, electionTicks: 10,
                advancesFirstElection: false, preVote: false, firstReadContext: 1,
                catchUpEntries: 100),
            node: node, confState: start.confState, status: status, metrics: ReplicaMetrics(),
            logger: .silent, now: now)
        status.publish(applied: 1)
        self.status = status
        self.now = now
    }

    /// Runs the role until all its writes are durable.
    @discardableResult
    mutating func run(_ inputs: [ConsensusInput] = []) -> [ConsensusOutput] {
        let moment = ClockReading(monotonic: now, wall: WallTime(unixNanoseconds: 0))
        var all: [ConsensusOutput] = []
        var inputs = inputs
        repeat {
            var outputs: [ConsensusOutput] = []
            role.run(inputs, now: moment, outputs: &outputs)
            all += outputs
            inputs = []
            for case .append(let request) in outputs where request.number > 0 {
                inputs.append(.persisted(request.number))
            }
        } while !inputs.isEmpty
        return all
    }

    mutating func wait(milliseconds: UInt64) {
        now = now.advanced(byMilliseconds: milliseconds)
        run()
    }

    /// Ticks after a response of a follower.
    mutating func tickWithQuorum() {
        run([.messages([Message(.heartbeatResponse, to: 1, from: 2, term: status.term)])])
        wait(milliseconds: 100)
    }

    mutating func lead() {
        run()
        run([.messages([Message(.timeoutNow, to: 1, from: 2, term: status.term)])])
        run([.messages([Message(.voteResponse, to: 1, from: 2, term: status.term)])])
    }

    @discardableResult
    mutating func follow(_ leader: MemberID) -> [ConsensusOutput] {
        run([.messages([Message(.heartbeat, to: 1, from: leader, term: status.term.next)])])
    }
}

@Suite("Leadership", .oneAtATime)
struct LeadershipTests {
    @Test("a leader is trusted for half of an election timeout after a tick")
    func trust() {
        var voter = Voter()
        voter.lead()
        #expect(voter.status.raftState == .leader)
        // The member is elected, but has not ticked yet.
        #expect(!voter.status.leads(at: voter.now))
        voter.wait(milliseconds: 100)
        #expect(voter.status.leads(at: voter.now))
        #expect(voter.status.leads(at: voter.now.advanced(byMilliseconds: 499)))
        #expect(!voter.status.leads(at: voter.now.advanced(byMilliseconds: 500)))
    }

    @Test("a leader must confirm its quorum after a stall")
    func doubt() {
        var voter = Voter()
        voter.lead()
        voter.tickWithQuorum()
        #expect(voter.status.leads(at: voter.now))
        voter.wait(milliseconds: 10_000)
        #expect(voter.status.raftState == .leader)
        #expect(!voter.status.leads(at: voter.now))
        for _ in 0..<19 {
            voter.tickWithQuorum()
            #expect(!voter.status.leads(at: voter.now))
        }
        voter.tickWithQuorum()
        #expect(voter.status.leads(at: voter.now))
    }

    @Test("a leader that is cut off is trusted for one election timeout, before it steps down")
    func cutOff() {
        var voter = Voter()
        voter.lead()
        for _ in 0..<11 { voter.tickWithQuorum() }
        for _ in 0..<8 { voter.wait(milliseconds: 100) }
        #expect(voter.status.leads(at: voter.now))
        voter.wait(milliseconds: 100)
        #expect(voter.status.raftState == .leader)
        #expect(!voter.status.leads(at: voter.now))
        voter.tickWithQuorum()
        #expect(voter.status.leads(at: voter.now))
    }

    @Test("a leader that was deposed during a stall is not trusted")
    func deposed() {
        var voter = Voter()
        voter.lead()
        voter.wait(milliseconds: 100)
        voter.follow(2)
        #expect(!voter.status.leads(at: voter.now))
        voter.wait(milliseconds: 100)
        #expect(!voter.status.leads(at: voter.now))
    }

    @Test("a leader is trusted for at least three ticks")
    func longTicks() {
        var pulse = LeaderTickMonitor(tickMilliseconds: 100, electionTicks: 5)
        let start = Instant(nanoseconds: 1_000_000_000)
        let next = start.advanced(byMilliseconds: 300)
        let late = next.advanced(byMilliseconds: 301)
        let until = [
            pulse.tick(start, leads: false), pulse.tick(next, leads: true),
            pulse.tick(late, leads: true),
        ]
        #expect(until == [nil, next.advanced(byMilliseconds: 300), nil])
    }

    @Test("a member whose roles keep up publishes the time of its last tick")
    func ticks() {
        var voter = Voter()
        #expect(voter.status.lastProgressAt == nil)
        voter.follow(2)
        #expect(voter.status.lastProgressAt == nil)
        voter.wait(milliseconds: 100)
        let first = voter.now
        #expect(voter.status.lastProgressAt == first)
        voter.wait(milliseconds: 10)
        voter.lead()
        #expect(voter.status.lastProgressAt == first)
        voter.wait(milliseconds: 90)
        #expect(voter.status.lastProgressAt == voter.now)
    }

    // MARK: proposals

    private static func proposal(_ forwarding: Proposal.Forwarding) -> ConsensusInput {
        .propose(
            Proposal(
                id: 7, payload: .normal(Bytes("p")), expires: Instant(nanoseconds: .max),
                forwarding: forwarding))
    }

    /// The results of a proposal.
    private static func fates(_ outputs: [ConsensusOutput]) -> [String] {
        var fates: [String] = []
        for output in outputs {
            switch output {
            case .append(let request):
                if request.entries.contains(where: { $0.data == Bytes("p") }) {
                    fates.append("appended")
                }
            case .send(let messages):
                for message in messages where message.kind == .propose {
                    fates.append("passed on to \(message.to)")
                }
            case .failed(let ids, let error): fates.append("\(ids) failed: \(error)")
            default: break
            }
        }
        return fates
    }

    @Test("a proposal that depends on leadership is made by the leader of its term only")
    func leadersOwn() {
        var voter = Voter()
        let first = Self.fates(voter.run([Self.proposal(.leaderOnly(1))]))
        voter.lead()
        let proposal = Self.proposal(.leaderOnly(voter.status.term))
        let asLeader = Self.fates(voter.run([proposal]))
        let beat = Message(.heartbeat, to: 1, from: 2, term: voter.status.term.next)
        let whileDeposed = Self.fates(voter.run([.messages([beat]), proposal]))
        let asFollower = Self.fates(voter.run([proposal]))
        voter.lead()
        let inLaterTerm = Self.fates(voter.run([proposal]))
        #expect(asLeader == ["appended"] && voter.status.raftState == .leader)
        for fates in [first, whileDeposed, asFollower, inLaterTerm] {
            #expect(fates == ["[7] failed: notLeader"])
        }
    }

    @Test("other proposals wait for a leader, and are forwarded to it")
    func forwardedProposal() {
        var voter = Voter()
        let first = Self.fates(voter.run([Self.proposal(.allowed)]))
        #expect(first.isEmpty)
        let released = Self.fates(voter.follow(2))
        let asFollower = Self.fates(voter.run([Self.proposal(.allowed)]))
        #expect(released == ["passed on to 2"])
        #expect(asFollower == released)
    }
}

@Suite("Leases on a leader", .oneAtATime)
struct LeaseLeadershipTests {
    private let fixture = ReplicaFixture()
    private let now = ManualClock.start.monotonic

    private func grant(_ id: Int64, at index: LogIndex) -> Entry {
        let request = InternalRaftRequest(
            header: RequestHeader(id: UInt64(id)),
            kind: .leaseGrant(LeaseGrantRequest(ttl: 10, id: id)))
        var data: [UInt8] = []
        request.encode(into: &data)
        return Entry(term: 1, index: index, data: Bytes(data))
    }

    /// An apply role that leads in term 1 and has granted lease 5.
    private func makeApplyRole() -> ApplyRole {
        fixture.replica.status.publish(leader: 1, raftState: .leader)
        fixture.replica.status.publish(term: 1, committed: 1)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        _ = run(&role, [.entries([grant(5, at: 1)])], after: 0)
        return role
    }

    private func run(
        _ role: inout ApplyRole, _ inputs: [ApplyInput], after milliseconds: UInt64
    ) -> [Proposal] {
        var outputs: [ApplyOutput] = []
        role.run(
            inputs, now: ManualClock.start.advanced(byMilliseconds: milliseconds),
            outputs: &outputs)
        return outputs.compactMap { output in
            if case .consensus(.propose(let proposal)) = output { proposal } else { nil }
        }
    }

    @Test("only the leader proposes the end of a lease")
    func expiry() throws {
        var role = makeApplyRole()
        // After the TTL and an election timeout since the promotion.
        let proposals = run(&role, [], after: 11_000).filter(\.isRevocation)
        try #require(proposals.map(\.forwarding) == [.leaderOnly(1)])
        guard case .normal(let data) = proposals[0].payload,
            case .internalRequest(let request) = try EntryPayload.decode(data),
            case .leaseRevoke(let revocation) = request.kind
        else {
            Issue.record("another proposal was made")
            return
        }
        #expect(revocation.id == 5)
    }

    @Test("a leader that was elected early extends leases by two election timeouts")
    func earlyElection() {
        fixture.replica.status.publish(earlyElection: 1)
        var role = makeApplyRole()
        let before = run(&role, [], after: 11_900).filter(\.isRevocation)
        let after = run(&role, [], after: 12_000).filter(\.isRevocation)
        #expect(before.isEmpty)
        #expect(after.count == 1)
    }

    @Test("a leader knows the revocations in its Raft log until it has applied them")
    func revocations() {
        let bench = ConsensusBench()
        bench.lead()
        bench.isApplying = false
        var data: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: 1), kind: .leaseRevoke(.init(id: 5)))
            .encode(into: &data)
        bench.write(.normal(grant(6, at: 1).data))
        bench.settle([.propose(ConsensusBench.proposal(.normal(Bytes(data))))])
        #expect(!bench.status.lacksRevocation(of: 5), "the revocation is not committed")
        bench.receive(Message(.appendResponse, from: 2, index: bench.lastIndex))
        #expect(bench.status.lacksRevocation(of: 5) && !bench.status.lacksRevocation(of: 6))
        bench.settle([.applied(bench.lastIndex)])
        #expect(!bench.status.lacksRevocation(of: 5))
    }

    @Test("a leader also knows the revocations that are committed during a membership change")
    func revocationDuringChange() {
        let bench = ConsensusBench()
        bench.lead()
        bench.isApplying = false
        bench.write(.confChange(ConfChange(id: 0, kind: .addLearnerNode, node: 4)))
        let index = bench.lastIndex.next
        var data: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: 1), kind: .leaseRevoke(.init(id: 5)))
            .encode(into: &data)
        bench.settle([.propose(ConsensusBench.proposal(.normal(Bytes(data))))])
        for follower: MemberID in [2, 3] {
            bench.receive(Message(.appendResponse, from: follower, index: index))
        }
        #expect(bench.status.committed == index && bench.status.lacksRevocation(of: 5))
    }

    @Test("only a transfer gives a leader a predecessor")
    func predecessor() {
        let (asked, timedOut) = (ConsensusBench(), ConsensusBench())
        asked.lead()
        #expect(asked.status.predecessor == Predecessor(member: 2, term: 1))
        while timedOut.status.raftState != .candidate { timedOut.tick() }
        timedOut.win()
        #expect(timedOut.status.raftState == .leader && timedOut.status.predecessor == nil)
    }

    @Test("only the leader proposes the reset of a checkpoint")
    func takingBack() {
        _ = makeApplyRole()
        fixture.replica.status.publish(leadsUntil: Instant(nanoseconds: .max))
        fixture.v3.lessor.checkpoint(
            id: 5, remainingTTL: 3, backend: fixture.v3.backend, persists: false)
        let query = LeaseQuery(.renew(5), from: .client(CallContext()), handler: fixture.handler)
        #expect(ProcedureBench(query, on: fixture).outcome == nil)
        #expect(fixture.consensus.proposals.map(\.forwarding) == [.leaderOnly(1)])
    }
}

extension Proposal {
    fileprivate var isRevocation: Bool {
        guard case .normal(let data) = payload,
            case .internalRequest(let request)? = try? EntryPayload.decode(data),
            case .leaseRevoke = request.kind
        else { return false }
        return true
    }
}
