//  The file shrinks in steps between commits.

import Bolt
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackend

@Suite("Shrinking", .oneAtATime)
struct ShrinkingTests {
    private let disk = SimulatedDisk()

    /// A backend with a tenth of the revisions that its file has room for.
    private func sparse(freeBytesMax: Int = 1 << 16) throws -> Backend {
        let backend = try Backend.open(
            path: "/db", in: disk, buckets: TestBuckets.all,
            settings: Backend.Settings(freeBytesMax: freeBytesMax))
        for number in 1...4_000 {
            let value = Bytes([UInt8](repeating: UInt8(number % 256), count: 500))
            backend.put(TestBuckets.key, key: revisionKey(number), value: value)
        }
        try backend.commit()
        for number in 1...4_000 where number % 400 > 40 {
            backend.delete(TestBuckets.key, key: revisionKey(number))
        }
        try backend.commit()
        return backend
    }

    /// The pages of the next step; `nil` if none is due.
    private func search(_ backend: Backend) -> PageMoves? {
        guard let step = backend.shrinkingStep() else { return nil }
        return step()
    }

    /// Runs steps until none is due, each with a commit that has nothing else to write.
    private func shrink(_ backend: Backend) throws -> Int {
        var steps = 0
        while steps < 100, let moves = search(backend), backend.move(moves) {
            #expect(moves.count * backend.views.view().snapshot.pageSize <= Limits.movedBytesMax)
            let now = Instant(nanoseconds: UInt64(steps) * 1_000_000_000)
            #expect(try !backend.commitIfDue(now: now))
            let due = try #require(backend.nextCommit)
            #expect(try backend.commitIfDue(now: due))
            #expect(backend.nextCommit == nil)
            steps += 1
        }
        return steps
    }

    @Test("a step moves no more bytes if the pages are large")
    func largePages() throws {
        try Database.open(path: "/db", in: disk, options: BoltOptions(pageSize: 65_536)).close()
        let backend = try Backend.open(
            path: "/db", in: disk, buckets: TestBuckets.all,
            settings: Backend.Settings(freeBytesMax: 0))
        let value = Bytes([UInt8](repeating: 1, count: 25_000))
        for number in 1...120 {
            backend.put(TestBuckets.key, key: revisionKey(number), value: value)
        }
        try backend.commit()
        for number in 1...70 { backend.delete(TestBuckets.key, key: revisionKey(number)) }
        try backend.commit()
        let before = backend.views.sizeBytes
        #expect(try shrink(backend) > 1)
        #expect(backend.views.sizeBytes < before * 2 / 3)
        #expect(backend.check() == [])
    }

    @Test("an idle backend shrinks to little more than its content, and then stops")
    func idle() throws {
        let backend = try sparse()
        let content = backend.views.view().content
        let before = (size: backend.views.sizeBytes, file: disk["/db"]!.count)
        let steps = try shrink(backend)
        #expect((2..<20).contains(steps))
        #expect(backend.views.sizeBytes < before.size / 4)
        #expect(disk["/db"]!.count <= before.file / 4)
        #expect(backend.check() == [])
        #expect(backend.views.view().content == content)
        backend.close()
        #expect(try openBackend(disk).views.view().content == content)
    }

    @Test("a file with little free space stays as it is")
    func dense() throws {
        let backend = try sparse(freeBytesMax: 64 << 20)
        #expect(search(backend) == nil)
        #expect(search(try openBackend(SimulatedDisk())) == nil)
    }

    @Test("a defragmentation takes precedence, and pages of the replaced file are ignored")
    func defragmentation() throws {
        let backend = try sparse()
        let moves = try #require(search(backend))
        #expect(moves.count > 0)
        let job = try backend.beginDefragment()
        #expect(search(backend) == nil)
        try backend.finishDefragment(job)
        let content = backend.views.view().content
        _ = backend.move(moves)
        try backend.commit()
        #expect(backend.check() == [])
        #expect(backend.views.view().content == content)
    }

    @Test("only several readers of different states keep too many pages", arguments: [false, true])
    func keptPages(defragments: Bool) throws {
        let backend = try Backend.open(
            path: "/db", in: disk, buckets: TestBuckets.all, settings: Backend.Settings())
        func rewrite() throws {
            for round: UInt8 in 0..<3 {
                let value = Bytes([UInt8](repeating: round, count: 100_000))
                backend.put(TestBuckets.key, key: revisionKey(1), value: value)
                try backend.commit()
            }
        }
        try rewrite()
        var views: [ReadView] = []
        for count in 1...3 {
            views.append(backend.views.view())
            if defragments {
                let job = try backend.beginDefragment()
                job.run()
                try backend.finishDefragment(job)
            }
            try rewrite()
            #expect(backend.views.keepsTooManyPages(bytesMin: 0) == (count == 3))
        }
        views.removeFirst()
        #expect(!backend.views.keepsTooManyPages(bytesMin: 0))
    }

    @Test("shrinking pauses while a view of an old state is open")
    func openView() throws {
        let backend = try sparse()
        var view: ReadView? = backend.views.view()
        let content = view?.content
        var canContinue = true
        for _ in 0..<20 where canContinue {
            canContinue = backend.move(try #require(search(backend)))
            try backend.commit()
        }
        #expect(!canContinue)
        #expect(view?.content == content)
        view = nil
        #expect(try shrink(backend) > 0)
        #expect(backend.views.view().content == content)
    }
}
