//  The database file and the saved index. The targets add the checksums, which a fuzzer cannot
//  guess.

import Bolt
import EtcdBackend
import EtcdDataDirectory
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

@testable import EtcdMVCC

enum DatabaseFuzzing {
    private typealias Content = [Bytes: [Bytes: Bytes]]

    private static let path = "/db"
    private static let buckets = [Bytes("key"), Bytes("meta"), Bytes("new")]

    /// Checks, reads and changes the input as a database file. One that passes the check must still
    /// pass it after commits, and must contain their changes.
    static func pages(_ input: [UInt8]) -> Bool {
        if input.isEmpty { return false }
        let disk = ExactDisk()
        disk.store(withChecksums(input), at: path)
        _ = try? UnlockedReader.contents(ofBucket: buckets[0], path: path, in: disk)
        guard let before = read(disk) else { return false }
        var expected = before.content
        guard (try? change(&expected, on: disk)) != nil else { return false }
        let after = read(disk)
        guard before.problems.isEmpty else { return false }
        promise(after?.problems == [], "commits have corrupted the file: \(after?.problems ?? [])")
        promise(after?.content == expected, "the file has other content than was committed")
        return true
    }

    /// A member receives the input as the database of a snapshot at index 10, uses it as the only
    /// voter, and starts from it again.
    static func state(_ input: [UInt8]) -> Bool {
        let disk = ExactDisk()
        let received = DatabaseRecords.receivedPath(10, in: FuzzedMember.directory.snapshots)
        disk.store(withChecksums(input), at: received)
        guard (try? SnapshotDatabaseCheck.check(received, index: 10, in: disk)) != nil else {
            return false
        }
        let content = disk.files[received]
        disk.files[received] = nil
        let member = FuzzedMember.create(on: disk, members: [1, 2])
        disk.files[received] = content
        // Without data, as from etcd 3.8: the membership is that of the database.
        let snapshot = Snapshot(
            metadata: SnapshotMetadata(confState: ConfState(voters: [1]), index: 10, term: 2))
        member.receive(.messages([Message(.snapshot, to: 1, from: 2, term: 2, snapshot: snapshot)]))
        member.settle()
        member.use()
        let hasFailed = member.hasStopped
        member.kill()
        return FuzzedMember.start(on: disk) != nil && !hasFailed
    }

    /// Restores a store with revisions up to 6 from a saved index, and uses it.
    ///
    /// The input begins with what the database says about the file: its first and last revision,
    /// eight bytes each, and a part with removed revisions. Then come the number of keys, and the
    /// blocks with their lengths, two bytes each.
    static func savedIndex(_ input: [UInt8]) -> Bool {
        var input = FuzzInput(input)
        let disk = ExactDisk()
        let backend = succeeding {
            try Backend.open(
                path: path, in: disk, buckets: [StoreBuckets.key, StoreBuckets.meta],
                settings: Backend.Settings())
        }
        defer { backend.close() }
        let earlier = succeeding { try MVCCStore.open(backend: backend) }
        for key in ["a", "b", "a", "c", "b"] { put(Bytes(key), in: earlier) }

        let saved = SavedIndex(
            id: 1, first: Int64(bitPattern: input.number(bytes: 8)),
            last: Int64(bitPattern: input.number(bytes: 8)), scheduled: -1, finished: -1)
        backend.put(StoreBuckets.meta, key: SavedIndex.key, value: saved.bytes)
        backend.put(
            StoreBuckets.meta, key: Bytes(SavedIndex.removedPrefix + "0"),
            value: Bytes(input.part()))
        let keys = input.number(bytes: 2)
        var file = IndexFile.header(saved.id)
        var crc = CRC32C.checksum(Bytes(file))
        while !input.isEmpty {
            let block = input.part(lengthBytes: 2)
            crc = CRC32C.extend(crc, with: Bytes(block))
            file += littleEndian(UInt32(block.count)) + littleEndian(crc) + block
        }
        let files = IndexFiles(directory: "/index", in: disk)
        disk.store(file + IndexBlockEncoder.end(keys: keys, crc), at: files.path(saved.id))

        // The records are intact, so that they replace an index that cannot be used.
        let store = succeeding { try MVCCStore.open(backend: backend, savedIn: files) }
        guard store.hasSavedIndex else { return false }
        store.reader.readEverything()
        store.forEachLeaseAttachment { _, _ in }
        // Long keys split the leaves, and the compaction joins them again.
        for letter in "abcdefghijkl" {
            put(Bytes(String(letter)), in: store)
            put(Bytes(String(repeating: letter, count: 500)), in: store)
        }
        _ = try? store.deleteRange(DeleteRangeRequest(key: [0], rangeEnd: [0]), leases: NoLeases())
        put(Bytes("a"), in: store)
        try? store.beginCompaction(at: store.reader.currentRevision)
        while !store.compactStep(limit: 100) {}
        store.reader.readEverything()
        return true
    }

