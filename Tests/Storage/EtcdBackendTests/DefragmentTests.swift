//  Defragmentation during reads and writes, and the replacement of the file.

import Bolt
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdBackend

@Suite("Defragmentation", .oneAtATime)
struct DefragmentTests {
    private let directory = TemporaryDirectory()
    private let files = PosixFileSystem()

    private func filled(settings: Backend.Settings = Backend.Settings()) throws -> Backend {
        let backend = try openBackend(directory, settings: settings)
        for number in 1...2_000 {
            let value = Bytes([UInt8](repeating: UInt8(number % 256), count: 500))
            backend.put(TestBuckets.key, key: revisionKey(number), value: value)
        }
        try backend.commit()
        for number in 1...1_900 { backend.delete(TestBuckets.key, key: revisionKey(number)) }
        try backend.commit()
        return backend
    }

    private var names: [String] {
        get throws { try files.list(directory.path) }
    }

    @Test(
        "only pages that are larger than the kernel's change their size",
        arguments: [
            (65_536, 65_536, 65_536), (65_536, 16_384, 16_384), (65_536, 4_096, 4_096),
            (4_096, 65_536, 4_096),
        ])
    func pageSizes(file: Int, kernel: Int, expected: Int) throws {
        let disk = SimulatedDisk()
        disk.kernelPageSize = kernel
        try Database.open(path: "/db", in: disk, options: BoltOptions(pageSize: file)).close()
        let backend = try openBackend(disk)
        backend.put(TestBuckets.key, key: revisionKey(1), value: [1])
        try backend.commit()
        let job = try backend.beginDefragment()
        job.run()
        try backend.finishDefragment(job)
        #expect(backend.views.view().snapshot.pageSize == expected)
    }

    @Test("the file shrinks and keeps its content, with the writes during the copy")
    func shrinks() throws {
        let backend = try filled()
        let before = backend.views.sizeBytes
        backend.put(TestBuckets.meta, key: [1], value: [1])
        let old = backend.views.view()
        let job = try backend.beginDefragment()
        try backend.commit()
        job.run()
        backend.put(TestBuckets.meta, key: [2], value: [2])
        backend.delete(TestBuckets.key, key: revisionKey(1_950))
        try backend.commit()
        backend.put(TestBuckets.meta, key: [3], value: [3])
        backend.delete(TestBuckets.key, key: revisionKey(1_951))
        let content = backend.views.view().content
        try backend.finishDefragment(job)

        #expect(backend.views.view().content == content)
        #expect(old.content.buckets[0].count == 100)
        #expect(backend.pendingOperations == 2)
        #expect(backend.views.sizeBytes < before / 5)
        #expect(backend.statistics.defragmentations == 1)
        #expect(try names == ["db"])
        #expect(try files.info("\(directory.path)/db")!.size < before / 5)
        try backend.commit()
        #expect(backend.committedSnapshot().check() == [])
        backend.close()
        #expect(try openBackend(directory).views.view().content == content)
        #expect(old.content.buckets[0].count == 100)
    }

    @Test("neither start nor end of a defragmentation commits pending writes or calls the hook")
    func commitsNothing() throws {
        let backend = try filled()
        backend.beforeCommit = { Issue.record("committed") }
        backend.put(TestBuckets.meta, key: [1], value: [1])
        let job = try backend.beginDefragment()
        try backend.finishDefragment(job)
        #expect(backend.pendingOperations == 1)
        #expect(backend.get(TestBuckets.meta, key: [1]) == [1])
        backend.beforeCommit = nil
        backend.close()
        #expect(try openBackend(directory).get(TestBuckets.meta, key: [1]) == nil)
    }

    @Test("undeclared buckets are kept")
    func foreignBuckets() throws {
        let other = Bucket(name: Bytes("other"), number: 5)
        let first = try Backend.open(
            path: "\(directory.path)/db", in: files, buckets: [other], settings: .init())
        first.put(other, key: [1], value: [2])
        try first.commit()
        first.close()
        let backend = try openBackend(directory)
        let hash = backend.views.view().hash { _, _ in false }
        try backend.finishDefragment(try backend.beginDefragment())
        #expect(backend.views.view().hash { _, _ in false } == hash)
        backend.close()
        let last = try Backend.open(
            path: "\(directory.path)/db", in: files, buckets: [other], settings: .init())
        #expect(last.get(other, key: [1]) == [2])
    }

