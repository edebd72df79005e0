//  Files written by etcd 3.4, etcd 3.5 and bbolt: their content, and changes to it.

import Foundation
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct GoldenTests {
    static let directory = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "testdata")
    static let names = ["etcd-3.4", "etcd-3.5", "bbolt-4096", "bbolt-8192", "bbolt-65536"]

    /// bbolt's report on a file.
    struct Status: Decodable {
        let hash: UInt32
        let totalKey: Int
        var problems: Int?
    }

    static func content(_ name: String) throws -> [UInt8] {
        if let packed = try? Data(contentsOf: directory.appending(path: name + ".db.gz")) {
            return try Gzip.decompressed(Bytes([UInt8](packed)), bytesMax: 1 << 20)
        }
        return [UInt8](try Data(contentsOf: directory.appending(path: name + ".db")))
    }

    static func status(_ name: String) throws -> Status {
        try JSONDecoder().decode(
            Status.self, from: Data(contentsOf: directory.appending(path: name + ".json")))
    }

    static func open(_ name: String) throws -> Database {
        try Database.open(path: "/db", in: SimulatedDisk(["/db": try content(name)]))
    }

    @Test("a file written by bbolt is valid and has the expected content", arguments: names)
    func sameContent(name: String) throws {
        let database = try GoldenTests.open(name)
        #expect(database.check() == [])
        let (hash, keys) = goHash(of: database.readTransactions.pin())
        let expected = try GoldenTests.status(name)
        #expect(hash == expected.hash)
        #expect(keys == expected.totalKey)
    }

    @Test("the buckets and records of etcd are there", arguments: ["etcd-3.4", "etcd-3.5"])
    func etcdRecords(name: String) throws {
        let reader = try GoldenTests.open(name).readTransactions.pin()
        let buckets: Set<String> = [
            "alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members",
            "members_removed", "meta",
        ]
        #expect(Set(reader.bucketNames.map(\.text)) == buckets)
        #expect(reader.bucket("meta")?.get("consistent_index")?.count == 8)
        #expect(reader.bucket("cluster")?.get("clusterVersion")?.text == name.dropFirst(5) + ".0")
        #expect(reader.bucket("authUsers")?.get("maria") != nil)
        #expect(reader.bucket("authUsers")?.get("marib") == nil)
        // Revision 162 wrote the large value.
        let key = Bytes([0, 0, 0, 0, 0, 0, 0, 162, 0x5F, 0, 0, 0, 0, 0, 0, 0, 0])
        let record = try #require(reader.bucket("key")?.get(key))
        #expect(record.count > 24_000)
        #expect(record.text.contains("0123456789abcdef0123456789abcdef"))
    }

    @Test(
        "each page belongs to a tree or the stored free list, or is free",
        arguments: ["bbolt-4096", "bbolt-8192", "bbolt-65536"])
    func freeLists(name: String) throws {
        let database = try GoldenTests.open(name)
        let list = try #require(database.storedList)
        #expect(database.freeBytes > 0)
        let reader = database.readTransactions.pin()
        var check = ConsistencyCheck(reader)
        #expect(check.run() == [])
        for page in 2..<reader.meta.highWater where !(list.first..<list.end).contains(page) {
            #expect(database.free.contains(page) != check.used.contains(page))
        }
    }

    @Test("a wrong free list is detected", arguments: [false, true])
    func wrongFreeList(isTooLong: Bool) throws {
        let disk = SimulatedDisk(["/db": try GoldenTests.content("bbolt-4096")])
        let intact = try Database.open(path: "/db", in: disk)
        let list = try #require(intact.storedList)
        let meta = intact.readTransactions.pin().meta
        let free = intact.freeBytes
        intact.close()
        let page = Int(list.first) * 4096
        if isTooLong {
            // As if it extended over all following pages.
            let overflow = UInt32(meta.highWater - list.first - 1)
            disk.store(overflow, at: page + 12)
        } else {
            // As if only the root of the bucket directory were free.
            disk.store(UInt16(1), at: page + 10)
            disk.store(meta.rootPage, at: page + 16)
        }
        let database = try Database.open(path: "/db", in: disk)
        #expect(database.check() == [])
        if !isTooLong { #expect(database.freeBytes == free) }
        let model = contents(of: database.readTransactions.pin())
        for number in 0..<3 { try SnapshotTests.put(database, "a", Bytes("\(number)")) }
        #expect(database.check() == [])
        #expect(database.storedList == nil)
        let now = contents(of: database.readTransactions.pin())
        #expect(now.filter { $0.key != "key" } == model)
    }

    @Test("inline buckets can be read and changed")
    func inlineBuckets() throws {
        let database = try GoldenTests.open("bbolt-4096")
        #expect(database.readTransactions.pin().bucket("inline")?.get("name") == "small")
        #expect(database.readTransactions.pin().bucket("empty")?.makeCursor().key.count == 0)
        let first = database.beginWrite()
        first.put("large", key: "new", value: "1")
        #expect(first.get("inline", key: "round") == "3")
        try first.commit()
        #expect(database.readTransactions.pin().bucket("inline")?.get("round") == "3")
        let second = database.beginWrite()
        second.put("inline", key: "other", value: "2")
        second.put("empty", key: "one", value: "3")
        try second.commit()
        let reader = database.readTransactions.pin()
        #expect(reader.bucket("inline")?.get("round") == "3")
        #expect(reader.bucket("inline")?.get("other") == "2")
        #expect(reader.bucket("empty")?.get("one") == "3")
        #expect(database.check() == [])
    }

    @Test("a file written by bbolt can be changed", arguments: names)
    func changesToFilesOfGo(name: String) throws {
        let disk = SimulatedDisk(["/db": try GoldenTests.content(name)])
        var database = try Database.open(path: "/db", in: disk)
        var model = contents(of: database.readTransactions.pin())
        var changes = Changes(seed: 5)
        for _ in 0..<20 {
            let transaction = database.beginWrite()
            #expect(changes.apply(100, to: transaction, &model) == [])
            try transaction.commit()
            #expect(database.check() == [])
            database.close()
            database = try Database.open(path: "/db", in: disk)
            #expect(contents(of: database.readTransactions.pin()) == model)
        }
    }

    static let goTool = ProcessInfo.processInfo.environment["BOLT_GO"]

    static func runGo(_ arguments: String...) throws -> Status {
        let process = Process()
        process.executableURL = URL(filePath: goTool ?? "")
        process.arguments = arguments
        let output = Pipe()
        process.standardOutput = output
        try process.run()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        return try JSONDecoder().decode(Status.self, from: data)
    }

    @Test(
        "bbolt reads and changes files written here, and the reverse",
        .enabled(if: goTool != nil, "BOLT_GO names no program"), arguments: 1...4)
    func goReadsOurs(seed: UInt64) throws {
        let directory = TemporaryDirectory()
        let path = directory.path + "/db"
        var changes = Changes(seed: seed)
        let options = BoltOptions(pageSize: [1_024, 4_096, 16_384, 65_536][Int(seed % 4)])
        for round in 0..<6 {
            let database = try Database.open(path: path, in: PosixFileSystem(), options: options)
            #expect(database.check() == [])
            var model = contents(of: database.readTransactions.pin())
            for _ in 0..<4 {
                let transaction = database.beginWrite()
                #expect(changes.apply(300, to: transaction, &model) == [])
                if changes.random.oneIn(6) { changes.empty(transaction, &model) }
                transaction.relocate(changes.tail(of: database))
                try transaction.commit()
            }
            let own = goHash(of: database.readTransactions.pin())
            let copy = try image(of: database.readTransactions.pin())
            database.close()
            let status = try GoldenTests.runGo("check", path)
            #expect(status.problems == 0)
            #expect(status.hash == own.hash)
            #expect(status.totalKey == own.keys)
            try Data(copy).write(to: URL(filePath: path + ".copy"))
            let copied = try GoldenTests.runGo("check", path + ".copy")
            #expect(copied.problems == 0)
            #expect(copied.hash == own.hash)
            try PosixFileSystem().remove(path + ".copy")
            #expect(try GoldenTests.runGo("churn", path, "\(round)").problems == 0)
        }
    }
}
