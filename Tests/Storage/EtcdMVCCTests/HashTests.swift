//  HashKV beyond the recorded values, and invalid records.

import EtcdBackend
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdMVCC

@Suite("HashKV and corrupted databases", .oneAtATime)
struct HashTests {
    @Test("future and compacted revisions have no hash, except for the compact revision")
    func bounds() throws {
        let fixture = try StoreFixture()
        for _ in 0..<5 { try fixture.put("a") }
        try fixture.compact(4)
        #expect(throws: MVCCError.compacted) { try fixture.reader.hashKV(at: 3) }
        #expect(throws: MVCCError.futureRevision) { try fixture.reader.hashKV(at: 7) }
        let response = try fixture.reader.hashKV(at: 4)
        #expect(response.compactRevision == 4)
        #expect(response.hashRevision == 4)
        #expect(response.header?.revision == 6)
        #expect(try fixture.reader.hashKV(at: 0) == fixture.reader.hashKV(at: 6))
    }

    @Test("a compaction at revision 0 does not change the hash of the current revision")
    func ofFirstCompaction() throws {
        let fixture = try StoreFixture()
        try fixture.store.beginCompaction(at: 0)
        #expect(fixture.store.takeHashJob()?.run() != nil)
        while !fixture.store.compactStep(limit: 1) {}
        try fixture.put("a")
        let current = try fixture.reader.hashKV(at: 0)
        #expect(current.hashRevision == 2)
        #expect(try fixture.reader.hashKV(at: 2) == current)
    }

    @Test(
        "if a revision deletes the last key, its hashes before and after compaction are equivalent")
    func ofEmptiedStore() throws {
        let fixture = try StoreFixture()
        for _ in 0..<2 { try fixture.put("a") }
        try fixture.compact(3)
        try fixture.delete("a")
        let before = try fixture.reader.hashKV(at: 4)
        try fixture.store.beginCompaction(at: 4)
        #expect(fixture.store.takeHashJob()?.run() != nil)
        let after = try fixture.reader.hashKV(at: 4)
        #expect(before.compactRevision == after.compactRevision && before.hash != after.hash)
        #expect(before.equivalentHash == after.hash && after.equivalentHash == before.hash)
    }

    @Test("a compaction does not change the hash of its revision", arguments: [4, 5, 8])
    func ofCompaction(main: Int64) throws {
        let fixture = try StoreFixture()
        for key in ["a", "a", "b"] { try fixture.put(key) }
        try fixture.delete("a")
        #expect(fixture.reader.currentRevision == 5)
        for _ in 0..<4 { try fixture.put("a") }
        let before = try fixture.reader.hashKV(at: main)
        try fixture.store.beginCompaction(at: main)
        let hash = try #require(fixture.store.takeHashJob()?.run())
        #expect(fixture.store.takeHashJob() == nil)
        #expect(hash.hash == before.hash && hash.compactRevision == -1)
        while !fixture.store.compactStep(limit: 1) {}
        #expect(try fixture.reader.hashKV(at: main) == before)
        try fixture.put("c")
        try fixture.store.beginCompaction(at: 10)
        // The next compaction has started, and includes the rest of this one.
        let late = fixture.store.takeHashJob()
        try fixture.put("c")
        try fixture.store.beginCompaction(at: 11)
        #expect(late?.run() == nil)
        #expect(fixture.store.takeHashJob() == nil)
        #expect(fixture.reader.compactionHashes.all == [hash])
    }

    /// The hash of a partly compacted database would look like corruption.
    @Test("a received database does not keep the hashes of earlier compactions")
    func ofReplacedDatabase() throws {
        let fixture = try StoreFixture()
        for _ in 0..<4 { try fixture.put("a") }
        try fixture.store.beginCompaction(at: 3)
        #expect(fixture.store.takeHashJob()?.run() != nil)
        while !fixture.store.compactStep(limit: 1) {}
        try fixture.store.beginCompaction(at: 4)
        let job = try #require(fixture.store.takeHashJob())
        fixture.store.willReplace()
        try fixture.store.restore()
        #expect(fixture.reader.compactRevision == 4)
        #expect(job.run() == nil)
        #expect(fixture.reader.compactionHashes.all.isEmpty)
    }

