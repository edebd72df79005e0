//  File errors at every single operation, and full disks.

import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdBackend

extension DiskOperation {
    /// Whether a full disk can reject it. A meta page overwrites its predecessor.
    fileprivate var needsRoom: Bool {
        switch kind {
        case .open, .resize: true
        case .write: offset >= 8_192 || count != 4_096
        case .sync, .close, .rename, .syncDirectory: false
        }
    }
}

/// Everything that a backend does with its files, during which one file operation fails.
private final class FaultScenario {
    let disk = SimulatedDisk()
    private let kind: FileError.Kind
    private(set) var operations = 0
    private(set) var hasFailed = false
    private var writer = RandomWriter(seed: 77)
    /// The possible contents of the file: the last committed state and, during a commit, the next.
    private var durable = [Model()]

    /// - Parameter number: the operation that fails.
    init(_ kind: FileError.Kind, at number: Int? = nil) {
        self.kind = kind
        disk.intercept = { [unowned self] operation in
            guard operation.kind != .close, !truncates(operation) else { return nil }
            defer { operations += 1 }
            guard operations == number, kind != .noSpace || operation.needsRoom else { return nil }
            hasFailed = true
            return kind
        }
    }

    /// Whether the operation makes a file shorter. If that fails, the file only stays longer.
    private func truncates(_ operation: DiskOperation) -> Bool {
        operation.kind == .resize && operation.count < disk[operation.path]?.count ?? 0
    }

    /// Runs `step`. After a full disk, a second attempt must succeed.
    private func attempt(
        _ backend: Backend, _ step: () throws(BackendError) -> Void
    ) throws(BackendError) {
        do throws(BackendError) {
            try step()
        } catch {
            #expect(backend.views.view().content == writer.model)
            #expect(error.isNoSpace == (kind == .noSpace), "\(error)")
            if kind != .noSpace { throw error }
            try step()
        }
        #expect(backend.views.view().content == writer.model)
    }

    private func fill(_ backend: Backend, commits: Int) throws(BackendError) {
        for _ in 0..<commits {
            for _ in 0..<40 { writer.write(to: backend) }
            durable.append(writer.model)
            try attempt(backend) { () throws(BackendError) in try backend.commit() }
            durable = [writer.model]
        }
    }

    private func defragment(_ backend: Backend) throws(BackendError) {
        // Outside of the attempts, so that it is written once.
        for _ in 0..<10 { writer.write(to: backend) }
        try attempt(backend) { () throws(BackendError) in
            let job = try backend.beginDefragment()
            job.run()
            try backend.finishDefragment(job)
        }
        let job = try backend.beginDefragment()
        for _ in 0..<10 { writer.write(to: backend) }
        durable.append(writer.model)
        try attempt(backend) { () throws(BackendError) in try backend.commit() }
        durable = [writer.model]
        job.run()
        do throws(BackendError) {
            try backend.finishDefragment(job)
        } catch {
            if kind != .noSpace { throw error }
        }
        #expect(backend.views.view().content == writer.model)
    }

    private func replace(_ backend: Backend) throws {
        // The write of the received file cannot fail.
        let other = SimulatedDisk()
        try save(backend.committedSnapshot(), to: "/received", in: other)
        disk["/received"] = other["/received"]
        writer.model = durable[0]
        do throws(BackendError) {
            try backend.replaceFile(with: "/received")
        } catch {
            if kind != .noSpace { throw error }
            try backend.replaceFile(with: "/received")
        }
        #expect(backend.views.view().content == writer.model)
    }

    private func open() throws -> Backend {
        do {
            return try openBackend(disk)
        } catch let error as BackendError where error.isNoSpace && kind == .noSpace {
            return try openBackend(disk)
        }
    }

    func live() throws {
        let backend = try open()
        defer { backend.close() }
        try fill(backend, commits: 3)
        try defragment(backend)
        try fill(backend, commits: 1)
        try replace(backend)
        try fill(backend, commits: 1)
    }

    /// Opens the file without errors.
    func checkAfterwards() throws {
        disk.intercept = nil
        let backend = try openBackend(disk)
        let content = backend.views.view().content
        #expect(durable.contains(content))
        #expect(backend.committedSnapshot().check() == [])
        backend.put(TestBuckets.meta, key: [1], value: [1])
        try backend.commit()
        backend.close()
    }
}

@Suite("Failures", .oneAtATime)
struct FailureTests {
    private func operationCount() throws -> Int {
        let scenario = FaultScenario(.other)
        try scenario.live()
        let count = scenario.operations
        try scenario.checkAfterwards()
        return count
    }

    @Test("after a lack of space at any operation, reads work and a second attempt succeeds")
    func noSpace() throws {
        let count = try operationCount()
        #expect(count > 40)
        var failures = 0
        for number in 0..<count {
            let scenario = FaultScenario(.noSpace, at: number)
            try scenario.live()
            if scenario.hasFailed { failures += 1 }
            try scenario.checkAfterwards()
        }
        #expect(failures > count / 4)
    }

