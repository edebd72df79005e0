//  The WAL role on a simulated disk: when writes are durable, and how the WAL closes.

import EtcdBackend
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdStateMachine

/// A role with an empty WAL.
private final class WALBench {
    private static let directory = DataDirectory(root: "/data", walDirectory: "")
    /// Longer entries need another segment.
    private static let segmentBytes = 4_096

    /// The time since the role's start.
    var milliseconds: UInt64 = 0
    let disk = SimulatedDisk()
    let replica = ReplicaFixture().replica
    private(set) var role: WALRole

    /// - Parameter isKilledBeforeSync: whether the process ends when all inputs are written.
    init(isKilledBeforeSync: Bool = false) throws {
        let opened = try Bootstrap.create(
            WALBench.directory, in: disk, localID: 1, clusterID: 7, initialMembers: [],
            segmentBytes: WALBench.segmentBytes)
        role = replica.makeWALRole(
            wal: opened.wal, snapshotter: opened.snapshotter
        ) { [disk] _ in if isKilledBeforeSync { disk.endProcess() } }
    }

    func run(_ inputs: [WALInput]) -> [String] {
        var outputs: [WALOutput] = []
        role.run(
            inputs, now: ManualClock.start.advanced(byMilliseconds: milliseconds),
            outputs: &outputs)
        return outputs.map { output -> String in
            switch output {
            case .persisted(let number): "persisted \(number)"
            case .snapshotSaved(let metadata): "saved \(metadata.index)"
            case .storageFull(let reason): reason == nil ? "room" : "full"
            case .failed: "failed"
            }
        }
    }

    /// The numbers of the segments.
    func segments() throws -> [UInt64] {
        try disk.list(WALBench.directory.wal).filter { $0.hasSuffix(".wal") }
            .compactMap { UInt64($0.prefix(16), radix: 16) }
    }

    /// Limits the free space of the disk.
    func fill(leaving bytes: Int) { disk.capacity = disk.usedBytes + bytes }

    /// Opens the WAL after a power failure.
    func reopened() throws -> OpenedWAL {
        disk.losePower()
        return try open()
    }

    /// Creates the database that a snapshot at `index` needs.
    func commitDatabase(at index: LogIndex) throws {
        let state = emptyV3State(on: disk)
        state.noteApplied(index, 1)
        try state.commit()
        state.backend.close()
    }

    func open() throws -> OpenedWAL {
        try Bootstrap.open(
            WALBench.directory, in: disk, segmentBytes: WALBench.segmentBytes)
    }
}

@Suite("WAL role", .oneAtATime)
struct WALRoleTests {
    /// An entry without a commit index.
    private func append(_ number: UInt64, bytes count: Int, commit: LogIndex = 0) -> WALInput {
        let entry = Entry(
            term: 1, index: LogIndex(number), data: Bytes([UInt8](repeating: 7, count: count)))
        return .append(
            WALRequest(
                number: number, entries: [entry],
                hardState: HardState(term: 1, vote: 1, commit: commit), mustSync: true))
    }

    @Test("no write or fsync between two appends delays the second one")
    func leavesTheDiskIdle() throws {
        let bench = try WALBench()
        #expect(bench.run([append(1, bytes: 5_000)]) == ["persisted 1"])
        bench.disk.intercept = { operation in
            #expect(operation.kind != .write && operation.kind != .sync)
            return nil
        }
        for _ in 0..<3 {
            bench.milliseconds += 1_000
            #expect(bench.run([]).isEmpty)
        }
    }

    // MARK: snapshots