    /// The values are those of etcd 3.5.33 for the same writes.
    @Test("hashes between compactions are equal to etcd's")
    func betweenCompactions() throws {
        let fixture = try StoreFixture()
        let expected: [UInt32] = [
            4_082_599_214, 2_279_933_401, 3_284_231_217, 126_286_495, 900_108_730, 2_475_485_232,
            1_226_296_507, 2_503_661_030, 4_155_130_747, 106_915_399, 406_914_006, 1_882_211_381,
        ]
        let names = ["alice", "bob", "celine", "dominik", "eve", "frederica", "gorge"]
        var previous: Int64 = -1
        for (round, hash) in expected.enumerated() {
            let start = round * 71
            for number in start...start + 71 {
                let name = number % 142 == 30 ? "zenek" : number % 71 == 30 ? "xavery" : nil
                try fixture.put(name ?? names[number % 7], "\(number)")
            }
            let revision = Int64(start + 35)
            let response = try fixture.reader.hashKV(at: revision)
            #expect(response.hash == hash && response.compactRevision == previous)
            try fixture.store.beginCompaction(at: revision)
            #expect(fixture.store.takeHashJob()?.run()?.hash == hash)
            while !fixture.store.compactStep(limit: 100) {}
            previous = revision
        }
    }

    @Test("deletions at the compact revision never count, because old releases delete them")
    func deletionAtCompactRevision() throws {
        let fixture = try StoreFixture()
        try fixture.put("a")
        try fixture.put("b")
        try fixture.delete("a")
        try fixture.compact(4)
        #expect(fixture.records == ["3.0", "4.0t"])
        #expect(try fixture.reader.hashKV(at: 0).hash == hash(of: fixture, ["3.0"]))
        try fixture.delete("b")
        try fixture.compact(5)
        #expect(fixture.records == ["5.0t"])
        #expect(try fixture.reader.hashKV(at: 0).hash == hash(of: fixture, []))
    }

    @Test("without keys, the hash does not depend on the progress of a compaction")
    func compactionOfNothing() throws {
        let fixture = try StoreFixture()
        for key in ["a", "b", "c"] {
            try fixture.put(key)
            try fixture.put(key)
        }
        try fixture.delete("a")
        try fixture.delete("b", "d")
        #expect(fixture.records.last == "9.1t")
        try fixture.store.beginCompaction(at: 8)
        let left = ["5.0", "7.0", "9.0t", "9.1t"]
        let expected = hash(of: fixture, left)
        var isFinished = false
        while !isFinished {
            #expect(try fixture.reader.hashKV(at: 0).hash == expected)
            isFinished = fixture.store.compactStep(limit: 1)
        }
        #expect(fixture.records == ["5.0", "7.0", "8.0t", "9.0t", "9.1t"])
        #expect(try fixture.reader.hashKV(at: 0).hash == expected)
        #expect(hash(of: fixture, left) == expected)
    }

    @Test("a corrupted page is an error, not a shorter history")
    func corruptedPage() throws {
        let fixture = try StoreFixture()
        for number in 0..<200 { try fixture.put("key\(number)") }
        try fixture.backend.commit()
        _ = try fixture.reader.hashKV(at: 0)
        try fixture.corruptRecords()
        func isCorruption(_ error: any Error) -> Bool {
            guard case .corrupt(let reason) = error as? MVCCError else { return false }
            return reason.contains("page")
        }
        #expect { _ = try fixture.reader.hashKV(at: 0) } throws: { isCorruption($0) }
        #expect { try fixture.crash() } throws: { isCorruption($0) }
    }

    private func hash(of fixture: StoreFixture, _ records: [String]) -> UInt32 {
        var crc = CRC32C.checksum(Bytes("key"))
        var position = 0
        let all = fixture.records
        fixture.backend.scan(StoreBuckets.key, from: .empty, to: nil) { key, value in
            if records.contains(all[position]) {
                crc = CRC32C.extend(CRC32C.extend(crc, with: key), with: value)
            }
            position += 1
            return true
        }
        return crc
    }

