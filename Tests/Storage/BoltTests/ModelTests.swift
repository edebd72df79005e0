//  Transactions, rollbacks, restarts and readers, compared with a sorted map.

import Bolt
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct ModelTests {
    static let path = "/db"

    /// A database and its model.
    final class ModelRun {
        let disk = SimulatedDisk()
        var options = BoltOptions()
        var database: Database
        var changes: Changes
        var model: Model = [:]
        /// Read transactions and their expected content.
        var pinned: [(reader: ReadTransaction, model: Model)] = []

        init(seed: UInt64) throws {
            changes = Changes(seed: seed)
            options.pageSize = [1_024, 4_096, 16_384, 65_536][Int(seed % 4)]
            // Small enough that the file outgrows its mapping.
            options.mappingBytes = 64 << 10
            database = try Database.open(path: path, in: disk, options: options)
        }

        func step() throws {
            let transaction = database.beginWrite()
            var next = model
            #expect(changes.apply(changes.random.below(400), to: transaction, &next) == [])
            if changes.random.oneIn(12) { changes.empty(transaction, &next) }
            transaction.relocate(changes.tail(of: database))
            if changes.random.oneIn(6) {
                transaction.rollback()
            } else {
                try transaction.commit()
                model = next
            }
            if changes.random.oneIn(4) { pinned.append((database.readTransactions.pin(), model)) }
            if pinned.count > 3 || changes.random.oneIn(5), !pinned.isEmpty {
                let (reader, expected) = pinned.remove(at: changes.random.below(pinned.count))
                #expect(contents(of: reader) == expected)
                #expect(reader.check() == [])
            }
            if changes.random.oneIn(10) {
                // Read transactions end with the process.
                pinned = []
                database.close()
                database = try Database.open(path: path, in: disk, options: options)
            }
            #expect(database.check() == [])
            #expect(contents(of: database.readTransactions.pin()) == model)
            #expect(database.readTransactions.corruption == nil)
        }

        func checkLookups() {
            let reader = database.readTransactions.pin()
            for name in model.keys.sorted() {
                let bucket = reader.bucket(name)!
                let keys = model[name]!.keys.sorted()
                for _ in 0..<50 {
                    let key = changes.key()
                    #expect(bucket.get(key) == model[name]![key])
                    var cursor = bucket.makeCursor()
                    let found = key.withUnsafeBytes { cursor.seek($0) }
                    #expect(
                        (found ? Bytes(Array(cursor.key)) : nil) == keys.first { $0 >= key })
                }
                var cursor = bucket.makeCursor()
                var inOrder: [Bytes] = []
                var isThere = cursor.first()
                while isThere {
                    inOrder.append(Bytes(Array(cursor.key)))
                    isThere = cursor.next()
                }
                #expect(inOrder == keys)
            }
        }
    }

    @Test("random changes have the same result as on a sorted map", arguments: 1...4)
    func sortedMap(seed: UInt64) throws {
        let run = try ModelRun(seed: seed)
        for _ in 0..<40 {
            try run.step()
            run.checkLookups()
        }
    }

    @Test("a leaf that one transaction fills in random order is split and stays sorted")
    func hugeLeaf() throws {
        let disk = SimulatedDisk()
        let database = try Database.open(path: ModelTests.path, in: disk)
        var random = RandomSource(seed: 1)
        var model: Model = ["key": [:]]
        let transaction = database.beginWrite()
        transaction.createBucketIfMissing("key")
        for _ in 0..<20_000 {
            let key = Bytes(String(random.below(1 << 40)))
            transaction.put("key", key: key, value: "v")
            model["key"]![key] = "v"
        }
        try transaction.commit()
        #expect(database.check() == [])
        #expect(contents(of: database.readTransactions.pin()) == model)
    }

    @Test("keys of the maximum length produce a valid tree")
    func longKeys() throws {
        let database = try Database.open(path: ModelTests.path, in: SimulatedDisk())
        let transaction = database.beginWrite()
        transaction.createBucketIfMissing("key")
        for number in 0..<40 {
            let key = [UInt8(number)] + [UInt8](repeating: 1, count: 32_767)
            transaction.put("key", key: Bytes(key), value: "v")
        }
        try transaction.commit()
        #expect(database.check() == [])
        let bucket = try #require(database.readTransactions.pin().bucket("key"))
        #expect(bucket.get(Bytes([7] + [UInt8](repeating: 1, count: 32_767))) == "v")
    }

    @Test("an empty transaction writes nothing")
    func emptyTransaction() throws {
        let disk = SimulatedDisk()
        let database = try Database.open(path: ModelTests.path, in: disk)
        disk.reject([.write, .resize, .sync])
        try database.beginWrite().commit()
        #expect(database.readTransactions.pin().transactionID == 1)
    }

    @Test("a released transaction is rolled back")
    func abandonedTransaction() throws {
        let database = try Database.open(path: ModelTests.path, in: SimulatedDisk())
        do {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
        }
        try database.beginWrite().commit()
        #expect(database.readTransactions.pin().bucketNames == [])
    }
}
