//  The buffers of a replica stay within their shares of 128 MiB.

import EtcdBackupPolicy
import EtcdProto
import EtcdWAL
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdMVCC
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("The shares of a replica", .oneAtATime)
struct ReplicaSharesTests {
    private let memory = MemoryShares(memoryBytes: 128 << 20, features: .all)
    private let disk = SimulatedDisk()

    private func put(_ index: Int, key: Bytes, value: Bytes = .empty) -> Entry {
        var data: [UInt8] = []
        InternalRaftRequest(
            header: RequestHeader(id: UInt64(index)), kind: .put(PutRequest(key: key, value: value))
        ).encode(into: &data)
        return Entry(term: 1, index: LogIndex(UInt64(index)), data: Bytes(data))
    }

    private func apply(_ entries: [Entry], _ role: inout ApplyRole) {
        var outputs: [ApplyOutput] = []
        role.run([.entries(entries)], now: ManualClock.start, outputs: &outputs)
    }

    /// Returns a key of 100 kB.
    private func key(_ number: Int) -> Bytes {
        Bytes(Array("\(number)".utf8) + [UInt8](repeating: 7, count: 100_000))
    }

    @Test("the entries for the archive give way to stored data, and the oldest are dropped")
    func archive() {
        let buffer = ArchiveBuffer()
        let fixture = ReplicaFixture(settings: V3State.Settings(memory: memory), archive: buffer)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        for index in 1...200 { apply([put(index, key: key(index))], &role) }
        let share = memory.archiveBufferBytes(beside: fixture.v3.views.memory.usedBytes)
        apply([put(201, key: key(201))], &role)
        #expect(share < 16 << 20 && (share - 200_000...share).contains(buffer.extent.bytes))
        #expect(buffer.extent.start > 0 && buffer.extent.waitingSince != nil)
    }

    @Test("the key index is saved in steps that fit")
    func indexSteps() throws {
        var settings = V3State.Settings(memory: memory)
        settings.indexChangesMin = 1
        let fixture = ReplicaFixture(settings: settings)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        let tail = [UInt8](repeating: 7, count: 1_000)
        apply((1...2_000).map { put($0, key: Bytes(Array("\($0)".utf8) + tail)) }, &role)
        let save = IndexSave(
            fixture.v3.store.reader, id: 1, changes: 0,
            in: IndexFiles(directory: "/data/index", in: fixture.disk))
        guard case .partial(let next) = save.next() else {
            Issue.record("2 MB must need several steps")
            return
        }
        #expect(next.bytes < memory.maintenanceBytes / 2)
    }

    @Test("a backlog is written to the WAL in groups that fit")
    func walGroups() throws {
        let replica = try RunningMember(on: SimulatedDisk(), memory: memory).replica
        let opened = try Bootstrap.create(
            RunningMember.directory, in: disk, localID: 1, clusterID: 7, initialMembers: [],
            segmentBytes: 4_096)
        var role = replica.makeWALRole(wal: opened.wal, snapshotter: opened.snapshotter)
        // A group is written whole or not at all, so a full disk shows where the first one ends.
        disk.capacity = disk.usedBytes + memory.walWriteBytes * 3 / 2
        let backlog = (1...30).map { number -> WALInput in
            .append(
                WALRequest(
                    number: UInt64(number), entries: [put(number, key: key(number))],
                    hardState: nil, mustSync: true))
        }
        var outputs: [WALOutput] = []
        role.run(backlog, now: ManualClock.start, outputs: &outputs)
        let written = outputs.compactMap { if case .persisted(let last) = $0 { last } else { nil } }
        #expect(written == [UInt64(memory.walWriteBytes / 100_000)])
    }
}
