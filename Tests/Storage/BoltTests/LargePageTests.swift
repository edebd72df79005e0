//  Pages of 16 and 64 KiB, as etcd writes them on some arm64 hosts: the limits of reads are bytes.

import Bolt
import RuntimeCore
import TestSupport
import Testing

@Suite("Large pages", .oneAtATime)
struct LargePageTests {
    static let pageSizes = [16_384, 65_536]

    private let disk = SimulatedDisk()

    /// Returns a state with 4 MB of adjacent leaves below a single branch.
    private func filled(pageSize: Int) throws -> ReadTransaction {
        let database = try Database.open(
            path: "/db", in: disk, options: BoltOptions(pageSize: pageSize))
        let transaction = database.beginWrite()
        transaction.createBucketIfMissing("key")
        let value = Bytes([UInt8](repeating: 1, count: 4_000))
        for number in 100..<600 { transaction.put("key", key: Bytes("\(number)"), value: value) }
        try transaction.commit()
        _ = disk.takePrefetched("/db")
        return database.readTransactions.pin()
    }

    @Test("a step of the scrub reads about a megabyte", arguments: pageSizes)
    func scrubSteps(pageSize: Int) throws {
        let state = try filled(pageSize: pageSize)
        var scrub = PageScrub()
        while !scrub.isComplete {
            let before = scrub.bytes
            try scrub.advance(by: 1 << 20, in: state)
            #expect(scrub.bytes - before < 2 << 20)
        }
        #expect(scrub.bytes > 4_000_000)
    }

    @Test("a scan reads one megabyte ahead", arguments: pageSizes)
    func readAhead(pageSize: Int) throws {
        let bucket = try #require(try filled(pageSize: pageSize).bucket("key"))
        bucket.scan(from: .empty) { _, _ in true }
        let largest = withExtendedLifetime(bucket) { disk.takePrefetched("/db").map(\.count).max() }
        #expect(largest == 1 << 20)
    }

    @Test("a leaf is requested as a whole, because a fault may read less", arguments: pageSizes)
    func wholeLeaf(pageSize: Int) throws {
        let bucket = try #require(try filled(pageSize: pageSize).bucket("key"))
        func requestedBytes() -> Int {
            withExtendedLifetime(bucket) { disk.takePrefetched("/db").reduce(0) { $0 + $1.count } }
        }
        #expect(bucket.prefetchLeaves(of: ["300"]) == pageSize)
        #expect(requestedBytes() == pageSize)
        bucket.scan(from: "300") { _, _ in false }
        #expect(requestedBytes() == pageSize)
    }

    @Test("a leaf that one fault reads needs no request", arguments: pageSizes)
    func leafOfOneFault(pageSize: Int) throws {
        disk.kernelPageSize = pageSize
        let bucket = try #require(try filled(pageSize: pageSize).bucket("key"))
        #expect(bucket.prefetchLeaves(of: ["300"]) == pageSize)
        bucket.scan(from: "300") { _, _ in false }
        #expect(withExtendedLifetime(bucket) { disk.takePrefetched("/db") }.isEmpty)
    }
}
