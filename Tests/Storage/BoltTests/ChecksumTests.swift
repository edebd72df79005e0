//  With checksums, corruption is either harmless or reported, however the data is read.

import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct ChecksumTests {
    private static let pageSize = 1024

    private func scrub(_ database: Database) throws {
        var scrub = PageScrub()
        while !scrub.isComplete {
            try scrub.advance(by: 20_000, in: database.readTransactions.pin())
        }
    }

    private func send(_ database: Database) throws {
        let image = VerifiedImage(database.readTransactions.pin())
        var part = [UInt8](repeating: 0, count: 5_000)
        for offset in stride(from: 0, to: database.highWaterBytes, by: part.count) {
            _ = try part.withUnsafeMutableBytes { try image.read(at: offset, into: $0) }
        }
    }

    private func fails(_ body: () throws -> Void) -> Bool { (try? body()) == nil }

    /// Whether every lookup returns the right value, or no value together with a report of
    /// corruption.
    private func lookupsAreRight(_ database: Database, _ model: Model) -> Bool {
        model.allSatisfy { name, values in
            let bucket = database.readTransactions.pin().bucket(name)
            var hint = LookupHint()
            return values.allSatisfy { key, value in
                let fast = key.withUnsafeBytes { bucket?.value(of: $0, &hint) }
                return [fast.map { Bytes(Array($0)) }, bucket?.get(key)].allSatisfy {
                    $0 == value || $0 == nil && database.readTransactions.corruption != nil
                }
            }
        }
    }

    @Test(
        "an unreadable sector fails an image only if its page is in use", arguments: [false, true])
    func unreadableSector(hasChecksums: Bool) throws {
        let original = try CorruptionTests.soundImage(seed: 1, hasChecksums: hasChecksums)
        var outcomes: Set<Bool> = []
        for page in 2..<min(60, original.count / Self.pageSize) {
            let disk = SimulatedDisk(["/db": original])
            let database = try Database.open(path: "/db", in: disk)
            var check = ConsistencyCheck(database.readTransactions.pin())
            #expect(check.run().isEmpty)
            guard page * Self.pageSize < database.highWaterBytes else { break }
            disk.corrupt("/db", at: page * Self.pageSize, with: nil)
            let isUsed = check.used.contains(UInt64(page))
            #expect(fails { try send(database) } == isUsed)
            #expect((database.readTransactions.corruption != nil) == isUsed)
            outcomes.insert(isUsed)
        }
        #expect(outcomes.count == 2)
    }

    @Test(
        "flipped bits, zeroed and misdirected sectors of an open file give no wrong data",
        arguments: [false, true])
    func randomCorruption(isFromEtcd: Bool) throws {
        let original =
            try isFromEtcd
            ? GoldenTests.content("etcd-3.5")
            : CorruptionTests.soundImage(seed: 1, hasChecksums: true)
        let source = try Database.open(path: "/db", in: SimulatedDisk(["/db": original]))
        try source.addChecksums()
        let intact = try image(of: source.readTransactions.pin())
        let model = contents(of: source.readTransactions.pin())
        var random = RandomSource(seed: 2)
        var found = 0
        for _ in 0..<100 {
            let disk = SimulatedDisk(["/db": intact])
            let database = try Database.open(path: "/db", in: disk)
            var bytes = intact
            let start = 8_192 + random.below(bytes.count / 512 - 16) * 512
            let other = random.below(bytes.count / 512) * 512
            switch random.below(4) {
            case 0: bytes[start..<start + 512] = ArraySlice(repeating: 0, count: 512)
            case 1: bytes[start..<start + 512] = intact[other..<other + 512]
            default: bytes[start + random.below(512)] ^= 1 << UInt8(random.below(8))
            }
            disk["/db"] = bytes
            #expect(lookupsAreRight(database, model))
            let read = contents(of: database.readTransactions.pin())
            #expect(
                read.allSatisfy { name, values in
                    values.allSatisfy { model[name]?[$0.key] == $0.value }
                })
            let isCorrupted = database.readTransactions.corruption != nil
            #expect(isCorrupted == (read != model))
            #expect(fails { try scrub(database) } == isCorrupted)
            #expect(fails { try send(database) } == isCorrupted)
            #expect(database.check().isEmpty != isCorrupted)
            if isCorrupted { found += 1 }
        }
        #expect(found > 10)
    }

    /// A database whose only bucket has one leaf, which is inline if `filler` is small.
    private func account(on disk: SimulatedDisk, filler: Int) throws -> Database {
        let database = try Database.open(path: "/db", in: disk)
        try SnapshotTests.put(database, "filler", Bytes([UInt8](repeating: 1, count: filler)))
        try SnapshotTests.put(database, "account", "balance=1000")
        return database
    }

    private func raiseBalance(on disk: SimulatedDisk) {
        disk["/db"]?.replace(Array("balance=1000".utf8), with: Array("balance=9000".utf8))
    }

    @Test(
        "a commit does not give corrupted data a new checksum", arguments: [10, 2_000],
        [false, true])
    func commit(filler: Int, isDuringTransaction: Bool) throws {
        let disk = SimulatedDisk()
        let database = try account(on: disk, filler: filler)
        let bucket = try #require(database.readTransactions.pin().bucket("key"))
        if !isDuringTransaction { raiseBalance(on: disk) }
        let transaction = database.beginWrite()
        transaction.put("key", key: "other", value: "1")
        raiseBalance(on: disk)
        #expect(throws: BoltError.self) { try transaction.commit() }
        #expect(database.readTransactions.corruption != nil)
        #expect(bucket.get("account") == nil)
    }

    @Test("a page whose last write the disk has lost is corrupted")
    func lostWrite() throws {
        let disk = SimulatedDisk()
        let database = try account(on: disk, filler: 2_000)
        func leaf() -> Int {
            Int(database.readTransactions.pin().bucket("key")?.root.number ?? 0) * 4_096
        }
        var earlier: [Int: ArraySlice<UInt8>] = [:]
        while earlier[leaf()] == nil {
            earlier[leaf()] = try disk.contents(of: "/db")[leaf()..<leaf() + 4_096]
            try SnapshotTests.put(database, "account", Bytes("balance=\(earlier.count)"))
        }
        let stale = try #require(earlier[leaf()])
        disk["/db"]?.replaceSubrange(stale.indices, with: stale)
        #expect(database.readTransactions.pin().bucket("key")?.get("account") == nil)
        #expect(fails { try scrub(database) })
    }

    @Test(
        "the scrub finds corruption in a meta page, unless a crash may have left it",
        arguments: [0, 4_096], [40, 88])
    func metaPages(page: Int, offset: Int) throws {
        let disk = SimulatedDisk()
        let database = try account(on: disk, filler: 10)
        disk["/db"]?[page + offset] ^= 1
        #expect(fails { try scrub(database) })
        database.close()
        let reopened = try Database.open(path: "/db", in: disk)
        #expect(reopened.readTransactions.pin().hasChecksums)
        try scrub(reopened)
    }

    @Test("a file of bbolt gets checksums, and keeps its content", arguments: GoldenTests.names)
    func foreignFile(name: String) throws {
        let database = try GoldenTests.open(name)
        #expect(!database.readTransactions.pin().hasChecksums)
        try database.addChecksums()
        #expect(database.readTransactions.pin().hasChecksums)
        #expect(
            try goHash(of: database.readTransactions.pin()).hash == GoldenTests.status(name).hash)
        #expect(database.check() == [])
    }

    @Test("the image of a file without checksums can be sent and opened")
    func imageWithoutChecksums() throws {
        let source = try GoldenTests.open("bbolt-4096")
        try send(source)
        let disk = SimulatedDisk(["/db": try image(of: source.readTransactions.pin())])
        let copy = try Database.open(path: "/db", in: disk)
        #expect(!copy.readTransactions.pin().hasChecksums)
        #expect(copy.check() == [])
        #expect(
            contents(of: copy.readTransactions.pin()) == contents(of: source.readTransactions.pin())
        )
    }

    @Test("a scrub of a real file between commits and their fsyncs finds nothing")
    func noFalseAlarm() throws {
        let directory = TemporaryDirectory()
        var options = BoltOptions()
        options.pageSize = Self.pageSize
        let database = try Database.open(
            path: directory.path + "/db", in: PosixFileSystem(), options: options)
        var changes = Changes(seed: 3)
        var model: Model = [:]
        var (scrub, passes) = (PageScrub(), 0)
        for _ in 0..<40 {
            let transaction = database.beginWrite()
            _ = changes.apply(100, to: transaction, &model)
            if changes.random.oneIn(8) { changes.empty(transaction, &model) }
            transaction.relocate(changes.tail(of: database))
            let sync = try transaction.commitUnsynced(finished: { _ in })
            try scrub.advance(by: 20_000, in: database.readTransactions.pin())
            if let sync { try database.finish(sync) }
            if scrub.isComplete {
                scrub = PageScrub()
                passes = passes + 1
            }
        }
        #expect(passes > 1)
        withExtendedLifetime(directory) {}
    }
}
