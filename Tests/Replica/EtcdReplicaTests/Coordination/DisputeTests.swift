//  Disputed requests are those that releases of etcd apply differently. These tests cover how they
//  are proposed and applied, and the comparison that follows.

import EtcdAuth
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdRequests
@testable import EtcdStateMachine

private typealias Kind = InternalRaftRequest.Kind

/// A follower beside two etcd members. The user `u` may use the keys from `a` to `c`, and write
/// `w`. Lease 7 has the key `z`.
private struct MixedMember {
    let fixture: ReplicaFixture

    init(beside release: String, alarms: [AlarmType] = []) {
        let connectivity = SimulatedConnectivity()
        for id: MemberID in [2, 3] {
            connectivity.set(release: release, of: id)
            connectivity.set(id, ManualClock.start.monotonic)
        }
        fixture = ReplicaFixture(members: Member.voters(3), connectivity: connectivity)
        fixture.follow(2)
        for name in ["root", "u"] {
            apply(.authUserAdd(AuthUserAddRequest(name: name)))
            apply(.authRoleAdd(AuthRoleAddRequest(name: name)))
            apply(.authUserGrantRole(AuthUserGrantRoleRequest(user: name, role: name)))
        }
        apply(grant(.readwrite, "a", "c"))
        apply(grant(.write, "w", ""))
        apply(.leaseGrant(LeaseGrantRequest(ttl: 60, id: 7)))
        apply(.put(PutRequest(key: Bytes("z"), lease: 7)))
        apply(.authEnable(AuthEnableRequest()))
        for alarm in alarms { apply(.alarm(AlarmRequest(action: .activate, alarm: alarm))) }
    }

    var noted: [DisputedRule] { fixture.handler.v3.disputes.latest.map(\.rule) }
    var revision: Int64 { fixture.handler.v3.reader.currentRevision }

    /// - Parameter ahead: is added to the current auth revision.
    func sender(_ user: String, ahead: Int = 0) -> AuthInfo {
        AuthInfo(username: user, revision: UInt64(Int(fixture.v3.auth.revision) + ahead))
    }

    func apply(_ kind: Kind, by user: String = "root", ahead: Int = 0) {
        let index = fixture.v3.appliedIndex.next
        _ = V3Applier(
            v3State: fixture.v3, members: fixture.handler.members, term: 2,
            now: ManualClock.start.monotonic, index: index, sender: sender(user, ahead: ahead),
            maxResponseBytes: 0, isInternal: false
        ).apply(kind)
        fixture.v3.noteApplied(index, 2)
    }
}

private func grant(_ type: Permission.Kind, _ key: String, _ end: String) -> Kind {
    let permission = Permission(permType: type, key: Bytes(key), rangeEnd: Bytes(end))
    return .authRoleGrantPermission(AuthRoleGrantPermissionRequest(name: "u", perm: permission))
}

private func txn(_ operations: RequestOp.Request...) -> Kind {
    .txn(TxnRequest(success: operations.map { RequestOp(request: $0) }))
}

extension RequestOp.Request {
    fileprivate static let write = put(PutRequest(key: Bytes("a")))
    fileprivate static let foreignRead = range(RangeRequest(key: Bytes("z")))

    fileprivate static func delete(_ key: String, _ end: String = "") -> Self {
        .deleteRange(DeleteRangeRequest(key: Bytes(key), rangeEnd: Bytes(end)))
    }

    fileprivate var nested: Self { .txn(TxnRequest(success: [RequestOp(request: self)])) }
}

private struct Example: Sendable, CustomTestStringConvertible {
    /// `nil` if all releases agree.
    let rule: DisputedRule?
    let kind: Kind
    var user = "u"
    var ahead = 0
    var alarms: [AlarmType] = []

    var testDescription: String { rule?.rawValue ?? "undisputed" }
}

