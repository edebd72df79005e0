//  A new leader asks its predecessor for the remaining TTLs of the leases. These tests cover both
//  sides.

import EtcdLease
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// Member 1 of three leads term 5, and has lease 7 of a minute.
@Suite("Lease inheritance", .oneAtATime)
struct LeaseInheritanceTests {
    private static let times = PeerResponse.leaseTimes(
        LeaseTimes(appliedIndex: 1, leases: [.init(lease: 7, milliseconds: 20_000)]))

    private let fixture: ReplicaFixture
    private let now = ManualClock.start.monotonic
    private let log = RecordedLog()
    private var status: ReplicaStatus { fixture.replica.status }
    private var ttl: Int64? { fixture.v3.lessor.timeToLive(7, withKeys: false, now: now)?.ttl }

    init() throws {
        fixture = ReplicaFixture(members: Member.voters(3))
        fixture.follow(1)
        status.publish(term: 5, committed: 0)
        _ = try fixture.v3.lessor.grant(id: 7, ttl: 60, index: 1, to: fixture.v3.backend, now: now)
        fixture.v3.lessor.promote(term: 5, extendMilliseconds: 0, now: now)
    }

    private func begin(after term: Term?) -> ProcedureBench<LeaseInheritance> {
        status.predecessor = term.map { Predecessor(member: 2, term: $0) }
        let procedure = LeaseInheritance(handler: fixture.handler, logger: log.logger)
        let bench = ProcedureBench(procedure, on: fixture)
        bench.run(.termStarted)
        return bench
    }

    @Test("the request for the remaining TTLs is retried, and its response shortens the lease")
    func inherits() {
        let bench = begin(after: 4)
        bench.respond(.failed(.timeout))
        bench.advance(milliseconds: 100)
        #expect(bench.sent.count == 2 && status.predecessor != nil)
        bench.respond(Self.times)
        #expect(ttl == 20 && status.predecessor == nil)
    }

    @Test(
        "a leader asks for the remaining TTLs only after a leadership transfer",
        arguments: [nil, 3] as [Term?])
    func noTransfer(term: Term?) { #expect(begin(after: term).sent.isEmpty) }

    @Test("a lease that is about to expire gets three election timeouts")
    func grace() {
        let times = LeaseTimes(appliedIndex: 1, leases: [.init(lease: 7, milliseconds: 1)])
        begin(after: 4).respond(.leaseTimes(times))
        #expect(ttl == 3)
    }

    @Test("after three failures the lease keeps its full TTL, even if a late response arrives")
    func givesUp() {
        let bench = begin(after: 4)
        for _ in 0..<3 {
            bench.respond(.failed(.timeout))
            bench.advance(milliseconds: 100)
        }
        #expect(bench.sent.count == 3 && status.predecessor == nil)
        bench.respond(Self.times)
        #expect(ttl == 60)
    }

    @Test("a member hands over no TTLs of a term that it is still in")
    func stillLeads() {
        #expect(fixture.handler.leases.handOver(LeaseTimesRequest(term: 5)) == nil)
        #expect(fixture.v3.lessor.isPrimary)
    }

    @Test("after two quick transfers, a member passes on only the TTLs that it has inherited")
    func twoTransfers() {
        let bench = begin(after: 4)
        status.publish(term: 6, committed: 0)
        let request = LeaseTimesRequest(term: 5)
        #expect(fixture.handler.leases.handOver(request) == nil)
        bench.respond(Self.times)
        #expect(fixture.handler.leases.handOver(request)?.leases.map(\.milliseconds) == [20_000])
    }

    @Test("a leader that steps down in order to stop hands over no TTLs", arguments: [4, 5])
    func parting(term: UInt64) {
        status.publish(partingTerm: Term(term))
        status.publish(term: 6, committed: 0)
        let times = fixture.handler.leases.handOver(LeaseTimesRequest(term: 5))
        #expect(times?.leases.map(\.lease) == (term == 5 ? [] : [7]))
    }
}
