//  Received databases: the order of file operations, and what remains after errors.

import EtcdTransport
import NIOCore
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@Suite("Snapshot directory", .oneAtATime)
struct SnapshotDirectoryTests {
    private let disk = SimulatedDisk()

    init() throws { try disk.createDirectory("/snap", permissions: 0o700) }

    private var names: [String] {
        get throws { try disk.list("/snap") }
    }

    @Test("a database is fsynced, checked, renamed, and its directory fsynced, in this order")
    func commit() throws {
        let notes = Locked<[String]>([])
        disk.intercept = { operation in
            notes.withLock { $0.append("\(operation.kind) \(operation.path)") }
            return nil
        }
        let directory = SnapshotDirectory(path: "/snap", fileSystem: disk) { path, _ in
            notes.withLock { $0.append("check \(path)") }
        }
        let file = try directory.create()
        try file.append(ByteBuffer(string: "one"))
        try file.append(ByteBuffer(string: "two"))
        try file.commit(index: 0xAB)
        let steps = ["open", "write", "write", "sync", "close", "check", "rename"]
        #expect(
            notes.withLock { $0 } == steps.map { "\($0) /snap/tmp-db-0" } + ["syncDirectory /snap"])
        let path = "/snap/00000000000000ab.snap.db"
        #expect(try names == ["00000000000000ab.snap.db"])
        #expect(disk[path] == Array("onetwo".utf8))
        #expect(try disk.info(path)?.permissions == 0o600)
    }

    @Test("each database has its own temporary name, and discarding it deletes the file")
    func discard() throws {
        let directory = SnapshotDirectory(path: "/snap", fileSystem: disk)
        let (first, second) = (try directory.create(), try directory.create())
        try first.append(ByteBuffer(string: "x"))
        first.discard()
        #expect(try names == ["tmp-db-1"])
        second.discard()
        #expect(try names.isEmpty)
    }

    @Test("a database that fails its check or cannot be made durable is deleted")
    func rejected() throws {
        struct Corrupt: Error {}
        let directory = SnapshotDirectory(path: "/snap", fileSystem: disk) { _, _ in
            throw Corrupt()
        }
        let file = try directory.create()
        try file.append(ByteBuffer(string: "x"))
        #expect(throws: Corrupt.self) { try file.commit(index: 1) }
        file.discard()
        #expect(try names.isEmpty)

        for operation in [.sync, .rename, .syncDirectory] as [DiskOperation.Kind] {
            disk.reject([operation])
            let file = try SnapshotDirectory(path: "/snap", fileSystem: disk).create()
            #expect(throws: FileError.self) { try file.commit(index: 1) }
            file.discard()
            #expect(try names.isEmpty)
        }
        disk.reject([.open])
        #expect(throws: FileError.self) {
            _ = try SnapshotDirectory(path: "/snap", fileSystem: disk).create()
        }
    }

    @Test("a large database is fsynced while it grows")
    func fsyncsWhileGrowing() throws {
        let file = try SnapshotDirectory(path: "/snap", fileSystem: disk).create()
        let part = ByteBuffer(repeating: 1, count: 8 << 20)
        let syncs = Atomic(0)
        disk.intercept = { operation in
            if operation.kind == .sync { syncs.add(1, ordering: .sequentiallyConsistent) }
            return nil
        }
        for _ in 0..<9 { try file.append(part) }
        #expect(syncs.load(ordering: .sequentiallyConsistent) == 2)
    }
}
