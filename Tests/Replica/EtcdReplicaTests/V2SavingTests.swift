//  Saving a v2 store that takes many steps (V2Keys.md, "The copy in the database").

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdV2Store
import EtcdWAL
import Protobuf
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Saving the v2 keys", .oneAtATime)
struct V2SavingTests {
    private static let stepBytes = 8_000
    private let value = String(repeating: "v", count: 500)

    /// A member with 100 keys, whose image takes about twenty steps and has not been saved yet.
    private func member(version: String = "3.7.0") -> V2Member {
        var settings = V3State.Settings()
        settings.v2Saving.stepBytes = Self.stepBytes
        var member = V2Member(settings: settings)
        member.apply(.clusterVersionSet(version))
        for number in 0..<100 { put("d/\(number)", value, on: &member) }
        return member
    }

    @discardableResult
    private func put(_ key: String, _ value: String, on member: inout V2Member) -> [ApplyOutput] {
        let request = V2Request(method: .put, path: Bytes("/1/\(key)"), value: Bytes(value))
        let hasEntries = member.fixture.replica.members.clusterRelease.hasV2KeysEntries
        return member.apply(hasEntries ? .v2Keys(.request(request)) : .v2(request))
    }

    /// Completes the commits in `outputs`, and those that follow. Returns all other outputs.
    @discardableResult
    private func settle(
        _ outputs: [ApplyOutput], _ member: inout V2Member, each: (V2Member) -> Void = { _ in }
    ) -> [ApplyOutput] {
        var (pending, others) = (outputs, [ApplyOutput]())
        while let output = pending.popLast() {
            guard case .syncDatabase(let sync) = output else {
                others.append(output)
                continue
            }
            pending += member.send(.databaseSynced(sync))
            each(member)
        }
        return others
    }

    private func saved(_ member: V2Member) throws -> SavedV2Keys? {
        try SavedV2Keys.load(from: member.fixture.v3.backend)
    }

    @Test("a write is applied while a save is unfinished, and the backup that waits has it")
    func writeDuringSave() throws {
        var member = member()
        var outputs = member.send(.openDatabase(member.fixture.address()))
        outputs += put("late", "1", on: &member)
        #expect(member.state.peek(Bytes("/1/late")) == Bytes("1") && member.role.isSavingV2Keys)
        #expect(try member.fixture.replyPort.replies.isEmpty && saved(member) == nil)
        settle(outputs, &member)
        guard case .database(_, let index, _)? = member.fixture.replyPort.replies.first?.reply
        else {
            return #expect(Bool(false))
        }
        let keys = try #require(try saved(member))
        #expect(keys.status.index.rawValue == index && index == 102)
        #expect(keys.image.save() == member.state.image.save())
    }

    @Test("a save holds a few steps in memory, and a later backup writes only the changes")
    func bytesOfSave() {
        var member = member()
        let backend = member.fixture.v3.backend
        var (largest, written) = (0, 0)
        backend.onWrite = { _, _, value in
            largest = max(largest, backend.pendingBytes + (value?.count ?? 0))
            written += value?.count ?? 0
        }
        defer { backend.onWrite = nil }
        settle(member.send(.openDatabase(member.fixture.address())), &member)
        #expect(largest < 3 * Self.stepBytes && written > 15 * Self.stepBytes)
        written = 0
        put("late", "1", on: &member)
        member.send(.openDatabase(member.fixture.address()))
        #expect(member.fixture.replyPort.replies.count == 2 && written < 500)
    }

    @Test("every commit during a new image has a whole copy, and the old one is deleted after it")
    func replacement() {
        var member = member()
        settle(member.send(.openDatabase(member.fixture.address())), &member)
        var steps = 0
        for round in 0..<500 where steps == 0 {
            let outputs = put("d/\(round % 3)", String(repeating: value, count: 20), on: &member)
            let isSaving = member.role.isSavingV2Keys
            settle(outputs, &member) { member in
                guard isSaving else { return }
                steps += 1
                guard steps % 40 == 1 else { return }
                #expect((try? saved(member))?.image.save() == member.state.image.save())
            }
        }
        #expect(steps > 20 && !member.role.isSavingV2Keys)
        #expect(member.role.v2.records.bytes < member.state.savedBytes * 5 / 4)
    }

    @Test("deleted keys stop counting towards the quota at once")
    func quota() {
        var member = member()
        settle(member.send(.openDatabase(member.fixture.address())), &member)
        let views = member.fixture.v3.views
        let before = views.usedBytes
        member.apply(
            .v2Keys(.request(V2Request(method: .delete, path: Bytes("/1/d"), recursive: true))))
        #expect(views.usedBytes < before - 100 * value.count)
    }

    @Test("a large delete begins a new image, also if it is the only change")
    func imageAfterDelete() {
        var member = member()
        put("d/large", String(repeating: value, count: 6_000), on: &member)
        settle(member.send(.openDatabase(member.fixture.address())), &member)
        let delete = V2Request(method: .delete, path: Bytes("/1/d"), recursive: true)
        settle(member.apply(.v2Keys(.request(delete))), &member)
        #expect(member.role.v2.records.bytes < 500_000)
    }

    @Test("a backup fails if the disk has no room for the image that it waits for")
    func backupOnFullDisk() {
        var member = member()
        member.fixture.disk.capacity = 0
        settle(member.send(.openDatabase(member.fixture.address())), &member)
        member.fixture.disk.capacity = .max
        member.send(.scrubNow)
        guard case .failed(.noSpace)? = member.fixture.replyPort.replies.first?.reply else {
            return #expect(Bool(false))
        }
    }