private let lease = Kind.leaseGrant(LeaseGrantRequest(ttl: 60, id: 8))
private let revocation = Kind.leaseRevoke(LeaseRevokeRequest(id: 7))
private let newRole = Kind.authRoleAdd(AuthRoleAddRequest(name: "r"))
private let keepingPut = RequestOp.Request.put(PutRequest(key: Bytes("z"), ignoreValue: true))
private let examples = [
    Example(rule: nil, kind: txn(.write.nested)),
    Example(rule: nil, kind: txn(.delete("z"), .foreignRead.nested)),
    Example(rule: nil, kind: txn(.write), ahead: -1),
    Example(rule: nil, kind: grant(.read, "x", "x")),
    Example(rule: nil, kind: revocation, user: "root"),
    Example(rule: nil, kind: lease, alarms: [.nospace]),
    Example(rule: nil, kind: txn(keepingPut, .delete("a", "\0")), user: "root"),
    Example(rule: .transactionPermission, kind: txn(.write, .foreignRead.nested)),
    Example(rule: .transactionPermission, kind: txn(.write.nested), user: "root", ahead: -1),
    Example(rule: .transactionPermission, kind: txn(.put(PutRequest(key: Bytes("a"), lease: 7)))),
    Example(
        rule: .transactionPermission, kind: txn(.put(PutRequest(key: Bytes("w"), prevKV: true)))),
    Example(rule: .transactionRange, kind: txn(.write, .foreignRead)),
    Example(rule: .emptyRange, kind: txn(.write, .delete("b", "a"))),
    Example(rule: .putOfDeletedKey, kind: txn(.delete("a", "\0").nested, keepingPut), user: "root"),
    Example(rule: .nestedPutWithoutSpace, kind: txn(.write.nested.nested), alarms: [.nospace]),
    Example(rule: .staleRevocation, kind: revocation, user: "root", ahead: -1),
    Example(rule: .deniedWriteDuringAlarm, kind: txn(.delete("z")), alarms: [.nospace]),
    Example(rule: .deniedAuthChangeDuringAlarm, kind: newRole, alarms: [.corrupt]),
    Example(rule: .writeAfterBothAlarms, kind: txn(.delete("a")), alarms: [.corrupt, .nospace]),
    Example(
        rule: .writeAfterBothAlarms, kind: .put(PutRequest(key: Bytes("a"))),
        alarms: [.corrupt, .nospace]),
    Example(
        rule: .writeAfterBothAlarms, kind: .deleteRange(DeleteRangeRequest(key: Bytes("a"))),
        alarms: [.corrupt, .nospace]),
    Example(rule: .leaseAfterBothAlarms, kind: lease, alarms: [.corrupt, .nospace]),
    Example(rule: .unknownAlarm, kind: .alarm(AlarmRequest(action: .activate))),
    Example(rule: .longLease, kind: .leaseGrant(LeaseGrantRequest(ttl: .max, id: 8))),
    Example(rule: .emptyPermission, kind: grant(.read, "", "\0"), user: "root"),
    Example(rule: .invalidName, kind: .authRoleAdd(AuthRoleAddRequest()), user: "root"),
    Example(
        rule: .invalidPassword,
        kind: .authUserChangePassword(
            AuthUserChangePasswordRequest(name: "u", hashedPassword: "?")),
        user: "root"),
]

@Suite("Disputed entries", .oneAtATime)
private struct DisputeTests {
    @Test(
        "a disputed request is not proposed, and is noted if etcd proposes it", arguments: examples)
    func request(example: Example) {
        let member = MixedMember(beside: "3.4.23", alarms: example.alarms)
        let rejection = member.fixture.handler.proposer.disputes.rejection(
            of: example.kind, from: member.sender(example.user, ahead: example.ahead))
        #expect((rejection == nil) == (example.rule == nil))
        member.apply(example.kind, by: example.user, ahead: example.ahead)
        #expect(member.noted == [example.rule].compactMap(\.self))
    }

    @Test(
        "a valid request is rejected only beside a release without the fix",
        arguments: [
            "3.3.27": true, "3.4.26": true, "3.4.27": false, "3.5.9": true, "3.5.10": false,
            "3.6.0": false, "unknown": false,
        ])
    func releases(release: String, isRejected: Bool) {
        let member = MixedMember(beside: release)
        let rejection = member.fixture.handler.proposer.disputes.rejection(
            of: revocation, from: member.sender("root", ahead: -1))
        #expect(rejection == (isRejected ? .auth(.revisionOld) : nil))
    }

    @Test(
        "etcd checks permissions during an alarm from 3.5.36 on",
        arguments: [
            DisputedRule.deniedWriteDuringAlarm, .deniedAuthChangeDuringAlarm,
        ])
    func alarms(rule: DisputedRule) {
        let concerned = ["3.4.45", "3.5.35", "3.5.36", "3.6.18"].compactMap { SemanticVersion($0) }
        #expect(concerned.map(rule.concerns) == [true, true, false, false])
    }

    @Test("apply notes a write transaction whose read fails")
    func failedRead() {
        let member = MixedMember(beside: "3.6.14")
        member.apply(txn(.write, .range(RangeRequest(key: Bytes("b"), revision: 99))))
        #expect(member.noted == [.transactionRange])
    }

    @Test("an old auth revision is noted until its proposer uses the current one")
    func authRevisions() {
        let member = MixedMember(beside: "3.3.11")
        func noted(after peer: UInt64, ahead: Int) -> [DisputedRule] {
            let header = RequestHeader(
                id: peer << 48, authRevision: member.sender("u", ahead: ahead).revision)
            member.fixture.v3.noteAuthRevision(of: header, at: 99)
            return member.noted
        }
        #expect(noted(after: 2, ahead: -1) == [.earlierAuthRevision])
        #expect(noted(after: 3, ahead: 0) == [.earlierAuthRevision])
        #expect(noted(after: 2, ahead: 0).isEmpty)
        #expect(noted(after: 2, ahead: 1) == [.laterAuthRevision])
    }

