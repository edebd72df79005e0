//  Files that become smaller: pages move towards the start, and the end is truncated.

import RuntimeCore
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct ShrinkTests {
    static let path = "/db"

    /// A database of which most was deleted; the rest is spread over the whole file.
    static func sparse(_ disk: SimulatedDisk, valueBytes: Int = 300) throws -> (Database, Model) {
        let database = try Database.open(path: path, in: disk)
        var model: Model = ["key": [:]]
        for batch in 0..<20 {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            for number in 0..<100 {
                let key = Bytes("k\(1_000 * number + batch)")
                let value = Bytes([UInt8](repeating: UInt8(batch), count: valueBytes + number))
                transaction.put("key", key: key, value: value)
                model["key"]![key] = value
            }
            try transaction.commit()
        }
        let transaction = database.beginWrite()
        for key in model["key"]!.keys.sorted() where !key.text.hasSuffix("5") {
            _ = transaction.delete("key", key: key)
            model["key"]![key] = nil
        }
        try transaction.commit()
        return (database, model)
    }

    /// Moves a few pages with each commit.
    static func shrink(_ database: Database, commits: Int) throws {
        for number in 0..<commits {
            let used = database.highWaterBytes - database.freeBytes
            let tail = database.readTransactions.pin().findTail(from: used * 9 / 8, count: 8)
            let transaction = database.beginWrite()
            if number % 2 == 0 { transaction.put("key", key: "k5", value: "5") }
            transaction.relocate(tail)
            try transaction.commit()
        }
    }

    @Test("a file shrinks nearly to the size of its content", arguments: [40, 300, 5_000])
    func shrinks(valueBytes: Int) throws {
        let disk = SimulatedDisk()
        var (database, model) = try ShrinkTests.sparse(disk, valueBytes: valueBytes)
        model["key"]!["k5"] = "5"
        let before = (content: database.highWaterBytes, file: disk[ShrinkTests.path]!.count)
        try ShrinkTests.shrink(database, commits: 200)
        let used = database.highWaterBytes - database.freeBytes
        #expect(database.highWaterBytes < used * 5 / 4 + 64 << 10)
        #expect(database.highWaterBytes < before.content / 2)
        #expect(disk[ShrinkTests.path]!.count <= before.file / 2)
        #expect(!database.isTruncatable)
        #expect(database.check() == [])
        #expect(contents(of: database.readTransactions.pin()) == model)
        database.close()
        database = try Database.open(path: ShrinkTests.path, in: disk)
        #expect(database.check() == [])
        #expect(contents(of: database.readTransactions.pin()) == model)
    }

    @Test("pages that have lost elements are merged if they fit together")
    func merges() throws {
        let database = try Database.open(path: ShrinkTests.path, in: SimulatedDisk())
        var used: [Int] = []
        // Four records fit into a page. One of them remains, then two, in every page.
        for removed in [[1, 2, 3], [0, 2]] {
            let filling = database.beginWrite()
            filling.createBucketIfMissing("key")
            filling.setSequentialFill("key")
            let keys = (0..<4_000).map { Bytes("\(10_000 * used.count + 10_000 + $0)") }
            let value = Bytes([UInt8](repeating: 1, count: 880))
            for key in keys { filling.put("key", key: key, value: value) }
            try filling.commit()
            let before = database.highWaterBytes - database.freeBytes
            let transaction = database.beginWrite()
            transaction.setSequentialFill("key")
            for (number, key) in keys.enumerated() where removed.contains(number % 4) {
                _ = transaction.delete("key", key: key)
            }
            try transaction.commit()
            used.append(before - (database.highWaterBytes - database.freeBytes))
        }
        #expect(used[0] > 740 * 4_096)
        #expect(used[1] > 490 * 4_096)
        #expect(database.check() == [])
    }

    @Test("the history of keys that are overwritten in random order keeps its pages filled")
    func randomOverwrites() throws {
        let database = try Database.open(path: ShrinkTests.path, in: SimulatedDisk())
        // Three records fit into a page, and no two pages with two each fit into one.
        let value = Bytes([UInt8](repeating: 1, count: 1_050))
        let key = { (revision: Int) in Bytes(String(10_000_000_000_000_000 + revision)) }
        let keys = 3_000
        var random = RandomSource(seed: 1)
        var newest = Array(0..<keys)
        for round in 0..<30 {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            transaction.setSequentialFill("key")
            for revision in round * keys / 10..<(round + 1) * keys / 10 {
                transaction.put("key", key: key(revision), value: value)
                guard revision >= keys else { continue }
                let chosen = random.below(keys)
                _ = transaction.delete("key", key: key(newest[chosen]))
                newest[chosen] = revision
            }
            try transaction.commit()
        }
        let pages = (database.highWaterBytes - database.freeBytes) / 4_096
        #expect(pages < keys / 3 * 115 / 100)
        #expect(database.check() == [])
        #expect(
            Set(contents(of: database.readTransactions.pin())["key"]!.keys) == Set(newest.map(key)))
    }

    @Test("the file keeps what its readers can access, and is truncated after them")
    func readers() throws {
        let disk = SimulatedDisk()
        let (database, model) = try ShrinkTests.sparse(disk)
        let before = disk[ShrinkTests.path]!.count
        var reader: ReadTransaction? = database.readTransactions.pin()
        try ShrinkTests.shrink(database, commits: 100)
        #expect(disk[ShrinkTests.path]!.count == before)
        #expect(contents(of: reader!) == model)
        let copy = SimulatedDisk([ShrinkTests.path: try image(of: reader!)])
        let opened = try Database.open(path: ShrinkTests.path, in: copy)
        #expect(opened.check() == [])
        #expect(contents(of: opened.readTransactions.pin()) == model)
        #expect(database.readTransactions.corruption == nil)
        reader = nil
        try ShrinkTests.shrink(database, commits: 100)
        #expect(disk[ShrinkTests.path]!.count < before)
    }

    @Test("a file that cannot be truncated stays longer")
    func noTruncation() throws {
        let disk = SimulatedDisk()
        let (database, _) = try ShrinkTests.sparse(disk)
        let before = disk[ShrinkTests.path]!.count
        disk.reject([.resize], with: .inputOutput)
        try ShrinkTests.shrink(database, commits: 100)
        #expect(disk[ShrinkTests.path]!.count == before)
        #expect(database.isTruncatable)
        disk.intercept = nil
        try ShrinkTests.shrink(database, commits: 1)
        #expect(disk[ShrinkTests.path]!.count < before)
        #expect(database.check() == [])
    }

    @Test(
        "two values share pages as in a file of bbolt, however many a commit has",
        arguments: [(1_940, 1), (5_040, 3), (9_040, 5)], [1, 7])
    func pageFill(value: (bytes: Int, pagesOfTwo: Int), batch: Int) throws {
        let database = try Database.open(path: ShrinkTests.path, in: SimulatedDisk())
        let value = (Bytes([UInt8](repeating: 1, count: value.bytes)), value.pagesOfTwo)
        for start in stride(from: 0, to: 280, by: batch) {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            transaction.setSequentialFill("key")
            for number in start..<start + batch {
                // As long as the key of a revision.
                let key = Bytes(String(10_000_000_000_000_000 + number))
                transaction.put("key", key: key, value: value.0)
            }
            try transaction.commit()
        }
        let pages = (database.highWaterBytes - database.freeBytes) / 4_096
        // Besides the leaves: meta pages, the root and a few branches.
        #expect(pages < 140 * value.1 + 10)
        #expect(database.check() == [])
    }

    /// Runs a shrinking database, and checks a copy of its disk after a crash at every operation.
    ///
    /// - Parameter sabotage: called before each operation.
    /// - Returns: the problems of all copies.
    private func crash(_ sabotage: @escaping (DiskOperation, SimulatedDisk) -> Void) throws
        -> Set<String>
    {
        let disk = SimulatedDisk()
        let (database, model) = try ShrinkTests.sparse(disk)
        var random = RandomSource(seed: 1)
        var problems: Set<String> = []
        disk.intercept = { operation in
            sabotage(operation, disk)
            for mode in CrashMode.allCases {
                let copy = SimulatedDisk(copying: disk)
                copy.crash(mode, random: &random)
                let pages = copy[ShrinkTests.path]!
                let highWater = ShrinkTests.metas(pages).map(\.highWater).max() ?? 0
                if highWater * 4_096 > pages.count {
                    problems.insert("the file is shorter than its high-water mark")
                }
                do throws(BoltError) {
                    let opened = try Database.open(path: ShrinkTests.path, in: copy)
                    problems.formUnion(opened.check())
                    var found = contents(of: opened.readTransactions.pin())
                    found["key"]!["k5"] = model["key"]!["k5"]
                    if found != model { problems.insert("content is missing") }
                } catch {
                    problems.insert("\(error)")
                }
            }
            return nil
        }
        let before = disk[ShrinkTests.path]!.count
        try ShrinkTests.shrink(database, commits: 60)
        #expect(disk[ShrinkTests.path]!.count < before)
        return problems
    }

    /// The valid meta pages.
    private static func metas(_ pages: [UInt8]) -> [Meta] {
        [0, 4_096].compactMap { offset in
            pages[offset..<offset + 4_096].withUnsafeBytes { Meta(page: $0) }
        }
    }

    @Test("after a crash at any point the file is intact and long enough for both meta pages")
    func crashes() throws {
        #expect(try crash { _, _ in } == [])
    }

    @Test("the crash test detects a truncation before the meta page is durable")
    func earlyTruncation() throws {
        var last: DiskOperation?
        let problems = try crash { operation, disk in
            defer { last = operation }
            // The meta page was written, but not fsynced.
            guard operation.kind == .sync, let last, last.kind == .write, last.offset < 8_192
            else { return }
            let newest = ShrinkTests.metas(disk[ShrinkTests.path]!)
                .max { $0.transactionID < $1.transactionID }!
            disk.truncateEarly(ShrinkTests.path, to: Int(newest.highWater) * 4_096)
        }
        #expect(problems.contains("the file is shorter than its high-water mark"))
    }
}
