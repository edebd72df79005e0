//  Entries that touch many keys, in a store with little memory.

import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Large writes", .oneAtATime)
struct LargeWriteTests {
    /// A unit of these shares has 64 KiB.
    private static let memory = MemoryShares(memoryBytes: 4 << 20)
    private static let count = 8_000

    private let fixture: StoreFixture
    private var store: MVCCStore { fixture.store }

    init() throws {
        fixture = try StoreFixture(settings: MVCCStore.Settings(Self.memory), memory: Self.memory)
    }

    private static func key(_ number: Int, bytes: Int = 8) -> String {
        "k\(1_000_000 + number)" + String(repeating: "-", count: bytes - 8)
    }

    private func fill(_ count: Int = count, keyBytes: Int = 8, lease: Int64 = 0) throws {
        for number in 0..<count {
            try fixture.put(Self.key(number, bytes: keyBytes), "v\(number)", lease: lease)
        }
        try fixture.backend.commit()
    }

    private func deleteAll() throws {
        let all = DeleteRangeRequest(key: Bytes("k"), rangeEnd: Bytes("l"))
        _ = try store.deleteRange(all, leases: fixture.leases)
    }

    @Test("a large delete stays within the write buffer, and is atomic", arguments: [false, true])
    func deletion(byLease: Bool) throws {
        try fill(lease: byLease ? 1 : 0)
        for isCommitted in [false, true] {
            var peak = 0
            fixture.backend.onWrite = { [unowned backend = fixture.backend] _, _, _ in
                peak = max(peak, backend.pendingMemoryBytes)
            }
            if byLease {
                try store.deleteKeys(Array(fixture.leases.attached.keys), leases: fixture.leases)
            } else {
                try deleteAll()
            }
            #expect(peak <= Self.memory.writeBufferBytes)
            #expect(store.takeEvents().isEmpty && fixture.reader.keyCount == 0)
            if isCommitted { try fixture.backend.commit() }
            try fixture.crash()
            #expect(fixture.reader.keyCount == (isCommitted ? 0 : Self.count))
            #expect(fixture.reader.currentRevision == Int64(Self.count + (isCommitted ? 2 : 1)))
            #expect(fixture.backend.check() == [])
        }
    }

    @Test("watchers get all events of a large delete at once, in little memory")
    func watchers() throws {
        try fill()
        let hub = WatchHub(
            history: fixture.reader, settings: WatchHub.Settings(), random: RandomSource(seed: 1))
        var withPrevious = WatchCreateRequest(key: Bytes("k"), rangeEnd: Bytes("l"))
        withPrevious.prevKV = true
        let requests = [
            withPrevious, WatchCreateRequest(key: Bytes(Self.key(7))),
            WatchCreateRequest(key: Bytes("other")),
        ]
        let outboxes = requests.enumerated().map { number, request in
            let outbox = WatchOutbox(streamID: UInt64(number + 1))
            hub.open(outbox)
            hub.create(outbox.streamID, request, now: at(0))
            return outbox
        }
        try deleteAll()
        hub.notifyFromHistory()
        let revision = fixture.reader.currentRevision
        let received = outboxes.map { $0.take(max: .max).compactMap(\.encodedEvents) }
        #expect(received.map { $0.map(\.count) } == [[Self.count], [1], []])
        #expect(hub.counts.slowWatchers == 0)
        let events = received[0][0]
        #expect(events.memoryBytes < 40 * Self.count)
        var bytes: [UInt8] = []
        events.append(0..<events.count, to: &bytes)
        #expect(bytes.count == events.byteCount)
        for (number, event) in try WatchResponse(decoding: Bytes(bytes)).events.enumerated() {
            #expect(event.kv == KeyValue(key: Bytes(Self.key(number)), modRevision: revision))
            #expect(event.type == .delete && event.prevKV?.value == Bytes("v\(number)"))
        }
    }

    @Test("a compaction holds one round of revisions at a time")
    func compaction() throws {
        try fill()
        try deleteAll()
        try fixture.put("last")
        try store.beginCompaction(at: fixture.reader.currentRevision)
        var peak = 0
        while !store.compactStep(limit: 100) { peak = max(peak, store.compaction!.records.count) }
        #expect(peak * MemoryLayout<PastRevision>.stride <= Self.memory.maintenanceBytes)
        #expect(fixture.records == ["\(Self.count + 3).0"])
    }

    @Test(
        "the count of the keys has the room for their delete, and a compaction at it frees all",
        arguments: [8, 48, 100, 300, 1_000])
    func indexBytes(keyBytes: Int) throws {
        try fill(2_000, keyBytes: keyBytes)
        let full = fixture.reader.indexBytes
        fixture.reader.state.read {
            #expect($0.index.fullLeaves == TreeIndex.fullLeaves(below: $0.index.root))
        }
        #expect(full > 2_000 * (keyBytes > 512 ? keyBytes : 80))
        try deleteAll()
        #expect(fixture.reader.indexBytes <= full + full / 20)
        fixture.reader.state.read {
            #expect($0.index.treeBytes == TreeIndex.bytes(below: $0.index.root))
        }
        try fixture.compact(fixture.reader.currentRevision)
        let empty = TreeIndex().memoryBytes
        #expect(fixture.reader.indexBytes == empty)
        // The tombstones stay for watchers, until the next compaction.
        try fixture.reopen()
        #expect(fixture.reader.indexBytes == empty && fixture.records.count == 2_000)
        try fixture.put(Self.key(5, bytes: keyBytes))
        try fixture.compact(fixture.reader.currentRevision)
        #expect(fixture.records == ["2003.0"])
    }

    @Test("the memory of a sort counts against the budget")
    func sorting() throws {
        try fill()
        var sorted = RangeRequest(key: Bytes("k"), rangeEnd: Bytes("l"))
        sorted.sortTarget = .value
        sorted.sortOrder = .descend
        sorted.limit = 4_000
        let view = fixture.reader.currentView()
        let budget = ResponseBudget(ofRead: .max, MemoryBudget(limit: 200_000))
        #expect(throws: MVCCError.responseTooLarge(bytesMax: 200_000)) {
            try view.range(sorted, budget)
        }
        sorted.limit = 10
        #expect(try view.range(sorted, budget).count == Self.count)
    }

    @Test("reads fail while the index has made room for that of a snapshot")
    func releasedIndex() throws {
        try fill(3)
        store.willReplace(releasesIndex: true)
        #expect(fixture.reader.indexBytes == TreeIndex().memoryBytes)
        #expect(throws: MVCCError.unavailable) { try fixture.get(Self.key(1)) }
        #expect(throws: MVCCError.unavailable) { try fixture.get("k", "l") }
        try store.restore()
        #expect(try fixture.get("k", "l").count == 3)
    }
}