    @Test("a bucket with other records than revisions and key values cannot be opened")
    func corruption() throws {
        let good = RevisionKey(Revision(main: 2, sub: 0)).bytes
        let record = KeyValueRecord.make(
            key: Bytes("a"), createRevision: 2, modRevision: 2, version: 1, value: Bytes("v"),
            lease: 0)
        let corrupted: [(Bytes, Bytes)] = [
            (Bytes("short"), record), (Bytes(Array(good.array.dropLast())), record),
            (Bytes(good.array + [0x75]), record), (good, Bytes([0x0A, 0x7F])),
            (good, Bytes([0x10, 0x02])), (good, Bytes([0xFF])),
            (RevisionKey(Revision(main: 2, sub: 1 << 40)).bytes, record),
        ]
        for (key, value) in corrupted {
            let fixture = try StoreFixture()
            fixture.backend.put(StoreBuckets.key, key: key, value: value)
            #expect { try fixture.reopen() } throws: { error in
                guard case .corrupt = error as? MVCCError else { return false }
                return true
            }
        }
        let fixture = try StoreFixture()
        fixture.backend.put(StoreBuckets.meta, key: Bytes("finishedCompactRev"), value: [1])
        #expect(throws: MVCCError.self) { try fixture.reopen() }
    }

    @Test("duplicate and maximum revisions cannot be opened")
    func numbers() throws {
        let bound = Int64.max / 2
        let twice = try StoreFixture()
        write(2, to: twice)
        write(2, isTombstone: true, to: twice)
        #expect(throws: MVCCError.corrupt("revision 2, 0 follows revision 2, 0")) {
            try twice.reopen()
        }
        for number in [bound, Int64.max] {
            var fixture = try StoreFixture()
            write(number, to: fixture)
            #expect(throws: MVCCError.corrupt("revision \(number), 0 is too large")) {
                try fixture.reopen()
            }
            fixture = try StoreFixture()
            write(2, version: number, to: fixture)
            #expect(throws: MVCCError.corrupt("version \(number) of revision 2, 0 is too large")) {
                try fixture.reopen()
            }
            for name in ["finishedCompactRev", "scheduledCompactRev"] {
                fixture = try StoreFixture()
                let revision = RevisionKey(Revision(main: number, sub: 0)).bytes
                fixture.backend.put(StoreBuckets.meta, key: Bytes(name), value: revision)
                #expect(throws: MVCCError.corrupt("\(name) is too large: \(number)")) {
                    try fixture.reopen()
                }
            }
        }
        let last = try StoreFixture()
        write(bound - 1, version: bound - 1, to: last)
        try last.reopen()
        try last.put("a")
        #expect(try last.get("a") == ["a=v c\(bound - 1) m\(bound) v\(bound)"])
    }

    /// A record of the key `a` that the store does not write.
    private func write(
        _ main: Int64, version: Int64 = 1, isTombstone: Bool = false, to fixture: StoreFixture
    ) {
        let key = RevisionKey(Revision(main: main, sub: 0), isTombstone: isTombstone).bytes
        let record =
            isTombstone
            ? KeyValueRecord.tombstone(key: Bytes("a"))
            : KeyValueRecord.make(
                key: Bytes("a"), createRevision: main, modRevision: main, version: version,
                value: Bytes("v"), lease: 0)
        fixture.backend.put(StoreBuckets.key, key: key, value: record)
    }

    @Test("a missing record is an error, not an empty response")
    func missingRecord() throws {
        let fixture = try StoreFixture()
        try fixture.put("a")
        fixture.backend.delete(
            StoreBuckets.key, key: RevisionKey(Revision(main: 2, sub: 0)).bytes)
        #expect(throws: MVCCError.corrupt("no record of revision 2, 0")) {
            try fixture.get("a")
        }
        fixture.store.willReplace()
        #expect(throws: MVCCError.unavailable) { try fixture.get("a") }
    }

    @Test(
        "arbitrary bytes are either decoded as a key-value pair or rejected",
        arguments: 1...4 as ClosedRange<UInt64>)
    func anyBytes(seed: UInt64) {
        var random = RandomSource(seed: seed)
        let intact = KeyValueRecord.make(
            key: Bytes("key"), createRevision: 300, modRevision: -1, version: 1,
            value: Bytes("value"), lease: 1 << 40)
        for _ in 0..<5_000 {
            var bytes = intact.array
            if random.oneIn(3) { bytes.removeLast(random.below(bytes.count)) }
            for _ in 0..<random.below(4) where !bytes.isEmpty {
                bytes[random.below(bytes.count)] = UInt8(random.below(256))
            }
            let fields = bytes.withUnsafeBytes { KeyValueFields($0) }
            let decoded = try? KeyValue(decoding: Bytes(bytes))
            guard let fields else { continue }
            #expect(fields.key.upperBound <= bytes.count)
            #expect(fields.value.upperBound <= bytes.count)
            guard let decoded else { continue }
            let found = KeyValue(
                key: Bytes(bytes)[fields.key], createRevision: fields.createRevision,
                modRevision: fields.modRevision, version: fields.version,
                value: Bytes(bytes)[fields.value], lease: fields.lease)
            #expect(found == decoded)
        }
    }

    @Test("records have the format of protobuf messages")
    func encoding() {
        for (version, value, lease) in [(1, "v", 0), (300, "", 7), (1 << 40, "x", -1)] {
            let message = KeyValue(
                key: Bytes("key"), createRevision: 2, modRevision: 1 << 50,
                version: Int64(version), value: Bytes(value), lease: Int64(lease))
            var expected: [UInt8] = []
            message.encode(into: &expected)
            let record = KeyValueRecord.make(
                key: message.key, createRevision: message.createRevision,
                modRevision: message.modRevision, version: message.version,
                value: message.value, lease: message.lease)
            #expect(record == Bytes(expected))
            let fields = record.withUnsafeBytes { KeyValueFields($0) }
            #expect(fields.map { record[$0.key] } == message.key)
        }
    }
}