    @Test("a snapshot can be used although its commit index is not written yet")
    func commitBeforeSnapshot() throws {
        let bench = try WALBench()
        let snapshot = Snapshot(metadata: SnapshotMetadata(index: 1, term: 1), data: Bytes("{}"))
        #expect(
            bench.run([append(1, bytes: 10), .saveSnapshot(snapshot)]) == [
                "persisted 1", "saved 1",
            ])
        try bench.commitDatabase(at: 1)
        let opened = try bench.reopened()
        #expect(opened.snapshot == snapshot)
        #expect(opened.hardState == HardState(term: 1, vote: 1, commit: 1))
    }

    // MARK: batches

    @Test("one number reports that a whole batch is durable")
    func lastNumber() throws {
        let bench = try WALBench()
        #expect(bench.run((1...3).map { append($0, bytes: 10) }) == ["persisted 3"])
        let snapshot = Snapshot(metadata: SnapshotMetadata(index: 3, term: 1), data: Bytes("{}"))
        let outputs = bench.run([
            append(4, bytes: 10), .saveSnapshot(snapshot), append(5, bytes: 10, commit: 3),
        ])
        #expect(outputs == ["persisted 4", "saved 3", "persisted 5"])
        try bench.commitDatabase(at: 3)
        #expect(try bench.reopened().entries.map(\.index) == [4, 5])
    }

    @Test("the part of the backlog that fits is written")
    func partOfBacklog() throws {
        let bench = try WALBench()
        let bytes = Limits.walGroupBytesMax * 2 / 3
        bench.fill(leaving: bytes * 3 / 2)
        let backlog = (1...2).map { append($0, bytes: bytes) }
        #expect(bench.run(backlog) == ["persisted 1", "full"])
        #expect(bench.run([append(3, bytes: 10)]).isEmpty)
        bench.disk.capacity = .max
        bench.milliseconds += 500
        #expect(bench.run([]) == ["persisted 3", "room"])
    }

    @Test("replies can be sent as soon as the commit index is written, before the fsync")
    func writtenBeforeSync() throws {
        let bench = try WALBench(isKilledBeforeSync: true)
        let outputs = bench.run([
            append(1, bytes: 10),
            .append(
                WALRequest(
                    number: 0, entries: [], hardState: HardState(term: 1, vote: 1, commit: 1),
                    mustSync: false)),
        ])
        #expect(outputs == ["failed"])
        #expect(try bench.open().hardState.commit == 1)
    }

    // MARK: full disks

    /// Fills segments before the current one, and saves a snapshot that makes all but the last
    /// obsolete.
    private func fillSegments(_ bench: WALBench, count: UInt64) {
        for number in 1...count {
            #expect(bench.run([append(number, bytes: 5_000)]) == ["persisted \(number)"])
        }
        let last = SnapshotMetadata(index: LogIndex(count), term: 1)
        let outputs = bench.run([.saveSnapshot(Snapshot(metadata: last, data: Bytes("{}")))])
        #expect(outputs == ["saved \(count)"])
    }

    @Test("old segments are purged in time and one by one, also under constant load")
    func purgesUnderLoad() throws {
        let bench = try WALBench()
        fillSegments(bench, count: 8)
        #expect(try bench.segments() == Array(0...8))
        bench.milliseconds += Limits.purgeMilliseconds
        for (number, oldest) in zip(UInt64(9)..., [1, 2, 3, 4, 4] as [UInt64]) {
            #expect(bench.run([append(number, bytes: 10, commit: 8)]) == ["persisted \(number)"])
            #expect(try bench.segments() == Array(oldest...8))
        }
    }

    @Test("old segments are purged before a write is delayed by a full disk")
    func purgesForRoom() throws {
        let bench = try WALBench()
        fillSegments(bench, count: 8)
        bench.fill(leaving: 0)
        #expect(bench.run([append(9, bytes: 9_000, commit: 8)]) == ["persisted 9"])
        #expect(try bench.segments().first == 4)
    }

    @Test("the segments that a follower needs stay, until it no longer needs them")
    func keepsForFollower() throws {
        let bench = try WALBench()
        let retention = bench.replica.status.retention
        fillSegments(bench, count: 8)
        // Entry 3 is in segment 2. A follower whose entry is gone harms no other follower.
        bench.milliseconds += Limits.purgeMilliseconds
        _ = bench.run([])
        for (needed, oldest, kept) in [(3, 2, 2), (4, 3, 1), (nil, 4, 0)]
            as [(LogIndex?, UInt64, Int)]
        {
            retention.neededIndexes = needed.map { [8, $0, 0] } ?? []
            bench.milliseconds += 1_000
            for _ in 0..<4 { _ = bench.run([]) }
            #expect(try bench.segments() == Array(oldest...8))
            #expect(retention.keptBytes == kept * 4_096)
        }
        #expect(retention.shortages.total == 0)
    }

    @Test("a follower's segments leave room for the WAL and a database", arguments: [true, false])
    func keepsRoom(sharesDisk: Bool) throws {
        let bench = try WALBench()
        let retention = bench.replica.status.retention
        fillSegments(bench, count: 8)
        retention.neededIndexes = [1]
        retention.sharesDisk = sharesDisk
        let reserve = 2 * 4_096 + (sharesDisk ? bench.replica.v3.backend.sizeBytes : 0)
        _ = bench.run([])
        bench.milliseconds += Limits.purgeMilliseconds
        for (free, oldest) in [(reserve, 0), (reserve - 1, 1)] as [(Int, UInt64)] {
            bench.fill(leaving: free)
            bench.milliseconds += 1_000
            _ = bench.run([])
            #expect(try bench.segments().first == oldest && retention.shortages.total == oldest)
        }
    }

    @Test("a follower's segments are purged before a write is delayed by a full disk")
    func purgesFollowersForRoom() throws {
        let bench = try WALBench()
        fillSegments(bench, count: 8)
        bench.replica.status.retention.neededIndexes = [1]
        bench.fill(leaving: 0)
        #expect(bench.run([append(9, bytes: 9_000, commit: 8)]) == ["persisted 9"])
        #expect(try bench.segments().first == 4)
    }

    @Test("the space of an old segment is used for the next one")
    func usesPurgedSpace() throws {
        let bench = try WALBench()
        fillSegments(bench, count: 5)
        bench.fill(leaving: 0)
        // The first entry fits into the current segment.
        for number in UInt64(6)...7 {
            let outputs = bench.run([append(number, bytes: 3_000, commit: 5)])
            #expect(outputs == ["persisted \(number)"])
        }
        #expect(try bench.segments() == Array(1...6))
        bench.disk.capacity = .max
        try bench.commitDatabase(at: 5)
        #expect(try bench.reopened().entries.map(\.index) == [6, 7])
    }

    @Test("the prepared segment takes a write that the full disk has rejected")
    func usesPreparedSegment() throws {
        let bench = try WALBench()
        #expect(bench.run([]).isEmpty)
        bench.fill(leaving: 0)
        for number in UInt64(1)...2 {
            #expect(bench.run([append(number, bytes: 3_000)]) == ["persisted \(number)"])
        }
        #expect(try bench.segments() == [0, 1])
        #expect(try bench.reopened().entries.map(\.index) == [1, 2])
    }

    // MARK: closing

    @Test("a WAL on a full disk closes without unacknowledged entries")
    func closesOnFullDisk() throws {
        let bench = try WALBench()
        bench.disk.capacity = 0
        #expect(bench.run([append(1, bytes: 10)]) == ["persisted 1"])
        #expect(bench.run([append(2, bytes: 9_000)]) == ["full"])
        #expect(bench.run([append(3, bytes: 10)]).isEmpty)
        #expect(bench.run([.close]).isEmpty && bench.role.wakeAt == nil)
        #expect(try bench.reopened().entries.map(\.index) == [1])
    }

    @Test("closing does not wait for room on a full disk")
    func fullWhileClosing() throws {
        let bench = try WALBench()
        bench.disk.capacity = 0
        #expect(bench.run([append(1, bytes: 9_000), .close]).isEmpty && bench.role.wakeAt == nil)
        #expect(try bench.reopened().entries.isEmpty)
    }

    @Test("delayed entries are written before the WAL closes, if there is room by then")
    func closesWithRoom() throws {
        let bench = try WALBench()
        bench.disk.capacity = 0
        #expect(bench.run([append(1, bytes: 9_000)]) == ["full"])
        bench.disk.capacity = .max
        #expect(bench.run([.close]) == ["persisted 1", "room"])
        #expect(try bench.reopened().entries.map(\.index) == [1])
    }

    // MARK: the next segment

    @Test("the next segment is allocated between large writes, so that no cut waits for that")
    func allocatesBetweenWrites() throws {
        let bench = try WALBench()
        let now = ManualClock.start.monotonic
        #expect(bench.run([append(1, bytes: 1 << 20)]) == ["persisted 1"])
        let used = bench.disk.usedBytes
        #expect(try #require(bench.role.wakeAt) <= now)
        #expect(bench.run([]).isEmpty)
        #expect(bench.disk.usedBytes > used)
        #expect(try #require(bench.role.wakeAt) > now)
    }

    @Test("the preparation of a segment is not retried continuously on a full disk")
    func preparesLater() throws {
        let bench = try WALBench()
        bench.disk.capacity = 0
        let later = ManualClock.start.monotonic.advanced(
            byMilliseconds: Limits.segmentRetryMilliseconds)
        for number in UInt64(1)...3 {
            #expect(bench.run([append(number, bytes: 10)]) == ["persisted \(number)"])
            #expect(bench.run([]).isEmpty)
            #expect(bench.role.wakeAt == later)
        }
    }

    @Test("a disk error while closing is reported before the end")
    func failsWhileClosing() throws {
        let bench = try WALBench()
        bench.disk.syncsBeforeFailure = 0
        #expect(bench.run([append(1, bytes: 10), .close]) == ["failed"])
    }
}
