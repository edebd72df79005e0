//  Requests rejected before they reach the Raft log, and the errors of timeouts.

import EtcdAuth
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

@Suite("Request handler", .oneAtATime)
struct RequestHandlerTests {
    private static let long = Instant(nanoseconds: 1)
    private static let short = Instant(
        nanoseconds: ManualClock.start.monotonic.nanoseconds - 1_000_000_000)

    private static func members(started: [UInt64], silent: [UInt64] = []) -> [Member] {
        started.map { Member(id: MemberID($0), peerURLs: ["http://m\($0):1"], name: "m\($0)") }
            + silent.map { Member(id: MemberID($0), peerURLs: ["http://m\($0):1"]) }
    }

    private func rejection<Value>(_ result: Result<Value, ServerError>) -> ServerError? {
        if case .failure(let error) = result { error } else { nil }
    }

    @Test("a member whose roles stall for longer than a request may take cannot apply writes")
    func stalled() {
        let fixture = ReplicaFixture()
        #expect(fixture.handler.writeFault == nil)
        fixture.replica.status.publish(waitedMilliseconds: 1_000)
        #expect(fixture.handler.writeFault == nil)
        fixture.replica.status.publish(waitedMilliseconds: 60_000)
        #expect(fixture.handler.writeFault?.contains("stalled") == true)
        fixture.replica.status.publish(restoresSnapshot: true)
        #expect(fixture.handler.writeFault?.contains("restoring") == true)
    }

    @Test("a member that has not ticked since a pause does not blame its disk")
    func paused() {
        let fixture = ReplicaFixture()
        fixture.replica.status.publishProgress(at: RequestHandlerTests.long)
        #expect(fixture.handler.writeFault == nil)
    }