    @Test("only one defragmentation runs at a time, and abandoning it deletes its file")
    func onlyOne() throws {
        let backend = try filled()
        for hasRun in [false, true] {
            let job = try backend.beginDefragment()
            #expect(throws: BackendError.defragmentationRunning) {
                _ = try backend.beginDefragment()
            }
            if hasRun {
                job.run()
                #expect(try names.count == 2)
            }
            backend.abandonDefragment()
            #expect(try names == ["db"])
            job.run()
            #expect(try names == ["db"])
            #expect(throws: BackendError.self) { try backend.finishDefragment(job) }
        }
        try backend.finishDefragment(try backend.beginDefragment())
        #expect(backend.views.view().content.buckets[0].count == 100)
    }

    @Test("an abandoned copy does not affect the next one")
    func abandonedWhileRunning() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        for number in 1...100 { backend.put(TestBuckets.key, key: revisionKey(number), value: []) }
        try backend.commit()
        let reached = Latch()
        let release = Latch()
        let first = try backend.beginDefragment()
        disk.intercept = { _ in
            reached.open()
            release.wait()
            return nil
        }
        let thread = TestThread { first.run() }
        reached.wait()
        disk.intercept = nil
        #expect(throws: BackendError.defragmentationRunning) {
            try backend.finishDefragment(first)
        }
        backend.abandonDefragment()
        let second = try backend.beginDefragment()
        second.run()
        release.open()
        thread.join()
        try backend.finishDefragment(second)
        #expect(backend.views.view().content.buckets[0].count == 100)
        #expect(throws: BackendError.self) { try backend.finishDefragment(first) }
        #expect(try disk.list("/") == ["db"])
    }

    @Test("a defragmentation fails after too many writes, and the database stays usable")
    func overfullJournal() throws {
        let backend = try filled()
        let job = try backend.beginDefragment(journalBytesMax: 1_000)
        backend.put(TestBuckets.meta, key: [1], value: Bytes([UInt8](repeating: 1, count: 1_000)))
        try backend.commit()
        #expect(throws: BackendError.self) { try backend.finishDefragment(job) }
        #expect(try names == ["db"])
        #expect(backend.get(TestBuckets.meta, key: [1])?.count == 1_000)
        try backend.finishDefragment(try backend.beginDefragment())
        #expect(backend.get(TestBuckets.meta, key: [1])?.count == 1_000)
    }

    @Test("buckets missing from a corrupted directory are an error, not a crash")
    func corruptedDirectory() throws {
        let backend = try filled()
        let job = try backend.beginDefragment()
        backend.put(TestBuckets.meta, key: [1], value: [1])
        try backend.commit()
        let file = try files.open(backend.path, .readWrite, permissions: 0o600)
        let size = try file.size()
        for page in 2..<size / 4_096 { try file.write([0xFF, 0xFF], at: page * 4_096 + 8) }
        file.close()
        #expect {
            try backend.finishDefragment(job)
        } throws: {
            if case .corrupt = $0 as? BackendError { true } else { false }
        }
        #expect(try names == ["db"])
    }

    @Test("the file of an interrupted defragmentation is overwritten")
    func leftOver() throws {
        let stopped = try filled()
        let path = try stopped.beginDefragment().temporaryPath
        stopped.close()
        try files.write([UInt8](repeating: 7, count: 10_000), to: path)
        let backend = try openBackend(directory)
        let job = try backend.beginDefragment()
        #expect(job.temporaryPath == path)
        try backend.finishDefragment(job)
        #expect(backend.views.view().content.buckets[0].count == 100)
        #expect(try names == ["db"])
    }
}

@Suite("Replacement", .oneAtATime)
struct ReplacementTests {
    private let directory = TemporaryDirectory()
    private let files = PosixFileSystem()