    @Test("after a device error at any operation, reads work and the file is valid")
    func inputOutput() throws {
        for number in 0..<(try operationCount()) {
            let scenario = FaultScenario(.inputOutput, at: number)
            #expect(throws: BackendError.self) { try scenario.live() }
            try scenario.checkAfterwards()
        }
    }

    @Test("writes during a full disk are visible, and are committed when there is room")
    func fullForAWhile() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        var writer = RandomWriter(seed: 5)
        disk.intercept = { $0.needsRoom ? .noSpace : nil }
        let start = Instant(nanoseconds: 1_000)
        #expect(try !commitDue(backend, &writer, start))
        for attempt in 1...5 {
            let now = start.advanced(byMilliseconds: UInt64(attempt) * 100)
            #expect(backend.nextCommit == now)
            do throws(BackendError) {
                _ = try commitDue(backend, &writer, now)
                Issue.record("committed to a full disk")
            } catch {
                #expect(error.isNoSpace)
            }
            #expect(backend.isOutOfSpace)
            #expect(try !commitDue(backend, &writer, now.advanced(byMilliseconds: 99)))
            #expect(backend.views.view().content == writer.model)
        }
        #expect(backend.statistics == Backend.Statistics(failedCommits: 5))
        #expect(backend.pendingOperations > 500)
        disk.intercept = nil
        #expect(try commitDue(backend, &writer, start.advanced(byMilliseconds: 600)))
        #expect(backend.pendingOperations == 0)
        #expect(!backend.isOutOfSpace)
        backend.close()
        #expect(try openBackend(disk).views.view().content == writer.model)
    }

    @Test("a lack of space ends when another database replaces the file")
    func fullUntilReplaced() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        try save(try backend.snapshot(), to: "/received", in: disk)
        disk.intercept = { $0.needsRoom ? .noSpace : nil }
        backend.put(TestBuckets.meta, key: [1], value: [1])
        #expect(throws: BackendError.self) { try backend.commit() }
        #expect(backend.isOutOfSpace)
        disk.intercept = nil
        try backend.replaceFile(with: "/received")
        #expect(!backend.isOutOfSpace)
    }

    private func commitDue(_ backend: Backend, _ writer: inout RandomWriter, _ now: Instant)
        throws(BackendError) -> Bool
    {
        for _ in 0..<50 { writer.write(to: backend) }
        return try backend.commitIfDue(now: now)
    }

    @Test("a corrupted page is reported, and commits fail from then on")
    func corruption() throws {
        let directory = TemporaryDirectory()
        let backend = try openBackend(directory)
        for number in 1...1_000 {
            backend.put(TestBuckets.key, key: revisionKey(number), value: Bytes("\(number)"))
        }
        try backend.commit()
        let file = try PosixFileSystem().open(backend.path, .readWrite, permissions: 0o600)
        let size = try file.size()
        for page in 4..<size / 4_096 {
            // The flags in the page's header.
            try file.write([0xFF, 0xFF], at: page * 4_096 + 8)
        }
        file.close()
        #expect(backend.views.corruption == nil)
        #expect(backend.get(TestBuckets.key, key: revisionKey(500)) == nil)
        guard case .corrupt(let reason) = backend.views.corruption else {
            Issue.record("the corruption was not reported")
            return
        }
        #expect(reason.contains(backend.path) && reason.contains("page"))
        backend.put(TestBuckets.meta, key: [1], value: [1])
        #expect(throws: BackendError.corrupt(reason)) { try backend.commit() }
        #expect(throws: BackendError.corrupt(reason)) { _ = try backend.beginDefragment() }
    }

    @Test("a check that finds a corrupted page also reports it")
    func checkReportsCorruption() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        backend.put(TestBuckets.meta, key: [1], value: Bytes("balance=1000"))
        let snapshot = try backend.snapshot()
        disk["/db"]?.replace(Array("balance=1000".utf8), with: Array("balance=9000".utf8))
        #expect(snapshot.check() != [])
        #expect(backend.views.corruption != nil)
    }

    @Test("a commit survives a power failure although the fsync of the file's name had failed")
    func unsyncedName() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        let job = try backend.beginDefragment()
        job.run()
        disk.reject([.syncDirectory], with: .inputOutput)
        #expect(throws: BackendError.self) { try backend.finishDefragment(job) }
        disk.intercept = nil
        backend.put(TestBuckets.meta, key: [1], value: [1])
        try backend.commit()
        disk.losePower()
        #expect(try openBackend(disk).get(TestBuckets.meta, key: [1]) == [1])
    }

    @Test("a defragmentation that is cancelled at any operation leaves no file")
    func cancelledDefragmentation() throws {
        let disk = SimulatedDisk()
        let backend = try openBackend(disk)
        for number in 0..<1_000 {
            let job = try backend.beginDefragment()
            var operations = 0
            disk.intercept = { _ in
                if operations == number { backend.abandonDefragment() }
                operations += 1
                return nil
            }
            job.run()
            disk.intercept = nil
            if operations <= number { return }
            #expect(try disk.list("/") == ["db"], "operation \(number)")
        }
    }
}
