//  The transfer of leadership before a stop.

import EtcdMembership
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdRequests
@testable import EtcdServer

@Suite("Leadership transfer before a stop", .oneAtATime)
struct LeadershipTransferTests {
    /// Three voters and the learner 4.
    ///
    /// - Parameter connected: since when each member is reachable.
    private func start(leader: MemberID = 1, connected: [MemberID: UInt64])
        -> (ProcedureBench<LeadershipTransfer>, ReplicaFixture, targets: [MemberID])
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
        let targets = fixture.consensus.takeAll().compactMap { input in
            if case .transferLeadership(let target) = input { target } else { nil }
        }
        return (bench, fixture, targets)
    }

    @Test("the voter with the oldest connection takes over, and followers get time to learn it")
    func transfers() {
        let (bench, fixture, targets) = start(connected: [2: 30, 3: 20, 4: 10])
        #expect(targets == [3])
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
        for (bench, _, targets) in [start(leader: 2, connected: [2: 1]), start(connected: [4: 1])] {
            #expect(bench.outcome == false && targets.isEmpty)
        }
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