    @Test("a backlog stops writes and new watch streams, but no reads")
    func backlogs() {
        let fixture = ReplicaFixture()
        fixture.replica.status.publish(term: 1, committed: 1_000_000)
        #expect(
            rejection(fixture.handler.reads.linearizableBarrier(address: fixture.address())) == nil)
        let put = fixture.handler.kv.put(
            PutRequest(key: Bytes("a")), context: CallContext(), address: fixture.address())
        #expect(rejection(put) == .tooManyRequests)
        fixture.replica.status.publish(watchBacklog: Limits.roleQueueMax)
        #expect(
            rejection(fixture.handler.watches.openStream(address: fixture.address()))
                == .tooManyRequests)
    }

    @Test("oversized and surplus requests are rejected and not registered")
    func bounds() {
        let full = ReplicaFixture()
        full.consensus.capacity = 0
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        #expect(
            rejection(full.handler.v2.propose(put, address: full.address())) == .tooManyRequests)
        #expect(full.replica.registry.count == 0)
        let open = ReplicaFixture()
        let value = Bytes([UInt8](repeating: 0, count: 1_001))
        let large = open.handler.kv.put(
            PutRequest(key: Bytes("a"), value: value), context: CallContext(),
            address: open.address())
        #expect(rejection(large) == .requestTooLarge)
        #expect(open.replica.registry.count == 0)
        // As in etcd, --max-request-bytes applies to the v3 API only.
        let largeV2 = V2Request(method: .put, path: Bytes("/1/a"), value: value)
        #expect(rejection(open.handler.v2.propose(largeV2, address: open.address())) == nil)
        #expect(open.replica.registry.count == 1 && open.consensus.proposals.count == 1)
    }

    @Test("the metrics of pending and failed proposals count no reads")
    func proposalMetrics() throws {
        let fixture = ReplicaFixture()
        let (handler, replica) = (fixture.handler, fixture.replica)
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        let requests = try [
            handler.reads.linearizableBarrier(address: fixture.address()),
            handler.reads.awaitApplied(9, address: fixture.address()),
            handler.v2.propose(put, address: fixture.address()),
        ].map { try $0.get() }
        #expect(replica.registry.count == 3 && replica.registry.proposalCount == 1)
        for id in requests + requests { handler.proposer.unregister(id) }
        #expect(replica.registry.proposalCount == 0)
        #expect(replica.metrics.proposalsFailed.total == 1)
    }

    @Test("a proposal without a reply address is not registered")
    func unheard() throws {
        let fixture = ReplicaFixture()
        let version = V2Request(method: .put, path: Bytes("/0/version"), value: Bytes("3.5.0"))
        let id = try fixture.handler.v2.propose(version, address: nil).get()
        #expect(id.rawValue != 0)
        #expect(fixture.consensus.proposals.map(\.id) == [0])
        #expect(fixture.replica.registry.count == 0)
    }

    @Test("a stopping replica rejects requests")
    func stopping() {
        let fixture = ReplicaFixture()
        fixture.replica.status.publishStopping()
        #expect(
            rejection(fixture.handler.reads.linearizableBarrier(address: fixture.address()))
                == .stopped)
    }

    @Test("request IDs contain member and time, and are unique")
    func ids() throws {
        let first = RequestIDs.first(
            member: 0xABCD_1234, now: WallTime(unixNanoseconds: 5_000_000))
        #expect(first == 0x1234_0000_0000_0500)
        let fixture = ReplicaFixture()
        let put = V2Request(method: .put, path: Bytes("/1/a"))
        let ids = try (0..<300).map { _ in
            try fixture.handler.v2.propose(put, address: fixture.address()).get()
        }
        #expect(Set(ids).count == 300)
    }

    @Test(
        "an addition that would endanger the quorum is rejected",
        arguments: [
            // A cluster of one started member can be extended.
            ([1], [], [:], nil),
            // One of two members has started. With a third one, the started members would be no
            // quorum.
            ([1], [2], [:], ServerError.notEnoughStartedMembers),
            // A quorum of the new cluster must have been reachable for five seconds.
            ([1, 2, 3], [], [2: long, 3: long], nil),
            ([1, 2, 3], [], [2: long, 3: short], .unhealthyCluster),
            ([1, 2, 3], [], [2: long], .unhealthyCluster),
            ([1, 2, 3, 4], [], [2: long, 3: long], nil),
            ([1, 2, 3, 4], [], [2: long, 3: short], .unhealthyCluster),
            ([1, 2, 3, 4, 5], [], [2: long, 3: long, 4: long], nil),
            ([1, 2, 3, 4, 5], [], [2: long, 3: long], .unhealthyCluster),
        ] as [([UInt64], [UInt64], [MemberID: Instant], ServerError?)])
    func additions(
        _ started: [UInt64], _ silent: [UInt64], _ since: [MemberID: Instant],
        _ expected: ServerError?
    ) {
        let fixture = ReplicaFixture(
            members: Self.members(started: started, silent: silent),
            connectivity: SimulatedConnectivity(since: since))
        let new = Member(id: 99, peerURLs: ["http://new:1"])
        #expect(
            rejection(fixture.handler.cluster.addMember(new, address: fixture.address()))
                == expected)
        // To add a learner, the members must be connected, but need not have started.
        let learner = Member(id: 98, peerURLs: ["http://learner:1"], isLearner: true)
        #expect(
            rejection(fixture.handler.cluster.addMember(learner, address: fixture.address()))
                == (expected == .notEnoughStartedMembers ? .unhealthyCluster : expected))
    }

    @Test(
        "a removal that would endanger the quorum is rejected",
        arguments: [
            (3, [1, 2, 3], [], [2: long, 3: long], nil),
            // The member that is down can be removed.
            (3, [1, 2, 3], [], [2: long], nil),
            // An active member cannot be removed while another one is down.
            (2, [1, 2, 3], [], [2: long], ServerError.unhealthyCluster),
            // Two of three members that never started would be the quorum.
            (1, [1], [2, 3], [:], .notEnoughStartedMembers),
        ] as [(UInt64, [UInt64], [UInt64], [MemberID: Instant], ServerError?)])
    func removals(
        _ victim: UInt64, _ started: [UInt64], _ silent: [UInt64],
        _ since: [MemberID: Instant], _ expected: ServerError?
    ) {
        let fixture = ReplicaFixture(
            members: Self.members(started: started, silent: silent),
            connectivity: SimulatedConnectivity(since: since))
        let result = fixture.handler.cluster.removeMember(
            MemberID(victim), address: fixture.address())
        #expect(rejection(result) == expected)
    }

    @Test("a learner is not promoted if the started voters would be no quorum")
    func promotions() {
        func error(started: [UInt64], silent: [UInt64]) -> ServerError? {
            let learner = Member(id: 9, peerURLs: ["http://learner:1"], isLearner: true)
            let fixture = ReplicaFixture(
                members: Self.members(started: started, silent: silent) + [learner])
            fixture.follow(1)
            let result = fixture.handler.cluster.promoteMember(9, address: fixture.address())
            for case .promote(_, _, let error) in fixture.consensus.messages { return error }
            return rejection(result)
        }
        #expect(error(started: [1, 2], silent: [3]) == nil)
        #expect(error(started: [1], silent: [2, 3]) == .notEnoughStartedMembers)
    }

    // The apply role does not check who has proposed a compaction or a lease.
    @Test("with authentication, only an administrator compacts, and only a user has leases")
    func permissions() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let entries: [Entry] = [
            .v3(.authUserAdd(AuthUserAddRequest(name: "root")), at: 1),
            .v3(.authRoleAdd(AuthRoleAddRequest(name: "root")), at: 2),
            .v3(.authUserGrantRole(AuthUserGrantRoleRequest(user: "root", role: "root")), at: 3),
            .v3(.authEnable(AuthEnableRequest()), at: 4),
        ]
        run(&role, at: 0, [.entries(entries)])
        let (handler, address) = (fixture.handler, fixture.address())
        func compact(as user: String) -> ServerError? {
            let context = CallContext(commonName: user)
            return rejection(
                handler.kv.compact(
                    CompactionRequest(revision: 1), context: context, address: address))
        }
        #expect(compact(as: "u") == .auth(.permissionDenied))
        let grant = handler.leases.grant(
            LeaseGrantRequest(ttl: 60, id: 7), context: CallContext(), address: address)
        #expect(rejection(grant) == .auth(.userEmpty))
        let revocation = handler.leases.revoke(
            LeaseRevokeRequest(id: 7), context: CallContext(), address: address)
        #expect(rejection(revocation) == .auth(.userEmpty))
        #expect(fixture.consensus.proposals.isEmpty)
        #expect(compact(as: "root") == nil)
    }

    @Test("one linearizable range at any depth makes a transaction wait", arguments: [true, false])
    func nestedRead(isSerializable: Bool) {
        let range = RangeRequest(key: Bytes("a"), serializable: isSerializable)
        let inner = TxnRequest(success: [RequestOp(request: .range(range))])
        let request = TxnRequest(success: [RequestOp(request: .txn(inner))])
        #expect(RequestChecks.isSerializable(request) == isSerializable)
    }

    @Test("the leader ends a downgrade with a request without a version")
    func downgradeEnds() throws {
        let fixture = ReplicaFixture()
        #expect(rejection(fixture.handler.versions.endDowngrade()) == nil)
        #expect(fixture.replica.registry.count == 0)
        let proposal = try #require(fixture.consensus.proposals.first)
        guard case .normal(let data) = proposal.payload,
            case .internalRequest(let request) = try EntryPayload.decode(data),
            case .downgradeInfoSet(let info) = request.kind
        else {
            Issue.record("another proposal was made: \(proposal.payload)")
            return
        }
        #expect(!info.enabled && info.ver.isEmpty)
    }

    @Test("the error of a timeout names a known reason")
    func timeouts() {
        let fixture = ReplicaFixture()
        let start = ManualClock.start.monotonic
        #expect(fixture.handler.proposer.timeoutError(start: start) == .timeout)
        #expect(fixture.handler.requestTimeoutMilliseconds == 7_000)
        fixture.follow(2)
        #expect(fixture.handler.proposer.timeoutError(start: start) == .timeoutDueToConnectionLost)
        fixture.replica.status.publishStopping()
        #expect(fixture.handler.proposer.timeoutError(start: start) == .stopped)
    }
}