    @Test("a stop completes the save, and the next startup continues that copy")
    func stop() {
        var member = member()
        let content = member.content
        member.restart()
        #expect(member.content == content)
        member.send(.openDatabase(member.fixture.address()))
        #expect(member.fixture.replyPort.replies.count == 1)
    }

    @Test("a bucket of the earlier format is read, and continued")
    func earlierFormat() throws {
        var source = V2Member()
        source.apply(.version37, .put("a", String(repeating: "x", count: 100_000)))
        let text = Bytes(source.state.image.save())
        var (fields, header): ([UInt8], [UInt8]) = ([], [])
        let numbers = [
            (1, 2), (2, 1), (4, 1), (5, 2), (7, text.count), (8, Int(CRC32C.checksum(text))),
        ]
        for (field, number) in numbers { fields.appendField(field, UInt64(number)) }
        header.appendField(1, UInt64(CRC32C.checksum(Bytes(fields))))
        header.appendField(2, Bytes(fields))
        let backend = source.fixture.v3.backend
        backend.put(V2KeysRecords.bucket, key: Bytes("status"), value: Bytes(header))
        for number in 0...text.count >> 16 {
            backend.put(
                V2KeysRecords.bucket, key: [0, 0, 0, UInt8(number)],
                value: text.dropFirst(number << 16).prefix(1 << 16))
        }
        try backend.commit()
        backend.close()
        var member = V2Member(on: source.fixture.disk)
        #expect(member.value("a")?.count == 100_000)
        member.apply(source.log)
        member.apply(.put("b", "2"))
        let content = member.content
        member.restart()
        #expect(member.content == content && member.value("b") == "2")
    }

    // MARK: below version 3.6

    private func work(in outputs: [ApplyOutput]) -> [@Sendable () -> ApplyInput] {
        outputs.compactMap { if case .encodeSnapshot(let work) = $0 { work } else { nil } }
    }

    private func snapshots(in outputs: [ApplyOutput]) -> [Snapshot] {
        outputs.compactMap { output in
            switch output {
            case .log(.saveSnapshot(let snapshot)), .consensus(.snapshotReady(let snapshot, _)):
                snapshot
            default: nil
            }
        }
    }

    /// Forces a snapshot, and returns the work that writes its file.
    private func beginSnapshot(_ member: inout V2Member) throws -> @Sendable () -> ApplyInput {
        member.role.snapshots.schedule.force()
        let outputs = settle(put("last", "1", on: &member), &member)
        #expect(snapshots(in: outputs).isEmpty)
        return try #require(work(in: outputs).first)
    }

    @Test("another thread writes the file of a snapshot, which lacks later writes")
    func snapshotFile() throws {
        var member = member(version: "3.5.0")
        let write = try beginSnapshot(&member)
        let data = Bytes(member.state.image.save())
        put("late", "1", on: &member)
        let metadata = try #require(snapshots(in: member.send(write())).first).metadata
        let path = "/0000000000000001-0000000000000066.snap"
        let file = try EncodedSnapshot.decode(LongBytes(contentsOf: path, in: member.fixture.disk))
        #expect(try file.get() == Snapshot(metadata: metadata, data: data))
    }

    @Test("a snapshot whose file does not fit is not recorded, and is tried again later")
    func fullDisk() throws {
        var member = member(version: "3.5.0")
        let write = try beginSnapshot(&member)
        member.fixture.disk.capacity = 0
        let outputs = member.send(write())
        member.fixture.disk.capacity = .max
        #expect(snapshots(in: outputs).isEmpty && work(in: outputs).isEmpty)
        #expect(member.role.wakeAt != nil, "the member has not failed")
        let entry = Entry.v3(.range(RangeRequest()), at: 103)
        #expect(work(in: run(&member.role, at: 60_000, [.entries([entry])])).count >= 1)
        #expect(member.role.snapshots.schedule.last == 103)
    }

    @Test("a stop does not leave a forced snapshot unsaved")
    func stopDuringSnapshot() throws {
        var member = member(version: "3.5.0")
        _ = try beginSnapshot(&member)
        let data = Bytes(member.state.image.save())
        #expect(snapshots(in: member.send(.stopping)).map(\.data) == [LongBytes(data)])
    }

    @Test("a follower's snapshot is encoded by another thread, at the index of its database")
    func followerSnapshot() throws {
        var member = member(version: "3.5.0")
        #expect(work(in: settle(member.send(.snapshotWanted(2)), &member)).isEmpty, "no copy yet")
        let encode = try #require(work(in: member.send(.snapshotWanted(2))).first)
        let data = Bytes(member.state.image.save())
        put("late", "1", on: &member)
        let snapshot = try #require(snapshots(in: member.send(encode())).first)
        #expect(snapshot.metadata.index == 101 && snapshot.data == LongBytes(data))
        #expect(member.fixture.database(at: 101, for: 2) != nil)
    }

    @Test("one snapshot is encoded at a time, and each keeps its own database")
    func oneJob() throws {
        var member = member(version: "3.5.0")
        _ = settle(member.send(.snapshotWanted(2)), &member)
        let first = try #require(work(in: member.send(.snapshotWanted(2))).first)
        put("late", "1", on: &member)
        for peer: MemberID in [2, 3] {
            #expect(work(in: member.send(.snapshotWanted(peer))).isEmpty)
        }
        let next = work(in: member.send(first()))
        try #require(next.count == 1)
        #expect(snapshots(in: member.send(next[0]())).map(\.metadata.index) == [102, 102])
        let fixture = member.fixture
        #expect(fixture.database(at: 101, for: 3) == nil)
        #expect(
            fixture.database(at: 101, for: 2) != nil && fixture.database(at: 102, for: 2) != nil)
    }
}