    private static func put(_ key: Bytes, in store: MVCCStore) {
        _ = try? store.put(PutRequest(key: key), leases: NoLeases())
    }

    /// Corrects the checksums of the meta pages, wherever a page size may put the second one, and
    /// removes those of the other pages, which would reject nearly every mutation.
    private static func withChecksums(_ input: [UInt8]) -> [UInt8] {
        var file = input
        for page in [0, 1_024, 2_048, 4_096, 8_192] where page + 96 <= file.count {
            guard file[page + 16..<page + 20].elementsEqual([0xED, 0xDA, 0x0C, 0xED]) else {
                continue
            }
            let checksum = file[page + 16..<page + 72].withUnsafeBytes { FNV1a.hash($0) }
            file.replaceSubrange(page + 72..<page + 80, with: littleEndian(checksum))
            file.replaceSubrange(page + 80..<page + 96, with: repeatElement(0, count: 16))
        }
        return file
    }

    /// Maps only the pages in use, so that the sanitizer sees an access beyond them.
    private static func open(_ disk: ExactDisk, isReadOnly: Bool) throws -> Database {
        var options = BoltOptions()
        options.mappingBytes = 0
        options.isReadOnly = isReadOnly
        return try Database.open(path: path, in: disk, options: options)
    }

    private static func read(_ disk: ExactDisk) -> (content: Content, problems: [String])? {
        guard let database = try? open(disk, isReadOnly: true) else { return nil }
        defer { database.close() }
        let state = database.readTransactions.pin()
        var content: Content = [:]
        for name in state.bucketNames {
            guard let bucket = state.bucket(name) else { continue }
            var values: [Bytes: Bytes] = [:]
            var cursor = bucket.makeCursor()
            var isThere = Bytes.empty.withUnsafeBytes { cursor.seek($0) }
            while isThere {
                if !cursor.isBucket {
                    values[Bytes(Array(cursor.key))] = Bytes(Array(cursor.value))
                    if bucket.value(of: cursor.key) == nil { break }
                }
                isThere = cursor.next()
            }
            content[name] = values
        }
        return (content, database.check())
    }

    /// Commits as `Backend` does: missing buckets, moves of pages, then deletions and puts.
    private static func change(_ content: inout Content, on disk: ExactDisk) throws {
        let database = try open(disk, isReadOnly: false)
        defer { database.close() }
        var transaction = database.beginWrite()
        for name in buckets where database.readTransactions.pin().bucket(name) == nil {
            transaction.createBucketIfMissing(name)
            content[name] = [:]
        }
        try transaction.commit()

        let tail = database.readTransactions.pin().findTail(from: 0, count: 4)
        transaction = database.beginWrite()
        if !tail.isEmpty { transaction.relocate(tail) }
        try transaction.commit()

        transaction = database.beginWrite()
        for name in buckets {
            let writer = transaction.writer(of: name)
            let keys = content[name, default: [:]].keys.sorted()
            for (place, key) in keys.enumerated() where place % 4 != 3 {
                _ = writer.delete(key: key)
                content[name]?[key] = nil
            }
            for key: Bytes in [[0], Bytes("m"), [255]] {
                let value = Bytes([UInt8](repeating: 1, count: 400))
                writer.put(key: key, value: value)
                content[name]?[key] = value
            }
        }
        try transaction.commit()
    }
}

private final class NoLeases: LeaseAttachments {
    func contains(_ lease: Int64) -> Bool { false }
    func attach(_ key: Bytes, to lease: Int64) {}
    func detach(_ key: Bytes, from lease: Int64) {}
}
