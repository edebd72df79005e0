//  Lease requests of clients and peers, on leaders that are punctual, stalled, lagging or deposed.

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

/// Member 1 of three leads, and has lease 5 of ten seconds.
@Suite("Lease queries", .oneAtATime)
struct LeaseQueryTests {
    private static let requests: [LeaseQuery.Request] = [
        .renew(5), .timeToLive(5, withKeys: false),
    ]
    private static let client = LeaseQuery.Origin.client(CallContext())
    private static let origins = [client, .peer]

    private let fixture = ReplicaFixture(members: Member.voters(3))
    private let now = ManualClock.start.monotonic
    private var status: ReplicaStatus { fixture.replica.status }

    init() throws {
        fixture.follow(1)
        status.publish(term: 1, committed: 0)
        fixture.v3.lessor.promote(term: 1, extendMilliseconds: 0, now: now)
        _ = try fixture.v3.lessor.grant(id: 5, ttl: 10, index: 0, to: fixture.v3.backend, now: now)
    }

    private func start(_ request: LeaseQuery.Request, from origin: LeaseQuery.Origin = client)
        -> ProcedureBench<LeaseQuery>
    {
        ProcedureBench(LeaseQuery(request, from: origin, handler: fixture.handler), on: fixture)
    }

    private func tickOnTime() { status.publish(leadsUntil: now.advanced(byMilliseconds: 1)) }

    /// Removes the inputs of the consensus role, and counts the barriers among them.
    private func takeBarriers() -> Int {
        fixture.consensus.takeAll().count { if case .readBarrier = $0 { true } else { false } }
    }

    /// Makes the next keep-alive wait for a checkpoint.
    private func checkpoint() {
        tickOnTime()
        fixture.v3.lessor.checkpoint(
            id: 5, remainingTTL: 4, backend: fixture.v3.backend, persists: false)
    }

    // MARK: confirmation

    @Test("a leader that ticks on time responds at once", arguments: requests, origins)
    func punctual(request: LeaseQuery.Request, origin: LeaseQuery.Origin) {
        tickOnTime()
        #expect(start(request, from: origin).ttl == .success(10))
        #expect(fixture.consensus.messages.isEmpty)
    }

    @Test("a single voter needs no confirmation", arguments: requests, origins)
    func alone(request: LeaseQuery.Request, origin: LeaseQuery.Origin) {
        status.publish(leadsUndisputed: true)
        #expect(start(request, from: origin).ttl == .success(10))
    }

    @Test("a stalled leader responds only after a confirmation", arguments: requests, origins)
    func stalled(request: LeaseQuery.Request, origin: LeaseQuery.Origin) {
        status.publish(leadsUntil: now)
        let bench = start(request, from: origin)
        #expect(bench.ttl == nil)
        #expect(takeBarriers() == 1)
        bench.reply(.barrier)
        #expect(bench.ttl == .success(10))
    }

    @Test("a timeout does not confirm the leadership", arguments: requests)
    func unconfirmed(request: LeaseQuery.Request) {
        let (ofClient, ofPeer) = (start(request), start(request, from: .peer))
        ofPeer.advance(milliseconds: 999)
        #expect(ofPeer.ttl == nil)
        ofPeer.advance(milliseconds: 1)
        #expect(ofPeer.ttl == .failure(.notPrimaryLessor))
        ofClient.advance(milliseconds: fixture.handler.requestTimeoutMilliseconds)
        #expect(ofClient.ttl == .failure(.timeout))
        #expect(fixture.replica.registry.count == 0)
    }

    @Test("a failed barrier does not confirm the leadership", arguments: requests)
    func failedBarrier(request: LeaseQuery.Request) {
        let (ofClient, ofPeer) = (start(request), start(request, from: .peer))
        ofPeer.reply(.failed(.leaderChanged))
        #expect(ofPeer.ttl == .failure(.notPrimaryLessor))
        _ = takeBarriers()
        ofClient.reply(.failed(.leaderChanged))
        ofClient.advance(milliseconds: 50)
        #expect(ofClient.ttl == nil)
        #expect(takeBarriers() == 1)
    }

