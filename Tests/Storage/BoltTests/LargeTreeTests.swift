//  The shortcuts for large trees: opening without reading all leaves, scans that read ahead, and
//  lookups without a search.

import RuntimeCore
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct LargeTreeTests {
    private static let keys = 8 * FreeListLoader.leavesRead
    private static let pageSize = 1024
    private let disk = SimulatedDisk()

    private func key(_ number: Int) -> Bytes { Bytes("\(100_000 + number)") }

    /// A tree with free pages and with leaves of several pages between its ordinary leaves.
    private func filled() throws -> Database {
        var options = BoltOptions()
        options.pageSize = Self.pageSize
        let database = try Database.open(path: "/db", in: disk, options: options)
        var random = RandomSource(seed: 1)
        for step in [1, 37] {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            for number in stride(from: 0, to: Self.keys, by: step) {
                let count = random.oneIn(20) ? random.below(4_000) : 200
                let value = Array(repeating: UInt8(truncatingIfNeeded: number), count: count)
                transaction.put("key", key: key(number), value: Bytes(value))
            }
            try transaction.commit()
        }
        return database
    }

    /// The leaves of the tree, in the order of the file.
    private func leaves(of bucket: BucketView) -> [UInt64] {
        func leaves(below number: UInt64) -> [UInt64] {
            guard let page = bucket.transaction.space.unverifiedPage(number), !page.isLeaf else {
                return [number]
            }
            return (0..<page.count).flatMap { leaves(below: page.child($0)) }
        }
        return leaves(below: bucket.root.number).sorted()
    }

    @Test("exactly the free pages are found")
    func freePages() throws {
        let written = try filled()
        written.close()
        let opened = try Database.open(path: "/db", in: disk)
        #expect(opened.freeBytes == written.freeBytes)
        #expect(opened.check() == [])
    }

    @Test("a corrupted leaf that opening skips stays in use, and its reader reports it")
    func skippedLeaf() throws {
        let written = try filled()
        let all = leaves(of: try #require(written.readTransactions.pin().bucket("key")))
        let leaf = try #require(all.last { all.contains($0 + 1) })
        written.close()
        disk.store(UInt64(0), at: Int(leaf) * Self.pageSize)
        var options = BoltOptions()
        options.readsAllHeaders = true
        #expect(throws: BoltError.self) {
            _ = try Database.open(path: "/db", in: disk, options: options)
        }
        let opened = try Database.open(path: "/db", in: disk)
        #expect(opened.freeBytes == written.freeBytes)
        _ = contents(of: opened.readTransactions.pin())
        #expect(opened.readTransactions.corruption != nil)
    }

    @Test("a skipped leaf that claims the next page cannot free it")
    func oversizedLeaf() throws {
        let written = try filled()
        let reader = written.readTransactions.pin()
        let all = leaves(of: try #require(reader.bucket("key")))
        let leaf = try #require(all.last { all.contains($0 + 1) })
        let first = reader.space.unverifiedPage(leaf)?.element(0).map { Bytes(Array($0.key)) }
        written.close()
        disk.store(UInt32(1), at: Int(leaf) * Self.pageSize + 12)
        let opened = try Database.open(path: "/db", in: disk)
        let transaction = opened.beginWrite()
        transaction.put("key", key: try #require(first), value: "new")
        #expect(throws: BoltError.self) { try transaction.commit() }
    }

    @Test("a long scan requests its leaves before it reads them, and a short one none")
    func readAhead() throws {
        let database = try filled()
        let bucket = try #require(database.readTransactions.pin().bucket("key"))
        _ = disk.takePrefetched("/db")
        bucket.scan(from: key(100), to: key(105)) { _, _ in true }
        #expect(disk.takePrefetched("/db").isEmpty)
        var requested: Set<Int> = []
        var records = (all: 0, requested: 0)
        bucket.scan(from: .empty) { key, _ in
            let offset = Int(UInt(bitPattern: key.baseAddress) - bucket.transaction.space.address)
            records.all += 1
            if requested.contains(offset / Self.pageSize) { records.requested += 1 }
            for bytes in disk.takePrefetched("/db") {
                requested.formUnion(
                    bytes.lowerBound / Self.pageSize..<bytes.upperBound / Self.pageSize)
            }
            return true
        }
        // Not the first leaf of a branch, nor the end of an unusually long one.
        #expect(records.requested > records.all * 8 / 10)
    }

    @Test("a hint does not change the result of a lookup")
    func hints() throws {
        let database = try filled()
        let bucket = try #require(database.readTransactions.pin().bucket("key"))
        var random = RandomSource(seed: 2)
        var hint = LookupHint()
        var number = 0
        for _ in 0..<5_000 {
            number = random.oneIn(20) ? random.below(Self.keys + 500) : number + random.below(3)
            let found = key(number).withUnsafeBytes { bucket.value(of: $0, &hint) }
            #expect(found.map { Bytes(Array($0)) } == bucket.get(key(number)))
        }
    }

    @Test("a leaf of a deep tree that grows too large during a transaction keeps all its keys")
    func splitDuringTransaction() throws {
        let database = try Database.open(
            path: "/db", in: disk, options: BoltOptions(pageSize: Self.pageSize))
        var model: [Bytes: Bytes] = [:]
        // The later keys are less than the first key of each branch on their path.
        for numbers in [5_000..<6_000, 0..<4_200] {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            let keys = numbers.reversed().map { key($0) }
            for each in keys {
                transaction.put("key", key: each, value: each)
                model[each] = each
            }
            for index in stride(from: 0, to: keys.count, by: 100) {
                #expect(transaction.delete("key", key: keys[index]))
                model[keys[index]] = nil
            }
            try transaction.commit()
        }
        #expect(contents(of: database.readTransactions.pin())["key"] == model)
        #expect(database.check() == [])
    }
}
