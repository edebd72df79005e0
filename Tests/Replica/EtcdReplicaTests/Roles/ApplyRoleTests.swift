//  Inputs and outputs of the apply role.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdV2Store
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdLease
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Apply role", .oneAtATime)
struct ApplyRoleTests {
    private func run(
        _ role: inout ApplyRole, _ inputs: [ApplyInput], afterMilliseconds: UInt64 = 0
    ) -> [ApplyOutput] {
        var outputs: [ApplyOutput] = []
        role.run(
            inputs, now: ManualClock.start.advanced(byMilliseconds: afterMilliseconds),
            outputs: &outputs)
        for case .reply(let replyPort, let replies, _) in outputs { replyPort.deliver(replies) }
        return outputs
    }

    private func events(_ outputs: [ApplyOutput]) -> [ReplicaEvent] {
        outputs.compactMap { if case .event(let event) = $0 { event } else { nil } }
    }

    /// The results of snapshots for followers that the role reports to consensus.
    private func transfers(_ outputs: [ApplyOutput]) -> [String] {
        outputs.compactMap { output -> String? in
            switch output {
            case .consensus(.snapshotReady(let snapshot, let peer)):
                "\(peer) ready at \(snapshot.metadata.index)"
            case .consensus(.snapshotSent(let peer, let succeeded)):
                "\(peer) \(succeeded ? "sent" : "failed")"
            default: nil
            }
        }
    }

    @Test("only the member that proposed a write sends the response")
    func responses() throws {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        let id = try fixture.handler.v2.propose(put, address: fixture.address(42)).get()
        var own = put
        own.id = id.rawValue
        var foreign = put
        foreign.id = id.rawValue ^ 1 << 50
        _ = run(&role, [.entries([.v2(foreign, at: 1), .v2(own, at: 2)])])
        #expect(fixture.replyPort.replies.map(\.token) == [42])
        guard case .v2(.success(let event), _, _)? = fixture.replyPort.replies.first?.reply else {
            Issue.record("no response")
            return
        }
        #expect(event.node.value == Bytes("v") && event.previous != nil)
        #expect(fixture.replica.status.applied == 2)
    }

