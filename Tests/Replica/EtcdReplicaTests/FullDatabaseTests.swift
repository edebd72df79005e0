//  The disk of the database is full while the WAL has room. Writes are rejected, so that
//  uncommitted changes do not fill the memory.

import EtcdBackend
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Full database disk", .oneAtATime)
struct FullDatabaseTests {
    private let disk = SimulatedDisk()

    /// A put that extends the file.
    private func put(at index: LogIndex) -> ApplyInput {
        let request = PutRequest(
            key: Bytes("k\(index.rawValue)"), value: Bytes([UInt8](repeating: 7, count: 100_000)))
        var data: [UInt8] = []
        InternalRaftRequest(header: RequestHeader(id: index.rawValue), kind: .put(request))
            .encode(into: &data)
        return .entries([Entry(term: 1, index: index, data: Bytes(data))])
    }

    private func isRejected(_ fixture: ReplicaFixture) -> Bool {
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        guard case .failure(let error) = fixture.handler.v2.propose(put, address: fixture.address())
        else { return false }
        return error == .noSpace
    }

    private func savesSnapshot(_ outputs: [ApplyOutput]) -> Bool {
        outputs.contains { if case .log(.saveSnapshot) = $0 { true } else { false } }
    }

    @Test("writes are rejected after a failed commit until one succeeds")
    func rejection() {
        let fixture = ReplicaFixture(disk: disk)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        // The first entry is committed at once, with the schema version.
        run(&role, at: 0, [.entries([Entry(term: 1, index: 1)])])
        disk.capacity = 0
        run(&role, at: 0, [put(at: 2)])
        #expect(!isRejected(fixture))
        run(&role, at: 100)
        #expect(isRejected(fixture))
        #expect(fixture.v3.backend.statistics.failedCommits == 1)
        disk.capacity = .max
        run(&role, at: 599)
        #expect(isRejected(fixture))
        run(&role, at: 600)
        #expect(!isRejected(fixture))
        #expect(fixture.v3.backend.pendingOperations == 0)
    }

    @Test("a member stops before writes through its peers fill its memory")
    func backlog() {
        let fixture = ReplicaFixture(
            disk: disk, settings: V3State.Settings(backlogBytesMax: 250_000))
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        disk.capacity = 0
        run(&role, at: 0, [put(at: 1), put(at: 2)])
        let within = run(&role, at: 100)
        #expect(!fails(within))
        // The check does not wait for the next commit.
        let beyond = run(&role, at: 200, [put(at: 3)])
        #expect(fails(beyond))
    }

    private func fails(_ outputs: [ApplyOutput]) -> Bool {
        outputs.contains { if case .event(.failed) = $0 { true } else { false } }
    }

    @Test("the WAL and the database report a full disk independently")
    func independence() {
        let fixture = ReplicaFixture(disk: disk)
        let status = fixture.replica.status
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        run(&role, at: 0, [.entries([Entry(term: 1, index: 1)])])
        disk.capacity = 0
        run(&role, at: 0, [put(at: 2)])
        run(&role, at: 100)
        status.publish(storageFull: true)
        status.publish(storageFull: false)
        #expect(isRejected(fixture))
        status.publish(storageFull: true)
        disk.capacity = .max
        run(&role, at: 600)
        #expect(isRejected(fixture))
        status.publish(storageFull: false)
        #expect(!isRejected(fixture))
    }

    @Test("a periodic snapshot waits for the pause after a failed commit")
    func snapshots() {
        let fixture = ReplicaFixture(disk: disk, snapshotCount: 2)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        disk.capacity = 0
        for index: LogIndex in [1, 2, 3, 4, 5, 6] {
            let outputs = run(&role, at: 0, [put(at: index)])
            #expect(!savesSnapshot(outputs))
        }
        #expect(fixture.v3.backend.statistics.failedCommits == 1)
        #expect(isRejected(fixture))
        run(&role, at: 500, [put(at: 7)])
        #expect(fixture.v3.backend.statistics.failedCommits == 2)
        disk.capacity = .max
        let during = run(&role, at: 999, [put(at: 8)])
        #expect(!savesSnapshot(during))
        let after = run(&role, at: 1_000, [put(at: 9)])
        #expect(savesSnapshot(after))
        #expect(!isRejected(fixture))
    }

    @Test("a snapshot for a follower waits for the pause after a failed commit")
    func followers() {
        let fixture = ReplicaFixture(disk: disk)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        disk.capacity = 0
        run(&role, at: 0, [put(at: 1), .snapshotWanted(2)])
        for time: UInt64 in [1, 2, 499] { run(&role, at: time, [.snapshotWanted(2)]) }
        #expect(fixture.v3.backend.statistics.failedCommits == 1)
        disk.capacity = .max
        run(&role, at: 500, [.snapshotWanted(2)])
        let isPinned = fixture.database(at: fixture.replica.status.applied, for: 2) != nil
        #expect(isPinned)
        #expect(!isRejected(fixture))
    }

    @Test("a snapshot for a client waits after a failed commit, and its error names the reason")
    func clients() {
        let fixture = ReplicaFixture(disk: disk)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        disk.capacity = 0
        run(&role, at: 0, [put(at: 1)])
        for time: UInt64 in [0, 1, 499] {
            let outputs = run(&role, at: time, [.openDatabase(fixture.address())])
            #expect(snapshots(outputs) == ["refused"])
            #expect(!fails(outputs))
        }
        #expect(fixture.v3.backend.statistics.failedCommits == 1)
        disk.capacity = .max
        let after = run(&role, at: 500, [.openDatabase(fixture.address())])
        #expect(snapshots(after) == ["opened"])
        #expect(fixture.v3.backend.pendingOperations == 0)
    }

    /// The results of requests for the database.
    private func snapshots(_ outputs: [ApplyOutput]) -> [String] {
        outputs.flatMap { output -> [String] in
            guard case .reply(_, let replies, _) = output else { return [] }
            return replies.map { reply in
                switch reply.reply {
                case .database: "opened"
                case .failed: "refused"
                default: "something else"
                }
            }
        }
    }
}
