//  The compactions and lease checkpoints that the leader's apply role proposes by itself.

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Proposals of the apply role", .oneAtATime)
struct V3ProposalsTests {
    /// Applies the entries, and returns the requests that the role proposes 310 seconds later.
    private func proposals(
        after entries: [Entry], leader: MemberID = 1, version: String = "3.5.0",
        compaction: AutoCompactor.Mode = .off
    ) -> [InternalRaftRequest.Kind] {
        let fixture = ReplicaFixture(settings: V3State.Settings(checkpointsLeases: true))
        fixture.replica.members.update { $0.version = version }
        fixture.replica.status.publish(term: 1, committed: 0)
        fixture.follow(leader)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        role.compaction = CompactionSchedule(
            of: fixture.v3, mode: compaction, clock: fixture.replica.clock,
            logger: RecordedLog().logger)
        run(&role, at: 0, [.entries(entries)])
        let outputs = run(&role, at: 310_000)
        for case .consensus(let input) in outputs { _ = fixture.consensus.post(input) }
        return fixture.takeProposals()
    }

    @Test("only the leader proposes an automatic compaction", arguments: [true, false])
    func compaction(isLeader: Bool) {
        let puts: [Entry] = [.put(bytes: 1, at: 1), .put(bytes: 1, at: 2), .put(bytes: 1, at: 3)]
        let kinds = proposals(after: puts, leader: isLeader ? 1 : 2, compaction: .revision(1))
        var revisions: [Int64] = []
        for case .compaction(let request) in kinds { revisions.append(request.revision) }
        let expected: [Int64] = isLeader ? [3] : []
        #expect(revisions == expected)
    }

    @Test(
        "the leader proposes lease checkpoints, except where etcd 3.3 would exit",
        arguments: ["3.3.0": false, "3.4.0": true])
    func checkpoints(version: String, isProposed: Bool) {
        let grant = Entry.v3(.leaseGrant(LeaseGrantRequest(ttl: 1_000, id: 7)), at: 1)
        var leases: [Int64] = []
        for case .leaseCheckpoint(let request) in proposals(after: [grant], version: version) {
            leases += request.checkpoints.map(\.id)
        }
        let expected: [Int64] = isProposed ? [7] : []
        #expect(leases == expected)
    }
}