    @Test("a barrier that the replica rejects ends the request", arguments: requests)
    func rejectedBarrier(request: LeaseQuery.Request) {
        fixture.consensus.capacity = 0
        #expect(start(request).ttl == .failure(.tooManyRequests))
        #expect(start(request, from: .peer).ttl == .failure(.notPrimaryLessor))
    }

    @Test(
        "only a confirmed leader knows that a lease does not exist",
        arguments: [.renew(6), .timeToLive(6, withKeys: true)] as [LeaseQuery.Request], origins)
    func unknown(request: LeaseQuery.Request, origin: LeaseQuery.Origin) {
        tickOnTime()
        let bench = start(request, from: origin)
        #expect(bench.ttl == nil)
        bench.reply(.barrier)
        #expect(bench.ttl == .failure(.leaseNotFound))
    }

    @Test("a keep-alive for an expired lease waits for its revocation")
    func expired() {
        status.publish(leadsUndisputed: true)
        let later = now.advanced(byMilliseconds: 10_000)
        #expect(fixture.v3.lessor.takeExpired(now: later, max: 1) == [5])
        let bench = start(.renew(5))
        bench.advance(milliseconds: 500)
        #expect(bench.ttl == nil)
        fixture.v3.lessor.remove(5, from: fixture.v3.backend)
        bench.advance(milliseconds: 50)
        #expect(bench.ttl == .failure(.leaseNotFound))
    }

    @Test(
        "a keep-alive for an expired lease stops waiting if the revocation is slow",
        arguments: origins)
    func revocationStalls(origin: LeaseQuery.Origin) throws {
        let clock = try #require(fixture.replica.clock as? ManualClock)
        status.publish(leadsUntil: Instant(nanoseconds: .max))
        clock.advance(milliseconds: 10_499)
        #expect(start(.renew(5), from: origin).ttl != .failure(.leaseNotFound))
        clock.advance(milliseconds: 1)
        #expect(start(.renew(5), from: origin).ttl == .failure(.leaseNotFound))
    }

    @Test("a TTL request waits for the TTLs of the previous leader, and a keep-alive does not")
    func predecessor() {
        tickOnTime()
        status.predecessor = Predecessor(member: 2, term: 0)
        let bench = start(.timeToLive(5, withKeys: false))
        #expect(bench.ttl == nil && start(.renew(5)).ttl == .success(10))
        status.predecessor = nil
        bench.advance(milliseconds: 50)
        #expect(bench.ttl == .success(10))
    }

    @Test("a TTL request waits at most an election timeout for the previous leader")
    func unreachablePredecessor() throws {
        status.publish(leadsUntil: Instant(nanoseconds: .max))
        status.predecessor = Predecessor(member: 2, term: 0)
        try #require(fixture.replica.clock as? ManualClock).advance(milliseconds: 1_000)
        #expect(start(.timeToLive(5, withKeys: false)).ttl == .success(9))
    }

    // MARK: the applied index