    @Test("v3 entries are applied while a reader holds the lock of the v2 store")
    func separateLocks() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        fixture.replica.v2State.change { _ in _ = run(&role, [.entries([.put(bytes: 1, at: 1)])]) }
        #expect(fixture.replica.status.applied == 1)
    }

    @Test("a confirmed read waits for its index")
    func reads() throws {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let id = try fixture.handler.reads.linearizableBarrier(address: fixture.address(7)).get()
        _ = run(&role, [.readConfirmed(index: 1, ids: [id.rawValue])])
        #expect(fixture.replyPort.replies.isEmpty)
        _ = run(&role, [.entries([Entry(term: 1, index: 1)])])
        #expect(fixture.replyPort.replies.map(\.token) == [7])
    }

    @Test("a replayed announcement of an earlier startup does not make the member ready")
    func announcements() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let old = V2Request(
            id: 5, method: .put, path: Bytes("/0/members/1/attributes"),
            value: Bytes("{\"name\":\"old\",\"clientURLs\":[\"http://old:1\"]}"))
        let add = ConfChange(
            id: 0, kind: .addNode, node: 2,
            context: Bytes("{\"id\":2,\"peerURLs\":[\"http://b:1\"]}"))
        let change = Entry(term: 1, index: 1, kind: .confChange, data: Bytes(add.encoded))
        let outputs = run(&role, [.entries([change, .v2(old, at: 2)])])
        #expect(!events(outputs).contains(.published))
        #expect(fixture.replica.members.local?.name == "old")
        #expect(fixture.replica.members.list.map(\.id) == [1, 2])
    }

    @Test("an invalid entry stops the member, and no later one is applied")
    func unreadable() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let bad = Entry(term: 1, index: 1, data: Bytes([0xFF, 0xFF]))
        let outputs = run(&role, [.entries([bad])])
        guard case .failed(let reason)? = events(outputs).last else {
            Issue.record("no failure")
            return
        }
        #expect(reason.contains("log entry 1"))
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        _ = run(&role, [.entries([.v2(put, at: 2)])])
        let found = fixture.handler.v2.get(Bytes("/1/a"), recursive: false, sorted: false)
        #expect(throws: (any Error).self) { try found.get() }
    }

    @Test("an unreadable change of the membership or of attributes stops the member")
    func unreadableMembership() {
        let garbage = Bytes([0xFF, 0xFF])
        let attributes = V2Request(
            method: .put, path: Bytes("/0/members/1/attributes"), value: Bytes("{"))
        let entries: [Entry] = [
            Entry(term: 1, index: 1, kind: .confChange, data: garbage),
            Entry(term: 1, index: 1, kind: .confChangeV2, data: garbage),
            .v2(attributes, at: 1),
        ]
        for entry in entries {
            var member = V2Member()
            let reported = events(member.apply([entry]))
            let hasFailed = reported.contains { if case .failed = $0 { true } else { false } }
            #expect(hasFailed && member.fixture.replica.status.applied == 0)
            #expect(member.fixture.replica.members.list.map(\.name) == ["a"])
        }
    }

    @Test(
        "a lease checkpoint is in the database from cluster version 3.6 on",
        arguments: ["3.5.0", "3.6.0"])
    func leaseCheckpoint(version: String) throws {
        var member = V2Member()
        // Lease 8 does not exist.
        let checkpoints = [
            LeaseCheckpoint(id: 8, remainingTTL: 5), LeaseCheckpoint(id: 7, remainingTTL: 100),
        ]
        member.apply(
            .clusterVersionSet(version), .leaseGrant(LeaseGrantRequest(ttl: 600, id: 7)),
            .leaseCheckpoint(LeaseCheckpointRequest(checkpoints: checkpoints)))
        let v3 = member.fixture.v3
        func remaining() -> [Int64] {
            v3.lessor.state.withLock { $0.leases.values.map(\.startingTTL) }
        }
        #expect(remaining() == [100])
        try v3.lessor.recover(from: v3.backend, index: 3)
        let restored: Int64 = version == "3.5.0" ? 600 : 100
        #expect(remaining() == [restored])
    }

    @Test("a failed entry does not count as applied, and its database is no longer changed")
    func databaseAfterFailure() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let commits = fixture.v3.backend.statistics.commits
        let bad = Entry(term: 1, index: 2, data: Bytes([0xFF, 0xFF]))
        var outputs = run(&role, [.entries([.put(bytes: 10, at: 1), bad])])
        #expect(fixture.v3.appliedIndex == 1)
        #expect(fixture.replica.status.applied == 1)
        outputs += run(&role, [.snapshotWanted(2)] + requesting(fixture))
        outputs += run(&role, [.stop], afterMilliseconds: 10_000)
        #expect(transfers(outputs).isEmpty)
        #expect(fixture.replyPort.replies.map(\.token) == [1, 2])
        #expect(fixture.replyPort.replies.allSatisfy(isStopped))
        #expect(fixture.v3.backend.statistics.commits == commits)
    }

    @Test("a stopped member does not change its database")
    func databaseAfterStop() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let commits = fixture.v3.backend.statistics.commits
        let outputs = run(
            &role,
            [.entries([.put(bytes: 10, at: 1)]), .stop, .snapshotWanted(2)] + requesting(fixture))
        #expect(transfers(outputs).isEmpty)
        #expect(fixture.replyPort.replies.map(\.token) == [1, 2])
        #expect(fixture.replyPort.replies.allSatisfy(isStopped))
        #expect(fixture.v3.backend.statistics.commits == commits + 1)
    }

    @Test("a compaction waits for a defragmentation, which must keep all writes in memory")
    func compactionDuringDefragmentation() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        var milliseconds: UInt64 = 0
        func work(_ jobs: [ApplyOutput]) {
            var outputs = jobs
            for _ in 0..<20 {
                var inputs: [ApplyInput] = []
                for case .background(let job) in outputs { inputs.append(job()) }
                for case .syncDatabase(let sync) in outputs {
                    sync.run()
                    inputs.append(.databaseSynced(sync))
                }
                milliseconds += 100
                outputs = run(&role, inputs, afterMilliseconds: milliseconds)
            }
        }
        let copying = run(&role, [.defragment(fixture.address(1))])
        let compaction = Entry.v3(.compaction(CompactionRequest(revision: 3)), at: 3)
        work(run(&role, [.entries([.put(bytes: 1, at: 1), .put(bytes: 1, at: 2), compaction])]))
        #expect(fixture.v3.store.hasCompaction)
        work(copying)
        #expect(!fixture.v3.store.hasCompaction)
        #expect(fixture.v3.backend.statistics.defragmentations == 1)
    }

    /// Requests of clients that need the database.
    private func requesting(_ fixture: ReplicaFixture) -> [ApplyInput] {
        [.openDatabase(fixture.address(1)), .defragment(fixture.address(2))]
    }

    private func isStopped(_ reply: AddressedReply) -> Bool {
        if case .failed(.stopped) = reply.reply { true } else { false }
    }

    @Test("a request for the database waits for the end of a membership change")
    func databaseDuringChange() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let change = Bytes(ConfChange(id: 0, kind: .removeNode, node: 77).encoded)
        let entry = Entry(term: 1, index: 1, kind: .confChange, data: change)
        _ = run(&role, [.entries([entry]), .openDatabase(fixture.address(1))])
        #expect(fixture.replyPort.replies.isEmpty)
        _ = run(&role, [.confState(ConfState(voters: [1]))])
        #expect(fixture.replyPort.replies.map(\.token) == [1])
        #expect(DatabaseRecords.appliedIndex(in: fixture.v3.backend) == 1)
    }

    @Test("a follower's snapshot waits for the end of a membership change, and is made once")
    func snapshotDuringChange() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let change = Bytes(ConfChange(id: 0, kind: .removeNode, node: 77).encoded)
        let entry = Entry(term: 1, index: 1, kind: .confChange, data: change)
        let during = run(&role, [.entries([entry]), .snapshotWanted(2), .snapshotWanted(2)])
        #expect(transfers(during).isEmpty)
        let after = run(&role, [.confState(ConfState(voters: [1]))])
        #expect(transfers(after) == ["2 ready at 1"])
    }

    @Test("a follower gets no snapshot while the database is ahead of the replay")
    func snapshotDuringReplay() {
        let fixture = ReplicaFixture()
        fixture.v3.noteApplied(5, 1)
        fixture.replica.status.publish(term: 1, committed: 5)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        var outputs = run(&role, [.snapshotWanted(2)])
        outputs += run(&role, [], afterMilliseconds: 600)
        #expect(transfers(outputs) == ["2 failed"])
    }

    @Test("a rejected membership change is reported to consensus without a member")
    func rejectedChange() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let remove = ConfChange(id: 0, kind: .removeNode, node: 77)
        let outputs = run(
            &role,
            [.entries([Entry(term: 1, index: 1, kind: .confChange, data: Bytes(remove.encoded))])])
        let applied = outputs.compactMap { output -> ConfChangeV2? in
            if case .consensus(.confChangeApplied(let change, _)) = output { change } else { nil }
        }
        #expect(applied == [ConfChangeV2(ConfChange(id: 0, kind: .removeNode, node: .none))])
    }

    @Test("a full disk delays a follower's snapshot, which can be requested again")
    func fullDisk() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        // The first entry is committed at once, with the schema version.
        _ = run(&role, [.entries([Entry(term: 1, index: 1)])])
        _ = run(&role, [.entries([.put(bytes: 200_000, at: 2)])])
        fixture.disk.capacity = 0
        var outputs = run(&role, [.snapshotWanted(2)])
        outputs += run(&role, [], afterMilliseconds: 400)
        #expect(transfers(outputs).isEmpty && events(outputs).isEmpty)
        outputs = run(&role, [], afterMilliseconds: 600)
        outputs += run(&role, [], afterMilliseconds: 1_200)
        #expect(transfers(outputs) == ["2 failed"])
        fixture.disk.capacity = .max
        outputs = run(&role, [.snapshotWanted(2)], afterMilliseconds: 2_000)
        #expect(transfers(outputs) == ["2 ready at 2"])
    }

    @Test("only the leader of the current term receives the result of its snapshot request")
    func askedAnew() {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        _ = run(&role, [.entries([.put(bytes: 200_000, at: 1)])])
        fixture.disk.capacity = 0
        _ = run(&role, [.snapshotWanted(2)])
        fixture.disk.capacity = .max
        // The role makes no earlier attempt.
        var outputs = run(&role, [.snapshotWanted(2)], afterMilliseconds: 500)
        outputs += run(&role, [], afterMilliseconds: 1_200)
        #expect(transfers(outputs) == ["2 ready at 1"])
    }

    @Test("a stop completes all waiting requests")
    func stops() throws {
        let fixture = ReplicaFixture()
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        _ = try fixture.handler.reads.linearizableBarrier(address: fixture.address(1)).get()
        _ = try fixture.handler.reads.linearizableBarrier(address: fixture.address(2)).get()
        _ = run(&role, [.stop])
        #expect(fixture.replyPort.replies.map(\.token) == [1, 2])
    }
}

