//  The transfer of leadership before a stop.

import EtcdMembership
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests

@Suite("Leadership transfer before a stop", .oneAtATime)
struct LeadershipTransferTests {
    /// Three voters and the learner 4.
    ///
    /// - Parameter connected: since when each member is reachable.
    private func start(leader: MemberID = 1, connected: [MemberID: UInt64])
        -> (ProcedureBench<LeadershipTransfer>, ReplicaFixture, isAnnounced: Bool)
    {
        var members = Member.voters(4)
        members[3].isLearner = true
        let since = connected.mapValues { Instant(nanoseconds: $0) }
        let fixture = ReplicaFixture(
            members: members, connectivity: SimulatedConnectivity(since: since))
        fixture.follow(leader)
        let transfer = LeadershipTransfer(
            handler: fixture.handler, heartbeatMilliseconds: 100, logger: RecordedLog().logger)
        let bench = ProcedureBench(transfer, on: fixture)
        let inputs = fixture.consensus.takeAll()
        return (bench, fixture, inputs.contains { if case .stopping = $0 { true } else { false } })
    }

    @Test("another voter becomes the leader, and the followers get time to learn that")
    func transfers() {
        let (bench, fixture, isAnnounced) = start(connected: [2: 30, 3: 20, 4: 10])
        #expect(isAnnounced)
        fixture.follow(.none)
        bench.advance(milliseconds: 1_000)
        fixture.follow(3)
        bench.advance(milliseconds: 109)
        #expect(bench.outcome == nil)
        bench.advance(milliseconds: 1)
        #expect(bench.outcome == true)
    }

    @Test("a follower, and a leader that reaches no voter, stop at once")
    func skipped() {
        for (bench, _, isAnnounced) in [
            start(leader: 2, connected: [2: 1]), start(connected: [4: 1]),
        ] {
            #expect(bench.outcome == false && isAnnounced)
        }
    }

    @Test("a leader stops when the other voters have stopped, too")
    func lastOne() {
        let connectivity = SimulatedConnectivity(since: [2: Instant(nanoseconds: 1)])
        let fixture = ReplicaFixture(members: Member.voters(3), connectivity: connectivity)
        fixture.follow(1)
        let transfer = LeadershipTransfer(
            handler: fixture.handler, heartbeatMilliseconds: 100, logger: RecordedLog().logger)
        let bench = ProcedureBench(transfer, on: fixture)
        #expect(bench.outcome == nil)
        connectivity.set(2, nil)
        bench.advance(milliseconds: 10)
        #expect(bench.outcome == false)
    }

    @Test("the stop waits no longer than the request timeout")
    func timeout() {
        let (bench, fixture, _) = start(connected: [2: 1])
        bench.advance(milliseconds: fixture.handler.requestTimeoutMilliseconds - 1)
        #expect(bench.outcome == nil)
        bench.advance(milliseconds: 1)
        #expect(bench.outcome == false)
    }
}
