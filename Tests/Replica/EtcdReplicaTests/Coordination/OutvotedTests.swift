//  When a comparison makes a member stop serving keys, and when it serves again.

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

extension ReplicaFixture {
    fileprivate var refused: [Duty] { replica.status.refusedServices }
}

@Suite("Outvoted members", .oneAtATime)
struct OutvotedTests {
    private static func hash(_ keys: UInt32, v2: UInt32 = 1, isOfCopy: Bool = false)
        -> HashKVResponse
    {
        var hash = HashKVResponse()
        hash.header = ResponseHeader(revision: 1)
        hash.hash = keys
        hash.compactRevision = -1
        hash.parts[DataPart.v2Keys.field] = v2
        hash.isOfCopy = isOfCopy
        return hash
    }

    private let same = Self.hash(7)
    private let other = Self.hash(8)

    /// Runs a round on member 1 for each set of responses of its peers.
    private func compare(_ rounds: [MemberID: HashKVResponse]..., voters: UInt64 = 3)
        -> ReplicaFixture
    {
        let fixture = ReplicaFixture(members: Member.voters(voters))
        fixture.follow(2)
        var check = KeyComparison(
            periodMilliseconds: 1_000, handler: fixture.handler, logger: RecordedLog().logger)
        _ = check.run(.wake, now: ManualClock.start.monotonic)
        for others in rounds {
            var round = ScriptedHashes(own: [same], others: others)
            while round.requested.isEmpty { round.run(&check) }
        }
        return fixture
    }

    @Test("only a majority of original databases outvotes a member")
    func evidence() {
        #expect(compare([2: other, 3: other]).refused == [.serveKeys, .serveLeases])
        #expect(compare([2: Self.hash(7, v2: 2), 3: Self.hash(7, v2: 2)]).refused == [.serveV2])
        let doubts: [[MemberID: HashKVResponse]] = [
            [:], [2: other], [2: other, 3: Self.hash(9)],
            [2: other, 3: Self.hash(8, isOfCopy: true)],
            [2: Self.hash(7, v2: 2), 3: Self.hash(7, v2: 2, isOfCopy: true)],
        ]
        for responses in doubts {
            #expect(compare(responses).replica.status.standing.outvoted.isEmpty)
        }
        #expect(compare([2: other, 3: other], voters: 5).refused.isEmpty)
    }

    @Test("a member stays outvoted until a majority agrees with it")
    func end() {
        let lost: [MemberID: HashKVResponse] = [2: other, 3: other]
        for unclear in [[:], [2: other]] as [[MemberID: HashKVResponse]] {
            #expect(compare(lost, unclear).refused.contains(.serveKeys))
        }
        #expect(compare(lost, [2: same]).refused.isEmpty)
        #expect(compare(lost, [2: Self.hash(7, v2: 2)]).refused.isEmpty)
        #expect(
            compare(lost, [2: same, 3: other]).replica.status.standing.outvoted == [.keys: [3]])
    }

    @Test("a grant that depends on the order of permissions follows a revocation")
    func narrowingGrant() throws {
        var member = V2Member()
        func grant(_ kind: Permission.Kind, _ key: String, _ end: String)
            -> InternalRaftRequest.Kind
        {
            let permission = Permission(permType: kind, key: Bytes(key), rangeEnd: Bytes(end))
            return .authRoleGrantPermission(
                AuthRoleGrantPermissionRequest(name: "r", perm: permission))
        }
        func proposals(_ kind: InternalRaftRequest.Kind) throws -> [InternalRaftRequest.Kind] {
            let fixture = member.fixture
            _ = try fixture.handler.auth.propose(
                kind, context: CallContext(), address: fixture.address()
            ).get()
            return fixture.takeProposals()
        }
        member.fixture.follow(1)
        member.apply(.authRoleAdd(AuthRoleAddRequest(name: "r")))
        for key in ["a", "b", "c"] { member.apply(grant(.read, key, "z"), grant(.write, key, "")) }
        #expect(try proposals(grant(.read, "a", "")).count == 1)
        member.apply(grant(.write, "d", ""))
        for harmless in [grant(.readwrite, "a", ""), grant(.write, "a", ""), grant(.read, "d", "")]
        {
            #expect(try proposals(harmless).count == 1)
        }
        for kind in try proposals(grant(.read, "a", "")) { member.apply(kind) }
        let ofKey = try member.fixture.v3.auth.permissions(of: "r").filter {
            $0.key == Bytes("a") && $0.rangeEnd.isEmpty
        }
        #expect(ofKey.map(\.permType) == [.read])
    }

    @Test("the backups of an outvoted member are suspect, also while it is down")
    func backups() {
        let found: [MemberID: HashKVResponse] = [2: same, 3: other]
        #expect(compare(found, [2: same]).replica.backupSuspects == [3])
        #expect(compare(found, [2: same, 3: same]).replica.backupSuspects.isEmpty)
        #expect(compare([2: other]).replica.backupSuspects.isEmpty)
    }
}
