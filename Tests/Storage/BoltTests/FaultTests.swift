//  Full disks, failing fsyncs, locks and invalid files.

import RuntimeCore
import TestSupport
import Testing

@testable import Bolt

@Suite(.oneAtATime) struct FaultTests {
    static let path = "/db"

    /// A database with one committed key.
    static func database(_ disk: SimulatedDisk) throws -> Database {
        let database = try Database.open(path: path, in: disk)
        let transaction = database.beginWrite()
        transaction.createBucketIfMissing("key")
        transaction.put("key", key: "a", value: "1")
        try transaction.commit()
        return database
    }

    static func large(_ database: Database) -> WriteTransaction {
        let transaction = database.beginWrite()
        for number in 0..<2_000 {
            transaction.put(
                "key", key: Bytes("k\(number)"),
                value: Bytes([UInt8](repeating: 1, count: number % 900)))
        }
        return transaction
    }

    static func kind(_ error: BoltError?) -> FileError.Kind? {
        if case .file(let error) = error { error.kind } else { nil }
    }

    @Test("a full disk fails the commit, and the same transaction succeeds later")
    func fullDiskThenRoom() throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let free = database.freeBytes
        let transaction = FaultTests.large(database)
        var finished: [CommitPart] = []
        for writes in 0..<2 {
            disk.reject([.write], after: writes)
            let error = #expect(throws: BoltError.self) {
                try transaction.commit { finished.append($0) }
            }
            #expect(FaultTests.kind(error) == .noSpace)
            #expect(contents(of: database.readTransactions.pin()) == ["key": ["a": "1"]])
        }
        #expect(database.freeBytes <= free)
        disk.intercept = nil
        try transaction.commit { finished.append($0) }
        // Only the write is repeated.
        #expect(finished == [.merging, .placing, .writing])
        #expect(database.check() == [])
        #expect(contents(of: database.readTransactions.pin())["key"]?.count == 2_001)
    }

    @Test("after the fsync of a meta page has failed, the next startup reads only what is durable")
    func metaPageOnlyInCache() throws {
        let disk = SimulatedDisk()
        disk.failsLikeLinux = true
        let transaction = try FaultTests.database(disk).beginWrite()
        transaction.put("key", key: "a", value: "2")
        disk.reject([.sync], after: 1, with: .inputOutput)
        #expect(throws: BoltError.self) { try transaction.commit() }
        disk.intercept = nil
        disk.endProcess()
        let started = contents(
            of: try Database.open(path: Self.path, in: disk).readTransactions.pin())
        disk.losePower()
        let durable = contents(
            of: try Database.open(path: Self.path, in: disk).readTransactions.pin())
        #expect(started == durable)
    }

    @Test("a deferred fsync that fails is reported, and later commits fail", arguments: 0..<2)
    func lateFsync(syncs: Int) throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let transaction = database.beginWrite()
        transaction.put("key", key: "a", value: "2")
        let sync = try #require(try transaction.commitUnsynced(finished: { _ in }))
        disk.reject([.sync], after: syncs, with: .inputOutput)
        sync.run()
        disk.intercept = nil
        let error = #expect(throws: BoltError.self) { try database.finish(sync) }
        #expect(FaultTests.kind(error) == .inputOutput)
        #expect(contents(of: database.readTransactions.pin()) == ["key": ["a": "2"]])
        let next = database.beginWrite()
        next.put("key", key: "a", value: "3")
        #expect(throws: BoltError.abandoned(path: FaultTests.path)) { try next.commit() }
    }

    @Test("an fsync after the close writes nothing")
    func fsyncAfterClose() throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let transaction = database.beginWrite()
        transaction.put("key", key: "a", value: "2")
        let sync = try #require(try transaction.commitUnsynced(finished: { _ in }))
        database.close()
        disk.intercept = { operation in
            Issue.record("\(operation.kind)")
            return nil
        }
        sync.run()
        disk.intercept = nil
        let again = try Database.open(path: FaultTests.path, in: disk)
        #expect(contents(of: again.readTransactions.pin()) == ["key": ["a": "1"]])
        #expect(again.check() == [])
    }

    @Test("after a failed write of a commit, the file has the old or the new state")
    func everyWrite() throws {
        var outcomes: [Bytes?] = []
        var kinds: [FileError.Kind?] = []
        for writes in 0..<20 {
            let disk = SimulatedDisk()
            let database = try FaultTests.database(disk)
            let transaction = FaultTests.large(database)
            transaction.put("key", key: "a", value: "2")
            disk.reject([.write], after: writes)
            do throws(BoltError) {
                try transaction.commit()
                #expect(database.check() == [])
                break
            } catch {
                kinds.append(FaultTests.kind(error))
            }
            #expect(contents(of: database.readTransactions.pin()) == ["key": ["a": "1"]])
            database.close()
            disk.intercept = nil
            let again = try Database.open(path: FaultTests.path, in: disk)
            #expect(again.check() == [])
            outcomes.append(again.readTransactions.pin().bucket("key")?.get("a"))
        }
        // The last write is the meta page. The disk stores its first half, which contains the meta
        // data.
        #expect(outcomes.count >= 2)
        #expect(outcomes.dropLast().allSatisfy { $0 == "1" })
        #expect(outcomes.last == "2")
        // This error cannot be retried.
        #expect(kinds.dropLast().allSatisfy { $0 == .noSpace })
        #expect(kinds.last == .inputOutput)
    }

    @Test("a file that cannot grow fails the commit, and smaller commits succeed")
    func noGrowth() throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let before = (database.highWaterBytes, database.freeBytes)
        disk.capacity = 40 << 10
        let transaction = FaultTests.large(database)
        let error = #expect(throws: BoltError.self) { try transaction.commit() }
        #expect(FaultTests.kind(error) == .noSpace)
        transaction.rollback()
        #expect((database.highWaterBytes, database.freeBytes) == before)
        #expect(database.check() == [])
        for number in 0..<20 {
            let transaction = database.beginWrite()
            transaction.put("key", key: "a", value: Bytes("\(number)"))
            try transaction.commit()
        }
        #expect(database.highWaterBytes <= disk.capacity)
        #expect(contents(of: database.readTransactions.pin()) == ["key": ["a": "19"]])
        // The last pages of the disk are used, although a whole extension does not fit.
        disk.capacity = 100 << 10
        let last = database.beginWrite()
        last.put("key", key: "b", value: Bytes([UInt8](repeating: 2, count: 30 << 10)))
        try last.commit()
        #expect(database.check() == [])
    }

    @Test("after a failed fsync commits fail, and readers continue", arguments: 0..<2)
    func failedFsync(syncsLeft: Int) throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let transaction = database.beginWrite()
        transaction.put("key", key: "a", value: "2")
        disk.reject([.sync], after: syncsLeft, with: .inputOutput)
        let error = #expect(throws: BoltError.self) { try transaction.commit() }
        #expect(FaultTests.kind(error) == .inputOutput)
        disk.intercept = nil
        #expect(throws: BoltError.abandoned(path: FaultTests.path)) { try transaction.commit() }
        transaction.rollback()
        let another = database.beginWrite()
        another.put("key", key: "a", value: "3")
        #expect(throws: BoltError.abandoned(path: FaultTests.path)) { try another.commit() }
        another.rollback()
        #expect(contents(of: database.readTransactions.pin()) == ["key": ["a": "1"]])
        database.close()
        let again = try Database.open(path: FaultTests.path, in: disk)
        #expect(again.check() == [])
        // Either meta page can be on the device; both are valid.
        let value = contents(of: again.readTransactions.pin())["key"]?["a"]
        #expect(value == (syncsLeft == 0 ? "1" : "2"))
    }

    @Test("a file has one owner at a time")
    func locked() throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let error = #expect(throws: BoltError.self) {
            try Database.open(path: FaultTests.path, in: disk)
        }
        #expect(FaultTests.kind(error) == .locked)
        database.close()
        #expect(throws: Never.self) { try Database.open(path: FaultTests.path, in: disk) }
    }

    @Test("an empty file becomes a database, as after a crash of bbolt")
    func emptyFile() throws {
        let database = try Database.open(
            path: FaultTests.path, in: SimulatedDisk([FaultTests.path: []]))
        #expect(database.check() == [])
        #expect(database.highWaterBytes == 4 * 4096)
    }

    @Test("files that are not databases or are truncated are rejected")
    func invalidFiles() throws {
        for content in [
            [UInt8](repeating: 0, count: 65_536), Array("#!/bin/sh".utf8),
            Array(try GoldenTests.content("etcd-3.5").dropLast(4096 * 4)),
        ] {
            let error = #expect(throws: BoltError.self) {
                try Database.open(
                    path: FaultTests.path, in: SimulatedDisk([FaultTests.path: content]))
            }
            guard case .notDatabase(FaultTests.path, _)? = error else {
                Issue.record("\(String(describing: error))")
                continue
            }
        }
    }

    @Test("the constants of the format are checked", arguments: [0, 4, 8, 40, 48])
    func metaFields(offset: Int) throws {
        let disk = SimulatedDisk()
        let database = try FaultTests.database(disk)
        let newest = database.readTransactions.pin().meta
        database.close()
        disk.store(UInt8(0xFF), at: Int(newest.transactionID % 2) * 4096 + 16 + offset)
        let older = try Database.open(path: FaultTests.path, in: disk)
        #expect(older.readTransactions.pin().transactionID == newest.transactionID - 1)
    }
}