@Suite("Metrics", .oneAtATime)
struct MetricsTests {
    @Test("a histogram has cumulative counts and etcd's text")
    func histogram() {
        let histogram = Histogram(first: 0.001, count: 3)
        for value in [0.0005, 0.001, 0.003, 9] { histogram.observe(value) }
        var text = MetricsText()
        text.histogram("h", "Help.", [("a=\"b\"", histogram)])
        #expect(
            Bytes(text.bytes).text == """
                # HELP h Help.
                # TYPE h histogram
                h_bucket{a="b",le="0.001"} 2
                h_bucket{a="b",le="0.002"} 2
                h_bucket{a="b",le="0.004"} 3
                h_bucket{a="b",le="+Inf"} 4
                h_sum{a="b"} 9.0045
                h_count{a="b"} 4

                """)
    }
}

@Suite(.oneAtATime) struct SnapshotScheduleTests {
    @Test("few large entries cause a snapshot, unless the v2 keys to save are larger still")
    func largeEntries() {
        let members = ReplicaFixture(disk: SimulatedDisk()).replica.members
        var schedule = SnapshotSchedule(interval: 100_000, last: 0, members: members)
        schedule.applied(bytes: Limits.snapshotLogBytes)
        #expect(!schedule.isDue(at: 100, v2Bytes: 0))
        schedule.applied(bytes: 1)
        #expect(schedule.isDue(at: 101, v2Bytes: 0))
        #expect(!schedule.isDue(at: 101, v2Bytes: 2 * Limits.snapshotLogBytes))
        schedule.saved(101, containsV2Keys: false)
        #expect(!schedule.isDue(at: 102, v2Bytes: 0))
    }
}
