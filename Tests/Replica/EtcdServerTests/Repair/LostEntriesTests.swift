//  A member whose log has lost acknowledged entries, and one whose leader has.

import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdServer

@Suite("Lost entries", .oneAtATime)
struct LostEntriesTests {
    @Test("a member without its acknowledged entries does not participate any more, and stops")
    func ends() throws {
        let bench = ConsensusBench()
        let responses = bench.receive(Message(.heartbeat, from: 2, term: 2, commit: 50))
        #expect(responses.sent.isEmpty)
        let vote = Message(.vote, from: 3, term: 9, logTerm: 8, index: 60)
        #expect(bench.receive(vote).sent.isEmpty)
        for _ in 0..<40 { bench.tick() }
        #expect(bench.status.term == 2 && bench.status.raftState == .follower)

        let reason = try #require(bench.status.consensusFailure)
        #expect(reason.contains("it had entry 50") && reason.contains("ends at entry 1."))
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        fixture.replica.status.publish(consensusFailure: reason)
        var outputs: [ApplyOutput] = []
        role.run([], now: ManualClock.start, outputs: &outputs)
        let events = outputs.compactMap { output -> ReplicaEvent? in
            if case .event(let event) = output { event } else { nil }
        }
        #expect(events == [.failed(reason)])
    }

    // etcd lets the leader's next snapshot replace them.
    @Test(
        "a member takes nothing from a leader that lacks its committed entries",
        arguments: [false, true])
    func conflictingLeader(isCompacted: Bool) {
        let bench = ConsensusBench()
        let entries = (2...9).map { Entry(term: 2, index: LogIndex($0)) }
        bench.receive(
            Message(.append, from: 2, term: 2, logTerm: 1, index: 1, entries: entries, commit: 9))
        if isCompacted { bench.tick() }
        let outdated = Message(.append, from: 3, term: 3, logTerm: 2, index: 4)
        #expect(bench.receive(outdated).sent.count == 1 && !bench.status.conflictsWithLeader)
        var snapshot = Message(.snapshot, from: 3, term: 3)
        snapshot.snapshot = Snapshot(
            metadata: SnapshotMetadata(confState: ConfState(voters: [1, 2, 3]), index: 99, term: 3))
        for message in [Message(.append, from: 3, term: 3, logTerm: 3, index: 5), snapshot] {
            #expect(bench.receive(message).sent.isEmpty)
        }
        #expect(bench.status.conflictsWithLeader && bench.status.committed == 9)
        // The next leader of that history has compacted its log.
        snapshot.term = 4
        #expect(bench.receive(snapshot).sent.isEmpty && bench.status.committed == 9)
        // The right directories are back.
        let right = Message(.append, from: 2, term: 5, logTerm: 2, index: 9)
        #expect(bench.receive(right).sent.count == 1 && !bench.status.conflictsWithLeader)
        (snapshot.from, snapshot.term) = (2, 5)
        #expect(bench.receive(snapshot).sent.count == 1 && bench.status.committed == 99)
    }
}