    @Test("a received file replaces the database, and old views stay valid")
    func replacesDatabase() throws {
        let source = TemporaryDirectory()
        let other = try Backend.open(
            path: "\(source.path)/db", in: files, buckets: [TestBuckets.key], settings: .init())
        other.put(TestBuckets.key, key: revisionKey(9), value: [9])
        let received = "\(directory.path)/0000000000000009.snap.db"
        try save(try other.snapshot(), to: received)

        let backend = try openBackend(directory)
        backend.put(TestBuckets.key, key: revisionKey(1), value: [1])
        try backend.commit()
        let old = backend.views.view()
        backend.put(TestBuckets.key, key: revisionKey(2), value: [2])
        try backend.replaceFile(with: received)
        #expect(backend.pendingOperations == 0)
        let now = [Entry(key: revisionKey(9), value: [9])]
        #expect(backend.views.view().entries(TestBuckets.key) == now)
        #expect(backend.views.view().entries(TestBuckets.lease) == [])
        #expect(old.get(TestBuckets.key, key: revisionKey(1)) == [1])
        #expect(try files.list(directory.path) == ["db"])
        backend.put(TestBuckets.lease, key: [1], value: [1])
        try backend.commit()
        backend.close()
        let again = try openBackend(directory)
        #expect(again.views.view().entries(TestBuckets.key) == now)
        #expect(again.get(TestBuckets.lease, key: [1]) == [1])
        #expect(old.get(TestBuckets.key, key: revisionKey(1)) == [1])
    }

    @Test(
        "an invalid file is rejected without any effect",
        arguments: [nil, 0, 100, 50_000] as [Int?])
    func rejects(length: Int?) throws {
        let backend = try openBackend(directory)
        backend.put(TestBuckets.key, key: revisionKey(1), value: [1])
        let received = "\(directory.path)/received"
        if let length { try files.write([UInt8](repeating: 0xED, count: length), to: received) }
        let job = try backend.beginDefragment()
        #expect(throws: BackendError.self) { try backend.replaceFile(with: received) }
        #expect(backend.pendingOperations == 1)
        #expect(backend.get(TestBuckets.key, key: revisionKey(1)) == [1])
        try backend.finishDefragment(job)
        try backend.commit()
        #expect(backend.get(TestBuckets.key, key: revisionKey(1)) == [1])
    }

    @Test("a truncated file is rejected")
    func rejectsPart() throws {
        let backend = try openBackend(directory)
        for number in 1...500 {
            backend.put(
                TestBuckets.key, key: revisionKey(number),
                value: Bytes([UInt8](repeating: 0, count: 100)))
        }
        let received = "\(directory.path)/received"
        try save(try backend.snapshot(), to: received)
        let whole = try files.contents(of: received)
        try files.write(Array(whole.prefix(whole.count / 2)), to: received)
        #expect(throws: BackendError.self) { try backend.replaceFile(with: received) }
        #expect(backend.views.view().entries(TestBuckets.key).count == 500)
    }

    @Test("if the received file is replaced before the rename, the new one is used")
    func exchanged() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        for (number, path) in [(1, "/received"), (2, "/later")] as [(UInt8, String)] {
            backend.put(TestBuckets.meta, key: [1], value: [number])
            try save(try backend.snapshot(), to: path, in: disk)
        }
        disk.intercept = { operation in
            guard operation.kind == .rename else { return nil }
            disk.intercept = nil
            #expect(throws: Never.self) { try disk.rename("/later", to: "/received") }
            return nil
        }
        try backend.replaceFile(with: "/received")
        #expect(backend.get(TestBuckets.meta, key: [1]) == [2])
        backend.put(TestBuckets.meta, key: [2], value: [9])
        try backend.commit()
        backend.close()
        let again = try openBackend(disk)
        #expect(again.get(TestBuckets.meta, key: [1]) == [2])
        #expect(again.get(TestBuckets.meta, key: [2]) == [9])
        #expect(try disk.list("/") == ["db"])
    }

    @Test("a running defragmentation ends without effect")
    func endsDefragmentation() throws {
        let backend = try openBackend(directory)
        backend.put(TestBuckets.meta, key: [1], value: [1])
        let received = "\(directory.path)/received"
        try save(try backend.snapshot(), to: received)
        let job = try backend.beginDefragment()
        job.run()
        try backend.replaceFile(with: received)
        #expect(throws: BackendError.self) { try backend.finishDefragment(job) }
        #expect(backend.get(TestBuckets.meta, key: [1]) == [1])
        #expect(try files.list(directory.path) == ["db"])
    }
}
