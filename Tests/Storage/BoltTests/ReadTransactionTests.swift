//  Read transactions: their pages are not reused, images of them are databases, and mappings
//  outlive the database.

import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct SnapshotTests {
    static let path = "/db"

    static func put(_ database: Database, _ key: Bytes, _ value: Bytes) throws {
        let transaction = database.beginWrite()
        transaction.createBucketIfMissing("key")
        transaction.put("key", key: key, value: value)
        try transaction.commit()
    }

    @Test("the pages of an open read transaction are not reused, those of a closed one are")
    func pageReuse() throws {
        let database = try Database.open(path: SnapshotTests.path, in: SimulatedDisk())
        for number in 0..<20 {
            try SnapshotTests.put(database, "a", Bytes(String(repeating: "x", count: number)))
        }
        let steady = database.highWaterBytes
        for number in 0..<50 { try SnapshotTests.put(database, "a", Bytes("\(number)")) }
        #expect(database.highWaterBytes == steady)

        var pinned: ReadTransaction? = database.readTransactions.pin()
        for number in 0..<50 { try SnapshotTests.put(database, "a", Bytes("p\(number)")) }
        #expect(database.highWaterBytes > steady)
        #expect(pinned?.bucket("key")?.get("a") == "49")
        #expect(database.readTransactions.openCount == 1)
        #expect(database.check() == [])

        pinned = nil
        #expect(database.readTransactions.openCount == 0)
        for number in 0..<200 { try SnapshotTests.put(database, "a", Bytes("r\(number)")) }
        #expect(database.highWaterBytes == steady)
        #expect(database.check() == [])
    }

    @Test("a reader keeps only the pages of its own state, however much is written")
    func longReader() throws {
        let database = try Database.open(path: SnapshotTests.path, in: SimulatedDisk())
        try SnapshotTests.put(database, "a", "old")
        let pinned = database.readTransactions.pin()
        for number in 0..<200 { try SnapshotTests.put(database, "a", Bytes("\(number)")) }
        #expect(database.highWaterBytes <= 8 * 4_096)
        #expect(pinned.bucket("key")?.get("a") == "old")
    }

    @Test("readers that come and go in any order keep their states", arguments: 1...3)
    func overlappingReaders(seed: Int) throws {
        let database = try Database.open(path: SnapshotTests.path, in: SimulatedDisk())
        var changes = Changes(seed: UInt64(seed))
        var random = RandomSource(seed: UInt64(seed))
        var model: Model = [:]
        var states: [(reader: ReadTransaction, model: Model)] = []
        for _ in 0..<80 {
            if random.oneIn(3) { states.append((database.readTransactions.pin(), model)) }
            if !states.isEmpty, random.oneIn(4) {
                let (reader, expected) = states.remove(at: random.below(states.count))
                #expect(contents(of: reader) == expected)
            }
            let transaction = database.beginWrite()
            _ = changes.apply(10, to: transaction, &model)
            try transaction.commit()
        }
        for (reader, expected) in states { #expect(contents(of: reader) == expected) }
        #expect(database.check() == [])
    }

    @Test("an image of any state is a database with that state")
    func images() throws {
        let database = try Database.open(path: SnapshotTests.path, in: SimulatedDisk())
        var changes = Changes(seed: 9)
        var model: Model = [:]
        var states: [(reader: ReadTransaction, model: Model)] = []
        for _ in 0..<12 {
            states.append((database.readTransactions.pin(), model))
            let transaction = database.beginWrite()
            _ = changes.apply(120, to: transaction, &model)
            try transaction.commit()
        }
        for (reader, model) in states {
            for piece in [100, 4_096, 5_000, 1 << 20] {
                let bytes = try image(of: reader, piece: piece)
                #expect(bytes.count == reader.imageBytes)
                let disk = SimulatedDisk([SnapshotTests.path: bytes])
                let copy = try Database.open(path: SnapshotTests.path, in: disk)
                #expect(copy.check() == [])
                #expect(contents(of: copy.readTransactions.pin()) == model)
                try SnapshotTests.put(copy, "more", "life")
                try SnapshotTests.put(copy, "more", "lives")
                #expect(copy.check() == [])
            }
        }
    }

    @Test("a read transaction outlives the growth beyond the mapping, and the database")
    func outlives() throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/db"
        var options = BoltOptions()
        options.mappingBytes = 128 << 10
        var database: Database? = try Database.open(
            path: path, in: PosixFileSystem(), options: options)
        try SnapshotTests.put(database!, "a", "old")
        let old = database!.readTransactions.pin()
        for number in 0..<40 {
            try SnapshotTests.put(
                database!, Bytes("k\(number)"), Bytes([UInt8](repeating: 3, count: 50_000)))
        }
        let new = database!.readTransactions.pin()
        #expect(database!.highWaterBytes > 1 << 20)
        database!.close()
        database = nil
        #expect(old.bucket("key")?.get("a") == "old")
        #expect(old.bucket("key")?.get("k1") == nil)
        #expect(new.bucket("key")?.get("k39")?.count == 50_000)
        #expect(new.check() == [])
        #expect(old.check() == [])
    }

    @Test("values of megabytes can be replaced")
    func largeValues() throws {
        let database = try Database.open(
            path: SnapshotTests.path, in: SimulatedDisk())
        for round in 0..<6 {
            for key in ["a", "b", "c"] as [Bytes] {
                let count = 1_500_000 + round * 1_000
                try SnapshotTests.put(
                    database, key, Bytes([UInt8](repeating: UInt8(round), count: count)))
            }
        }
        let bucket = try #require(database.readTransactions.pin().bucket("key"))
        #expect(bucket.get("b") == Bytes([UInt8](repeating: 5, count: 1_505_000)))
        #expect(database.check() == [])
        // All three are in one leaf, of which the file has an old and a new copy.
        #expect(database.highWaterBytes < 14 << 20)
    }

    @Test("a bucket has its own pages only while it needs them")
    func smallBuckets() throws {
        let disk = SimulatedDisk()
        let database = try Database.open(path: SnapshotTests.path, in: disk)
        for name in ["a", "b", "c", "d"] as [Bytes] {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing(name)
            transaction.put(name, key: "k", value: name)
            try transaction.commit()
        }
        #expect(database.highWaterBytes - database.freeBytes == 3 * 4096)
        let large = Bytes([UInt8](repeating: 1, count: 1_024))
        for (value, pages) in [(large, 4), ("small", 3), (large, 4)] as [(Bytes, Int)] {
            let transaction = database.beginWrite()
            transaction.put("b", key: "k", value: value)
            try transaction.commit()
            #expect(database.highWaterBytes - database.freeBytes == pages * 4096)
            #expect(database.check() == [])
            #expect(database.readTransactions.pin().bucket("b")?.get("k") == value)
            #expect(database.readTransactions.pin().bucket("d")?.get("k") == "d")
        }
    }

    @Test(
        "the page size of the file counts, not the one asked for", arguments: [1024, 8192, 65_536])
    func pageSizes(pageSize: Int) throws {
        let disk = SimulatedDisk()
        var options = BoltOptions()
        options.pageSize = pageSize
        let database = try Database.open(path: SnapshotTests.path, in: disk, options: options)
        #expect(database.highWaterBytes == 4 * pageSize)
        try SnapshotTests.put(database, "a", "b")
        database.close()
        for corrupted in [false, true] {
            if corrupted {
                // The older meta page is first, so that the page size is found by trying.
                let newest = Int(database.readTransactions.pin().transactionID % 2)
                disk.store(UInt8(0), at: (newest == 0 ? pageSize : 0) + 16)
            }
            let again = try Database.open(path: SnapshotTests.path, in: disk)
            #expect(again.readTransactions.pin().meta.pageSize == pageSize)
            #expect(again.readTransactions.pin().bucket("key")?.get("a") == "b")
            again.close()
        }
    }

    /// The results of the reading threads.
    final class Tally: Sendable {
        private let state = Locked((isDone: false, torn: 0, passes: 0))

        func count(isWhole: Bool) {
            state.withLock { state in
                state.passes += 1
                if !isWhole { state.torn += 1 }
            }
        }

        func end() { state.withLock { $0.isDone = true } }
        var isDone: Bool { state.withLock { $0.isDone } }
        var torn: Int { state.withLock { $0.torn } }
        var passes: Int { state.withLock { $0.passes } }
    }

    @Test("readers on other threads see complete states while the owner writes")
    func concurrentReaders() async throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/db"
        let database = try Database.open(path: path, in: PosixFileSystem())
        func write(_ round: Int) throws {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            for key in 0..<300 {
                transaction.put(
                    "key", key: Bytes("k\(key)"),
                    value: Bytes("\(round) " + String(repeating: "v", count: (round * key) % 90)))
            }
            try transaction.commit()
        }
        try write(0)
        let registry = database.readTransactions
        let tally = Tally()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<3 {
                group.addTask {
                    var newest: UInt64 = 0
                    repeat {
                        let reader = registry.pin()
                        var rounds: Set<String> = []
                        var keys = 0
                        reader.bucket("key")?.scan(from: .empty) { _, value in
                            rounds.insert(
                                String(decoding: value.prefix { $0 != 32 }, as: UTF8.self))
                            keys += 1
                            return true
                        }
                        let isWhole =
                            rounds.count == 1 && keys == 300 && reader.transactionID >= newest
                        newest = reader.transactionID
                        tally.count(isWhole: isWhole)
                    } while !tally.isDone
                }
            }
            for round in 1..<60 { try write(round) }
            tally.end()
            try await group.waitForAll()
        }
        #expect(tally.torn == 0)
        #expect(tally.passes >= 3)
        #expect(registry.corruption == nil)
        #expect(registry.openCount == 0)
        #expect(database.check() == [])
    }

    @Test("free pages are found in runs, and the next search continues after the last result")
    func freePages() {
        var free = FreePages()
        free.insert(PageRun(first: 10, count: 3))
        free.insert(PageRun(first: 60, count: 10))
        free.insert(PageRun(first: 11, count: 1))
        #expect(free.count == 13)
        let taken = [4, 1, 3, 3, 3].map { free.take($0) }
        #expect(taken == [60, 64, 65, 10, nil])
        #expect(free.count == 2)
        free.insert(PageRun(first: 70, count: 1))
        let rest = [3, 1].map { free.take($0) }
        #expect(rest == [68, nil])
        #expect(free.count == 0)
    }

    @Test("pages before a limit are found, from the lowest on, and those at the end")
    func lowFreePages() {
        var free = FreePages()
        for first: UInt64 in [10, 20, 30, 64] { free.insert(PageRun(first: first, count: 4)) }
        let limited = [(2, 30), (4, 20), (4, 30), (4, 30)].map { free.take($0, before: $1) }
        #expect(limited == [10, nil, 20, nil])
        free.rewind()
        let lowest = free.take(1)
        #expect(lowest == 12)
        let tails = [68, 69, 64].map { free.takeTail(before: $0) }
        #expect(tails == [PageRun(first: 64, count: 4), nil, nil])
        #expect(free.count == 5)
    }
}