    @Test(
        "a change of roles cannot make a proposed nested write disputed",
        arguments: [RequestOp.Request.write, .delete("a")])
    func guarded(write: RequestOp.Request) {
        let member = MixedMember(beside: "3.4.23")
        member.apply(txn(.write))
        let request = TxnRequest(success: [RequestOp(request: write.nested)])
        let proposed = Kind.txn(member.fixture.handler.proposer.disputes.guarded(request))
        member.apply(proposed, by: "u", ahead: -1)
        #expect(member.noted.isEmpty && member.revision == 3)
        member.apply(proposed, by: "u")
        #expect(member.revision == 4)
    }

    @Test("equal hashes during writes do not end the comparisons")
    func repeatedPut() {
        let member = MixedMember(beside: "3.4.23")
        let handler = member.fixture.handler
        var check = KeyComparison(
            periodMilliseconds: 3_600_000, handler: handler, logger: RecordedLog().logger)
        member.apply(txn(.write, .foreignRead), by: "u")
        for _ in 0..<2 { member.apply(txn(.write)) }
        let hash = HashKVResponse(header: ResponseHeader(revision: 3), hash: 7, compactRevision: -1)
        var round = ScriptedHashes(own: [hash], others: [2: hash, 3: hash])
        for _ in 0..<2 { round.run(&check) }
        #expect(round.requested == [2, 3] && handler.status.standing.differingMembers().isEmpty)
        round.barriers = [.barrier, .barrier]
        for id: MemberID in [2, 3] {
            round.revisions[id] = PeerRevisions(applied: 99, keys: 5, auth: nil)
        }
        for _ in 0..<5 { round.run(&check) }
        #expect(handler.status.standing.differingMembers() == [1])
    }

    @Test("NOSPACE stops nested puts at apply from 3.7 on", arguments: ["3.6.0": 3, "3.7.0": 2])
    func nestedPut(version: String, revision: Int) {
        let member = MixedMember(beside: version, alarms: [.nospace])
        member.fixture.handler.members.update { $0.version = version }
        member.apply(txn(.write.nested))
        #expect(member.revision == revision)
    }

    /// Lets a member that has just compared apply `kind`, and returns the next results.
    ///
    /// - Parameter ahead: how far the revisions of both peers are ahead; `nil` if they report none.
    private func compare(
        after kind: Kind, by user: String, ahead: (keys: Int64, auth: UInt64)?,
        beside release: String = "3.4.23"
    ) -> String {
        let member = MixedMember(beside: release)
        let handler = member.fixture.handler
        var check = KeyComparison(
            periodMilliseconds: 3_600_000, handler: handler, logger: RecordedLog().logger)
        let hash = HashKVResponse(header: ResponseHeader(revision: 2), hash: 7, compactRevision: -1)
        var first = ScriptedHashes(own: [hash], others: [2: hash, 3: hash])
        for _ in 0..<3 { first.run(&check) }
        member.apply(kind, by: user)
        // etcd has no hash of a revision that it has not reached.
        var second = ScriptedHashes(own: [hash], others: ahead?.keys == -1 ? [:] : first.others)
        for id: MemberID in [2, 3] {
            second.revisions[id] = ahead.map {
                PeerRevisions(
                    applied: 99, keys: 2 + $0.keys, auth: handler.v3.auth.revision + $0.auth)
            }
        }
        second.run(&check)
        if second.requested.isEmpty { return "not compared" }
        #expect(handler.v3.disputes.unverified.withLock { $0.isEmpty })
        // The retry follows after five seconds.
        second.barriers = [.barrier, .barrier]
        for _ in 0..<5 { second.run(&check) }
        let unverified = handler.v3.disputes.unverified.withLock { $0.map(\.peer) }
        return "differing \(handler.status.standing.differingMembers()), unverified \(unverified)"
    }

    @Test("a disputed entry starts a comparison, which reports peers that it cannot verify")
    func comparison() {
        let (equal, differs) = ("differing [], unverified []", "differing [1], unverified []")
        let unknown = "differing [], unverified [2, 3]"
        let empty = grant(.read, "x", "x")
        #expect(compare(after: empty, by: "root", ahead: (0, 0)) == equal)
        #expect(compare(after: empty, by: "root", ahead: (0, 1)) == differs)
        #expect(compare(after: empty, by: "root", ahead: nil) == unknown)
        #expect(compare(after: empty, by: "root", ahead: nil, beside: "3.5.8") == "not compared")
        let denied = txn(.write, .foreignRead)
        #expect(compare(after: denied, by: "u", ahead: (0, 0)) == equal)
        #expect(compare(after: denied, by: "u", ahead: (1, 0)) == differs)
        #expect(compare(after: denied, by: "u", ahead: (-1, 0)) == differs)
        #expect(compare(after: denied, by: "u", ahead: nil) == unknown)
    }
}
