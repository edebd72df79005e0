//  Leaves of many pages: which changes write them again.

import Bolt
import RuntimeCore
import TestSupport
import Testing

@Suite("Large values", .oneAtATime)
struct LargeValueTests {
    private static func value(_ number: Int, count: Int = 100_000) -> Bytes {
        Bytes([UInt8](repeating: UInt8(truncatingIfNeeded: number), count: count))
    }

    @Test("a value that is appended in a commit of its own is written once")
    func appends() throws {
        let database = try Database.open(path: "/db", in: SimulatedDisk())
        // Keeps freed pages from being reused, so that the file grows by all that is written.
        let reader = database.readTransactions.pin()
        var model: Model = ["key": [:]]
        for number in 100..<140 {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            transaction.put("key", key: Bytes("\(number)"), value: Self.value(number))
            model["key"]![Bytes("\(number)")] = Self.value(number)
            try transaction.commit()
        }
        #expect(database.highWaterBytes < 40 * 100_000 * 12 / 10)
        #expect(database.highWaterBytes - database.freeBytes < 40 * 100_000 * 104 / 100)
        #expect(contents(of: reader).isEmpty)
        #expect(contents(of: database.readTransactions.pin()) == model)
        #expect(database.check() == [])
    }

    @Test("appends beside other changes of the same leaves", arguments: 0..<10)
    func mixed(seed: Int) throws {
        let disk = SimulatedDisk()
        let database = try Database.open(path: "/db", in: disk)
        var random = RandomSource(seed: UInt64(seed))
        var model: Model = ["key": [:]]
        var end = 1_000
        for round in 0..<60 {
            let transaction = database.beginWrite()
            transaction.createBucketIfMissing("key")
            for _ in 0...random.below(4) {
                end += 2
                // The next key, or one that is among or between the last ones.
                let key = Bytes("\(random.oneIn(2) ? end : end + 1 - random.below(12))")
                if random.oneIn(4) {
                    _ = transaction.delete("key", key: key)
                    model["key"]![key] = nil
                } else {
                    let value = Self.value(round, count: random.oneIn(3) ? 10 : 70_000)
                    transaction.put("key", key: key, value: value)
                    model["key"]![key] = value
                }
            }
            try transaction.commit()
            try #require(database.check() == [])
        }
        database.close()
        let reopened = try Database.open(path: "/db", in: disk)
        #expect(contents(of: reopened.readTransactions.pin()) == model)
    }
}