    /// Lets the followers commit entries that this member has not applied for a long time. One of
    /// them revokes the lease.
    private func lag(revoking lease: Int64) {
        var data: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: 1), kind: .leaseRevoke(.init(id: lease)))
            .encode(into: &data)
        status.revocations.add(among: [Entry(term: 1, index: 2, data: Bytes(data))])
        status.publish(term: 1, committed: 3)
        status.publishProgress(at: Instant(nanoseconds: 1))
    }

    @Test("a live lease is renewed although the disk hangs, without an entry", arguments: origins)
    func hangingDisk(origin: LeaseQuery.Origin) throws {
        let clock = try #require(fixture.replica.clock as? ManualClock)
        status.publish(leadsUntil: Instant(nanoseconds: .max))
        lag(revoking: 6)
        for pause in [100, 5_000, 9_999, 6_000] as [UInt64] {
            clock.advance(milliseconds: pause)
            #expect(start(.renew(5), from: origin).ttl == .success(10))
        }
        #expect(fixture.consensus.messages.isEmpty && fixture.apply.messages.isEmpty)
    }

    @Test(
        "a keep-alive does not wait for its barrier once the ticks are on time", arguments: origins)
    func trustReturns(origin: LeaseQuery.Origin) {
        let bench = start(.renew(5), from: origin)
        bench.advance(milliseconds: 500)
        #expect(bench.ttl == nil && takeBarriers() == 1)
        tickOnTime()
        bench.advance(milliseconds: 50)
        #expect(bench.ttl == .success(10))
    }

    @Test(
        "a keep-alive waits for a revocation that followers may have applied", arguments: requests)
    func revoked(request: LeaseQuery.Request) {
        tickOnTime()
        lag(revoking: 5)
        #expect(start(.renew(5), from: .peer).ttl == .failure(.notPrimaryLessor))
        let bench = start(request)
        bench.advance(milliseconds: 500)
        #expect(bench.ttl == nil)
        // The leader hands over because of its disk.
        fixture.follow(2)
        bench.advance(milliseconds: 50)
        #expect(bench.leaders == ["http://2:1"])
    }

    @Test("an expired lease whose revocation is committed may have been granted again")
    func grantedAgain() throws {
        let clock = try #require(fixture.replica.clock as? ManualClock)
        status.publish(leadsUntil: Instant(nanoseconds: .max))
        clock.advance(milliseconds: 11_000)
        lag(revoking: 5)
        let bench = start(.renew(5))
        fixture.v3.lessor.remove(5, from: fixture.v3.backend)
        _ = try fixture.v3.lessor.grant(
            id: 5, ttl: 20, index: 3, to: fixture.v3.backend, now: clock.monotonic())
        status.publish(applied: 3)
        bench.advance(milliseconds: 50)
        #expect(bench.ttl == .success(20))
    }

    @Test("a peer's request for the TTL waits until the committed entries are applied")
    func lagging() {
        tickOnTime()
        lag(revoking: 6)
        let request = LeaseQuery.Request.timeToLive(5, withKeys: false)
        let (patient, late) = (start(request, from: .peer), start(request, from: .peer))
        late.advance(milliseconds: 1_000)
        #expect(late.ttl == .failure(.timeoutWaitingForApply))
        patient.advance(milliseconds: 500)
        #expect(patient.ttl == nil)
        guard case .readConfirmed(3, _)? = fixture.apply.messages.first else {
            Issue.record("the query does not wait for the commit index")
            return
        }
        // Entries that were committed after the request do not delay it.
        status.publish(term: 1, committed: 9)
        status.publish(applied: 3)
        patient.reply(.barrier)
        #expect(patient.ttl == .success(10))
    }

    @Test("a keep-alive that has to wait extends its lease", arguments: origins)
    func extended(origin: LeaseQuery.Origin) throws {
        let clock = try #require(fixture.replica.clock as? ManualClock)
        clock.advance(milliseconds: 900)
        #expect(start(.renew(5), from: origin).ttl == nil)
        let end = now.advanced(byMilliseconds: 10_500)
        #expect(fixture.v3.lessor.takeExpired(now: end, max: 9).isEmpty)
    }

    // MARK: checkpoints

    @Test("a keep-alive after a checkpoint waits until it is recorded", arguments: origins)
    func recorded(origin: LeaseQuery.Origin) throws {
        checkpoint()
        let bench = start(.renew(5), from: origin)
        #expect(bench.ttl == nil)
        guard case .propose(let proposal)? = fixture.consensus.messages.first,
            case .leaseCheckpoint(let request)? = fixture.takeProposals().first
        else {
            Issue.record("no checkpoint was proposed")
            return
        }
        #expect(proposal.forwarding == .leaderOnly(1))
        #expect(request.checkpoints == [LeaseCheckpoint(id: 5, remainingTTL: 0)])
        fixture.v3.lessor.checkpoint(
            id: 5, remainingTTL: 0, backend: fixture.v3.backend, persists: false)
        bench.reply(.v3(.success(.leaseCheckpoint)))
        #expect(bench.ttl == .success(10))
    }

    @Test("a keep-alive fails if its checkpoint is not applied in time", arguments: origins)
    func unrecorded(origin: LeaseQuery.Origin) {
        checkpoint()
        let bench = start(.renew(5), from: origin)
        bench.advance(milliseconds: fixture.handler.requestTimeoutMilliseconds)
        #expect(bench.ttl == .failure(.timeout))
        #expect(fixture.replica.registry.count == 0)
    }

    // MARK: forwarding

    private static let renewed = PeerResponse.lease(LeaseTimeToLiveResponse(id: 5, ttl: 9))

    @Test("a deposed leader forwards the request to the new one")
    func deposed() {
        checkpoint()
        let bench = start(.renew(5))
        fixture.follow(2)
        bench.reply(.failed(.notLeader))
        #expect(bench.ttl == nil)
        bench.advance(milliseconds: 50)
        #expect(bench.leaders == ["http://2:1"])
        bench.respond(Self.renewed)
        #expect(bench.ttl == .success(9))
    }

    @Test("a peer's request is not forwarded again", arguments: requests)
    func follower(request: LeaseQuery.Request) {
        fixture.follow(2)
        #expect(start(request, from: .peer).ttl == .failure(.notPrimaryLessor))
    }

    @Test("a request does not wait for a leader that has been replaced")
    func replaced() {
        fixture.follow(2)
        let bench = start(.renew(5))
        bench.advance(milliseconds: 1_000)
        fixture.follow(3)
        bench.advance(milliseconds: 100)
        // The failure of the first attempt does not start a third.
        bench.run(.response(.failed(.timeout), number: bench.sent[0].number))
        bench.advance(milliseconds: 1_000)
        #expect(bench.leaders == ["http://2:1", "http://3:1"])
        bench.run(.response(Self.renewed, number: bench.sent[0].number))
        #expect(bench.ttl == .success(9))
    }

    @Test("a request on a dead connection is retried soon, with a longer timeout")
    func deadConnection() {
        fixture.follow(2)
        let bench = start(.renew(5))
        bench.respond(.failed(.timeout))
        bench.advance(milliseconds: 50)
        let timeouts = bench.sent.map {
            if case .lease(_, _, let time) = $0.query { time } else { 0 as UInt64 }
        }
        #expect(timeouts == [500, fixture.handler.requestTimeoutMilliseconds])
    }

    @Test(
        "a client moves after a third of its TTL if the leader is unreachable, not if it is busy",
        arguments: [.other("connection refused"), .timeoutWaitingForApply] as [ServerError])
    func unreachable(error: ServerError) {
        fixture.follow(2)
        let bench = start(.renew(5))
        var milliseconds = 0
        while bench.ttl == nil {
            bench.respond(.failed(error))
            bench.advance(milliseconds: 50)
            milliseconds += 50
        }
        let isBusy = error == .timeoutWaitingForApply
        #expect(bench.ttl == .failure(isBusy ? .timeout : .timeoutDueToConnectionLost))
        #expect(milliseconds == (isBusy ? 7_000 : 3_350))
    }

    @Test("without a leader the request ends with that reason")
    func noLeader() {
        fixture.follow(.none)
        let bench = start(.renew(5))
        bench.advance(milliseconds: fixture.handler.requestTimeoutMilliseconds)
        #expect(bench.ttl == .failure(.noLeader))
    }
}

extension ProcedureBench<LeaseQuery> {
    fileprivate var ttl: Result<Int64, ServerError>? { outcome?.map(\.ttl) }

    /// The URLs to which the request was forwarded.
    fileprivate var leaders: [String] {
        sent.flatMap { if case .lease(_, let leader, _) = $0.query { leader } else { [String]() } }
    }
}
