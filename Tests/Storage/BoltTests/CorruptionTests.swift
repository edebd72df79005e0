//  Corrupted files without checksums cause errors or wrong data, but no crash and no endless walk.
//  The files are real, because an access outside of the mapping ends the process.

import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct CorruptionTests {
    /// A file with deep trees, exactly as long as its content.
    static func soundImage(seed: UInt64, hasChecksums: Bool = false) throws -> [UInt8] {
        var options = BoltOptions()
        options.pageSize = 1024
        let database = try Database.open(path: "/db", in: SimulatedDisk(), options: options)
        var changes = Changes(seed: seed)
        var model: Model = [:]
        for _ in 0..<6 {
            let transaction = database.beginWrite()
            _ = changes.apply(300, to: transaction, &model)
            try transaction.commit()
        }
        let disk = SimulatedDisk(["/db": try image(of: database.readTransactions.pin())])
        if !hasChecksums { try Database.removeChecksums(path: "/db", in: disk) }
        return try disk.contents(of: "/db")
    }

    /// Calls every function of a reader.
    static func read(_ reader: ReadTransaction, _ changes: inout Changes) -> Int {
        _ = reader.check()
        var steps = 0
        for name in reader.bucketNames + Changes.buckets {
            guard let bucket = reader.bucket(name) else { continue }
            for _ in 0..<20 { _ = bucket.get(changes.key()) }
            _ = bucket.prefetchLeaves(of: (0..<16).map { _ in changes.key() })
            var cursor = bucket.makeCursor()
            var isThere = cursor.first()
            while isThere {
                steps += cursor.key.count + cursor.value.count > 0 ? 1 : 0
                isThere = cursor.next()
            }
            _ = changes.key().withUnsafeBytes { cursor.seek($0) }
        }
        return steps
    }

    /// Makes changes without checking for corruption.
    static func change(_ database: Database, _ changes: inout Changes) throws(BoltError) {
        for _ in 0..<3 {
            let transaction = database.beginWrite()
            for name in Changes.buckets {
                transaction.createBucketIfMissing(name)
                for _ in 0..<30 {
                    transaction.put(name, key: changes.key(), value: changes.value())
                    _ = transaction.delete(name, key: changes.key())
                    _ = transaction.get(name, key: changes.key())
                }
            }
            try transaction.commit()
        }
    }

    @Test("flipped bits cause errors or wrong data, but no crash", arguments: 1...6)
    func flippedBits(seed: UInt64) throws {
        let intact = try CorruptionTests.soundImage(seed: seed)
        let directory = TemporaryDirectory()
        let path = directory.path + "/db"
        var changes = Changes(seed: seed)
        var rejected = 0
        var noticed = 0
        for _ in 0..<50 {
            var bytes = intact
            for _ in 0...changes.random.below(4) {
                // Mostly in the first part of a page, which contains the numbers.
                let page = changes.random.below(bytes.count / 1024)
                let place = changes.random.below(changes.random.oneIn(3) ? 1024 : 120)
                bytes[page * 1024 + place] ^= 1 << UInt8(changes.random.below(8))
            }
            try PosixFileSystem().write(bytes, to: path)
            do throws(BoltError) {
                let database = try Database.open(path: path, in: PosixFileSystem())
                _ = CorruptionTests.read(database.readTransactions.pin(), &changes)
                if database.readTransactions.corruption != nil { noticed += 1 }
                try CorruptionTests.change(database, &changes)
                _ = CorruptionTests.read(database.readTransactions.pin(), &changes)
                database.close()
            } catch {
                rejected += 1
            }
        }
        #expect(rejected > 0)
        #expect(noticed > 0)
    }

    @Test("misplaced and random pages cause errors or wrong data, but no crash", arguments: 1...4)
    func strayPages(seed: UInt64) throws {
        let intact = try CorruptionTests.soundImage(seed: seed)
        let directory = TemporaryDirectory()
        let path = directory.path + "/db"
        var changes = Changes(seed: seed)
        for _ in 0..<30 {
            var bytes = intact
            let page = 2 + changes.random.below(bytes.count / 1024 - 2)
            let other = 2 + changes.random.below(bytes.count / 1024 - 2)
            // With the correct page number, so that the first check does not detect it.
            for offset in 8..<1024 {
                bytes[page * 1024 + offset] =
                    seed % 2 == 0
                    ? intact[other * 1024 + offset]
                    : offset < 10
                        ? [2, 1][changes.random.below(2)] * UInt8(9 - offset)
                        : UInt8(changes.random.below(256))
            }
            try PosixFileSystem().write(bytes, to: path)
            do throws(BoltError) {
                let database = try Database.open(path: path, in: PosixFileSystem())
                #expect(CorruptionTests.read(database.readTransactions.pin(), &changes) < 1 << 20)
                try CorruptionTests.change(database, &changes)
                database.close()
            } catch {
                #expect(error.description.contains(path))
            }
        }
    }

    @Test("a cycle of pages is detected")
    func cycle() throws {
        let disk = SimulatedDisk(["/db": try GoldenTests.content("bbolt-4096")])
        let database = try Database.open(path: "/db", in: disk)
        let reader = database.readTransactions.pin()
        let bucket = try #require(reader.bucket("large"))
        #expect(bucket.get("overflow") != nil)
        // A branch that is its own child. Opening the file would have detected it.
        let number = bucket.root.number
        let branch = Int(number) * 4096
        let header = try #require(disk["/db"])[branch..<branch + 12]
        #expect(header[branch + 8] == 1)
        for element in 0..<Int(header[branch + 10]) {
            disk.store(number, at: branch + 16 + element * 16 + 8)
        }
        #expect(reader.check() != [])
        #expect(bucket.get("overflow") == nil)
        var cursor = bucket.makeCursor()
        let isThere = cursor.first()
        #expect(!isThere)
        #expect(database.readTransactions.corruption != nil)
        let transaction = database.beginWrite()
        transaction.put("large", key: "x", value: "y")
        #expect(throws: BoltError.self) { try transaction.commit() }
        database.close()
        #expect(throws: BoltError.self) { _ = try Database.open(path: "/db", in: disk) }
    }

    @Test(
        "the check names what is wrong with a page, and a scan is complete or reports it",
        arguments: [
            (false, 10, 0, "a branch without children"), (false, 20, 0, "a key of 0 bytes"),
            (false, 20, 0xFFFF, "outside of the page"), (false, 24, 0xFFFF, "outside of the file"),
            (true, 10, 0, "an empty leaf"), (true, 28, 0xFFFF, "outside of the page"),
        ] as [(Bool, Int, UInt16, String)])
    func malformedPage(isLeaf: Bool, offset: Int, value: UInt16, problem: String) throws {
        let disk = SimulatedDisk()
        let writer = try Database.open(path: "/db", in: disk)
        let transaction = writer.beginWrite()
        transaction.createBucketIfMissing("key")
        for number in 100..<500 { transaction.put("key", key: Bytes("\(number)"), value: "value") }
        try transaction.commit()
        writer.close()
        try Database.removeChecksums(path: "/db", in: disk)
        let database = try Database.open(path: "/db", in: disk)
        let reader = database.readTransactions.pin()
        let intact = contents(of: reader)
        let bucket = try #require(reader.bucket("key"))
        let branch = try #require(bucket.rootPage)
        let page = isLeaf ? branch.child(0) : bucket.root.number
        disk.store(value, at: Int(page) * 4_096 + offset)
        let problems = database.check()
        #expect(problems.contains { $0.hasSuffix(problem) }, "\(problems)")
        let isComplete = contents(of: reader) == intact
        #expect(isComplete || database.readTransactions.corruption != nil)
        // None of these may crash.
        var changes = Changes(seed: 1)
        _ = CorruptionTests.read(reader, &changes)
        _ = reader.findTail(from: 0, count: 10)
        _ = try? UnlockedReader.contents(ofBucket: "key", path: "/db", in: disk)
        try? CorruptionTests.change(database, &changes)
    }
}
