//  Records that span several pages: how they are requested from the disk, and how much of them a
//  step of a compaction or a startup has to read.

import Bolt
import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("Large records", .oneAtATime)
struct LargeRecordTests {
    private static let valueBytes = 20_000
    private static let keys = 100

    private let disk = SimulatedDisk()

    private func open(memoryBytes: Int = .max) throws -> MVCCStore {
        let backend = try Backend.open(
            path: "/db", in: disk, buckets: [StoreBuckets.key, StoreBuckets.meta],
            settings: Backend.Settings(
                batchBytesMax: Limits.writeBufferBytesMax,
                memory: MemoryShares(memoryBytes: memoryBytes)))
        var settings = MVCCStore.Settings()
        settings.savedChangesMin = 2 * Self.keys
        return try MVCCStore.open(
            backend: backend, settings: settings,
            savedIn: IndexFiles(directory: "/index", in: disk), random: RandomSource(seed: 1))
    }

    /// Writes all keys, and commits them.
    private func fill(_ store: MVCCStore, valueBytes: Int = Self.valueBytes) throws {
        let value = Bytes([UInt8](repeating: 7, count: valueBytes))
        for number in 0..<Self.keys {
            _ = try store.put(
                PutRequest(key: Bytes("key\(number)"), value: value), leases: FakeLeases())
        }
        try store.backend.commit()
        _ = disk.takePrefetched("/db")
    }

    /// Returns the number of values that have been requested completely since the last call.
    private func requestedValues() throws -> Int {
        let file = try #require(disk["/db"])
        let pages = Set(
            disk.takePrefetched("/db").flatMap { $0.lowerBound / 4_096..<$0.upperBound / 4_096 })
        // A header has the kind of the page at byte 8, its elements at 10, and its overflow at 12.
        return pages.filter { $0 * 4_096 < file.count }.reduce(0) { count, page in
            let header = Array(file[page * 4_096..<page * 4_096 + 16])
            let overflow = Int(header[12])
            let isLargeLeaf = header[8] == 2 && overflow > 0
            guard isLargeLeaf, pages.isSuperset(of: page...page + overflow) else { return count }
            return count + Int(header[10])
        }
    }

    @Test("a list requests its values only if the database is too large", arguments: [false, true])
    func list(fits: Bool) throws {
        let store = try open(memoryBytes: fits ? .max : 1 << 20)
        try fill(store)
        let response = try store.reader.range(
            RangeRequest(key: Bytes("key"), rangeEnd: Bytes("kez")))
        #expect(response.kvs.map(\.key.text) == (0..<Self.keys).map { "key\($0)" }.sorted())
        #expect(try requestedValues() == (fits ? 0 : Self.keys))
    }

    @Test("previous values are requested, too, and so is the leaf that a commit copies")
    func previousValues() throws {
        let store = try open(memoryBytes: 1 << 20)
        try fill(store)
        let value = store.reader.previousValue(
            of: Bytes("key0"), before: store.reader.currentRevision)
        #expect(try value != nil && requestedValues() == 2)
        let request = DeleteRangeRequest(key: Bytes("key"), rangeEnd: Bytes("kez"), prevKV: true)
        #expect(try store.deleteRange(request, leases: FakeLeases()).prevKVs.count == Self.keys)
        #expect(try requestedValues() == Self.keys)
        try store.backend.commit()
        #expect(try requestedValues() == 4)
    }

    @Test("the history requests whole leaves, from the first one on")
    func history() throws {
        let store = try open()
        try fill(store)
        _ = store.reader.events(from: 1, through: .max, maxRevisions: .max) { _ in true }
        #expect(try requestedValues() == Self.keys)
    }

    @Test(
        "a step of a compaction takes fewer large records, unless clients write as many",
        arguments: [(10, false, 100), (20_000, false, 48), (20_000, true, 100)])
    func compaction(valueBytes: Int, isWritten: Bool, records: Int) throws {
        let store = try open()
        for _ in 0..<2 { try fill(store, valueBytes: valueBytes) }
        try store.beginCompaction(at: store.reader.currentRevision)
        while store.isCompactingIndex { _ = store.compactStep(limit: Self.keys) }
        if isWritten { try fill(store) }
        _ = store.compactStep(limit: Self.keys)
        #expect(store.takeCompactedRecords() == records)
        #expect(try requestedValues() == (valueBytes == Self.valueBytes ? records : 0))
        while !store.compactStep(limit: Self.keys) {}
        #expect(store.takeCompactedRecords() == Self.keys - records)
    }

    @Test("a step of a compaction reads no more bytes if the pages are large")
    func compactionWithLargePages() throws {
        try Database.open(path: "/db", in: disk, options: BoltOptions(pageSize: 65_536)).close()
        let store = try open()
        for _ in 0..<2 { try fill(store) }
        try store.beginCompaction(at: store.reader.currentRevision)
        while store.isCompactingIndex { _ = store.compactStep(limit: Self.keys) }
        _ = store.compactStep(limit: Self.keys)
        // The limit allows 800 KiB, and the leaves of each group of 16 records have 512 KiB.
        #expect(store.takeCompactedRecords() == 32)
    }

    @Test("the index is saved after fewer changes if they are large", arguments: [false, true])
    func savedIndex(isLarge: Bool) throws {
        let store = try open()
        try fill(store, valueBytes: isLarge ? Self.valueBytes : 10)
        #expect((store.beginIndexSave() != nil) == isLarge)
        store.backend.close()
        #expect(try (open().beginIndexSave() != nil) == isLarge)
    }
}
