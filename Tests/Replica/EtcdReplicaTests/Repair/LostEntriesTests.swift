//  A follower or a leader whose WAL has lost acknowledged entries.

import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica

@Suite("Lost entries", .oneAtATime)
struct LostEntriesTests {
    // etcd panics at the first heartbeat.
    @Test("a member that lost entries does not vote, and receives them from the next leader")
    func abstains() {
        let bench = ConsensusBench()
        #expect(bench.receive(Message(.heartbeat, from: 2, term: 2, commit: 50)).sent.isEmpty)
        #expect(
            bench.status.hasLostEntries && !bench.status.may(.vote)
                && bench.status.corruption == nil)
        for _ in 0..<40 { bench.tick() }
        #expect(bench.status.leader == .none && !bench.status.hasLostEntries)
        let vote = Message(.vote, from: 3, term: 9, logTerm: 8, index: 60)
        for message in [vote, Message(.timeoutNow, from: 2, term: 2)] {
            #expect(bench.receive(message).sent.isEmpty)
        }
        #expect(bench.status.term == 2 && bench.status.raftState == .follower)

        let entries = (2...50).map { Entry(term: 2, index: LogIndex($0)) }
        bench.receive(
            Message(.append, from: 3, term: 3, logTerm: 1, index: 1, entries: entries, commit: 50))
        for _ in 0..<40 { bench.tick() }
        #expect(bench.status.committed == 50 && bench.receive(vote).sent.isEmpty)
        bench.status.updateStanding { $0.abstains = false }
        #expect(bench.receive(vote).sent.map(\.reject) == [false])
    }

    @Test("a heartbeat commits no entry of an older copy that the leader has replaced since")
    func replacedEntries() {
        let bench = ConsensusBench()
        let entries = (2...9).map { Entry(term: 2, index: LogIndex($0)) }
        bench.receive(
            Message(.append, from: 2, term: 2, logTerm: 1, index: 1, entries: entries, commit: 4))
        bench.status.updateStanding { $0.abstains = true }
        bench.receive(Message(.heartbeat, from: 3, term: 3, commit: 7))
        #expect(bench.status.committed == 4)
        bench.receive(Message(.append, from: 3, term: 3, logTerm: 3, index: 7, commit: 20))
        bench.receive(Message(.heartbeat, from: 3, term: 3, commit: 7))
        #expect(bench.status.hasLostEntries)
    }

    // etcd lets the leader's next snapshot replace them.
    @Test(
        "a member accepts nothing from a leader that lacks its committed entries",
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
        // The next leader of that lineage has compacted its Raft log.
        snapshot.term = 4
        #expect(bench.receive(snapshot).sent.isEmpty && bench.status.committed == 9)
        // The peers have their real data directories again.
        let right = Message(.append, from: 2, term: 5, logTerm: 2, index: 9)
        #expect(bench.receive(right).sent.count == 1 && !bench.status.conflictsWithLeader)
        snapshot.from = 2
        snapshot.term = 5
        #expect(bench.receive(snapshot).sent.count == 1 && bench.status.committed == 99)
    }
}
