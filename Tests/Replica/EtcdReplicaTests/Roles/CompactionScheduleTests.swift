//  The steps of a compaction between the other tasks of the apply role.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Compaction schedule", .oneAtATime)
struct CompactionScheduleTests {
    private func entry(_ index: LogIndex, _ kind: InternalRaftRequest.Kind) -> Entry {
        var bytes: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: index.rawValue), kind: kind).encode(
            into: &bytes)
        return Entry(term: 1, index: index, data: Bytes(bytes))
    }

    /// Three versions of a key, of which the compaction deletes the first.
    private func compaction(from index: LogIndex) -> ApplyInput {
        .entries(
            (0..<3).map { .put(bytes: 10, at: index + $0) } + [
                entry(index + 3, .compaction(CompactionRequest(revision: 3)))
            ])
    }

    /// Runs the background work of the role, and returns its results.
    private func results(_ outputs: [ApplyOutput]) -> [ApplyInput] {
        outputs.compactMap { if case .background(let work) = $0 { work() } else { nil } }
    }

    /// A snapshot at `index` with an empty database.
    private func snapshot(_ index: LogIndex, on disk: SimulatedDisk) throws -> Snapshot {
        let state = ConfState(voters: [1])
        let database = try Backend.open(
            path: DatabaseRecords.receivedPath(index, in: "/data/member/snap"), in: disk,
            buckets: V3State.buckets,
            settings: Backend.Settings())
        DatabaseRecords.setApplied(index, 1, state, in: database)
        try database.commit()
        database.close()
        return Snapshot(
            metadata: SnapshotMetadata(confState: state, index: index, term: 1),
            data: ClusterRecords.saved(Cluster()))
    }

    @Test("the duration of a compaction does not include one that a received snapshot ended")
    func interrupted() throws {
        let fixture = ReplicaFixture(snapshotDirectory: "/data/member/snap")
        let clock = try #require(fixture.replica.clock as? ManualClock)
        let total = fixture.v3.views.metrics.compactionTotal
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        var inputs = results(run(&role, at: 0, [compaction(from: 1)]))
        run(&role, at: 1, inputs)
        #expect(fixture.v3.store.hasCompaction && !fixture.v3.store.isCompactingIndex)
        run(&role, at: 2, [.restore(try snapshot(9, on: fixture.disk))])
        #expect(!fixture.v3.store.hasCompaction && total.count == 0)
        clock.advance(milliseconds: 3_600_000)
        inputs = results(run(&role, at: 100, [compaction(from: 10)]))
        for time: UInt64 in [101, 200] { run(&role, at: time, time == 101 ? inputs : []) }
        #expect(total.count == 1 && total.snapshot.sum == 0)
    }

    @Test("no step deletes records before the commit of the previous one has begun")
    func commitPerStep() throws {
        let fixture = ReplicaFixture(settings: V3State.Settings(compactionBatch: 1))
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let compacted = CompactionRequest(revision: 10)
        var outputs = run(
            &role, at: 0,
            [
                .entries(
                    (1...9).map { .put(bytes: 10, at: LogIndex($0)) } + [
                        entry(10, .compaction(compacted))
                    ])
            ])
        // The disk does not complete the first commit for a second.
        var inputs = results(outputs)
        for time: UInt64 in 1..<1_000 {
            outputs += run(&role, at: time, inputs)
            inputs = []
        }
        #expect(fixture.v3.store.takeCompactedRecords() <= 2)
        for time: UInt64 in 1_000..<1_100 {
            let synced = outputs.compactMap { output -> ApplyInput? in
                if case .syncDatabase(let sync) = output { .databaseSynced(sync) } else { nil }
            }
            outputs = run(&role, at: time, synced)
        }
        #expect(!fixture.v3.store.hasCompaction)
        #expect(fixture.v3.backend.statistics.commits >= 7)
    }
}
