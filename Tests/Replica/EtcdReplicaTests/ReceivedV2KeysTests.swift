//  The v2 keys of a member whose state is replaced by that of a member without them (V2Keys.md).

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdV2Store
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("v2 keys in received databases", .oneAtATime)
struct ReceivedV2KeysTests {
    private static let received = "/data/member/snap/received"
    private static let epoch = WallTime(unixNanoseconds: 0)

    /// Writes the key `a` as of the entry at `lastChange` to a database that has applied `applied`.
    private func save(
        _ value: String, lastChange: LogIndex, index: LogIndex, applied: LogIndex,
        in backend: Backend
    ) throws {
        let state = V2State()
        _ = try state.change(at: lastChange) { store throws(V2Error) in
            try store.set(
                Bytes("/1/a"), isDirectory: false, value: Bytes(value), expiration: nil,
                refresh: false, now: Self.epoch)
        }
        try state.copy(at: index, 1).save(in: backend)
        DatabaseRecords.setApplied(applied, 1, ConfState(), in: backend)
        try backend.commit()
    }

    private func value(in backend: Backend) throws -> String? {
        try SavedV2Keys.load(from: backend).flatMap { V2Store($0.image).peek(Bytes("/1/a")) }?.value
            .text
    }

    @Test(
        "the newer copy is in the database that replaces the present one",
        arguments: [
            (nil, "present"), ((30, 50), "received"), ((10, 15), "present"),
            ((25, 30), "received"),
        ] as [((lastChange: UInt64, index: UInt64)?, String)])
    func keep(record: (lastChange: UInt64, index: UInt64)?, expected: String) throws {
        let disk = SimulatedDisk()
        let present = emptyV3State(on: disk).backend
        try save("present", lastChange: 20, index: 40, applied: 40, in: present)
        let open = {
            try Backend.open(
                path: Self.received, in: disk, buckets: V3State.buckets,
                settings: Backend.Settings())
        }
        var received = try open()
        if let record {
            try save(
                "received", lastChange: LogIndex(record.lastChange), index: LogIndex(record.index),
                applied: 50, in: received)
        }
        received.close()
        try SavedV2Keys.load(from: present)?.keep(in: Self.received, replacing: present)
        received = try open()
        #expect(try value(in: received) == expected)
    }

    @Test("an undo gets only keys that are current at the applied index")
    func keysOfBackup() throws {
        let backend = emptyV3State(on: SimulatedDisk()).backend
        for index: UInt64 in [39, 41] {
            try save("v", lastChange: 20, index: LogIndex(index), applied: 40, in: backend)
            #expect(throws: V2KeysCorruption.self) { _ = try SavedV2Keys.keys(in: backend) }
        }
        try save("v", lastChange: 20, index: 40, applied: 40, in: backend)
        #expect(try SavedV2Keys.keys(in: backend)?.count == 1)
        var record = try #require(try SavedV2Keys.load(from: backend))
        record.status.outdate()
        try record.save(in: backend)
        #expect(throws: V2KeysCorruption.self) { _ = try SavedV2Keys.keys(in: backend) }
    }

    @Test("a flipped bit in the saved status is noticed")
    func corruptedStatus() throws {
        let backend = emptyV3State(on: SimulatedDisk()).backend
        try save("v", lastChange: 20, index: 40, applied: 40, in: backend)
        let intact = try #require(backend.get(V2KeysRecords.bucket, key: Bytes("status"))).array
        for bit in 0..<intact.count * 8 {
            var status = intact
            status[bit / 8] ^= UInt8(1) << (bit % 8)
            backend.put(V2KeysRecords.bucket, key: Bytes("status"), value: Bytes(status))
            #expect(throws: V2KeysCorruption.self) { _ = try SavedV2Keys.load(from: backend) }
        }
    }

    @Test("an unreadable copy in an entry or a snapshot leaves the keys as they are")
    func unreadableCopy() {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .suspend)
        let truncated = Bytes(Array(member.state.image.save().dropLast(10)))
        for store in [truncated, Bytes(Gzip.compressed(truncated))] {
            member.apply(.v2Keys(.content(store: store, term: 1)))
        }
        #expect(member.fixture.replica.status.applied == 5)
        let snapshot = Snapshot(metadata: SnapshotMetadata(index: 9, term: 1), data: truncated)
        #expect(throws: RestoreError.self) { _ = try member.state.restore(snapshot).get() }
        #expect(!member.state.isWritable && member.state.peek(Bytes("/1/a")) == Bytes("1"))
    }

    @Test("an empty copy in a downgraded cluster is not current", arguments: [true, false])
    func loweredCluster(hasKeys: Bool) throws {
        let member = Member(id: 1, peerURLs: ["http://a:1"])
        let store = V2Store(ClusterRecords.image(of: Cluster(members: [member], version: "3.5.0")))
        if hasKeys {
            _ = try store.set(
                Bytes("/1/a"), isDirectory: false, value: Bytes("v"), expiration: nil,
                refresh: false, now: Self.epoch)
        }
        let state = V2State()
        let metadata = SnapshotMetadata(index: 5, term: 1)
        _ = try state.restore(Snapshot(metadata: metadata, data: Bytes(store.image.save()))).get()
        #expect(state.isCurrent)
        state.rejectMembershipOnly(at: 5)
        #expect(state.isCurrent == hasKeys)
    }

    @Test("records keep their indexes when a member restarts before names are published")
    func unpublishedNames() throws {
        var member = Member(id: 1, peerURLs: ["http://a:1"])
        let store = V2Store(ClusterRecords.image(of: Cluster(members: [member])))
        let index = store.currentIndex
        // The name comes from the bootstrap entry.
        member.name = "a"
        ClusterRecords.match(Cluster(members: [member]), in: store)
        #expect(store.currentIndex == index)
        ClusterRecords.match(Cluster(members: [member], version: "3.7.0"), in: store)
        #expect(try ClusterRecords.cluster(in: store).version == "3.7.0")
    }
}
