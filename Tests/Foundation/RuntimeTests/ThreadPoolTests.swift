//  The pool that adds threads as its work needs them.

import Glibc
import RuntimeCore
import TestSupport
import Testing

@testable import RuntimePosix

@Suite("Thread pool", .oneAtATime)
struct ThreadPoolTests {
    @Test("work that finds all threads busy gets a new one, which ends when it is idle")
    func growth() async throws {
        let pool = ThreadPool(name: "test", threadsMax: 16, idleMilliseconds: 20)
        #expect(pool.threadCount == 1)
        let (started, latch) = (Counter(), Latch())
        for _ in 0..<40 {
            pool.submit {
                started.add()
                latch.wait()
            }
        }
        try await waitUntil { started.total == 16 }
        #expect(pool.threadCount == 16)
        latch.open()
        try await waitUntil { started.total == 40 && pool.threadCount == 1 }
        pool.submit { started.add() }
        try await waitUntil { started.total == 41 }
        await pool.shutdown()
        #expect(pool.threadCount == 0)
    }

    @Test("an idle thread takes the next work")
    func reuse() async throws {
        let pool = ThreadPool(name: "test", threadsMax: 16)
        let runs = Counter()
        for round: UInt64 in 1...5 {
            try await waitUntil { pool.idleCount == 1 }
            pool.submit { runs.add() }
            try await waitUntil { runs.total == round }
        }
        #expect(pool.threadCount == 1)
        await pool.shutdown()
    }

    @Test("no work is lost or repeated, whichever threads submit it", arguments: [1, 16])
    func completeness(threadsMax: Int) async throws {
        let pool = ThreadPool(name: "test", threadsMax: threadsMax)
        let runs = Counter()
        try await onThreads(4) { _ in
            for _ in 0..<2_000 { pool.submit { runs.add() } }
        }
        try await waitUntil { runs.total >= 8_000 }
        await pool.shutdown()
        #expect(runs.total == 8_000)
    }

    @Test("one thread keeps the order of the work")
    func order() async throws {
        let pool = ThreadPool(name: "test", threadsMax: 1)
        let runs = Locked<[Int]>([])
        for number in 0..<100 { pool.submit { runs.withLock { $0.append(number) } } }
        try await waitUntil { runs.withLock { $0.count } == 100 }
        #expect(runs.withLock { $0 } == Array(0..<100))
        await pool.shutdown()
    }

    @Test("a shutdown waits for running work, and drops the queued work")
    func shutdown() async throws {
        let pool = ThreadPool(name: "test", threadsMax: 1)
        let (started, ended, latch) = (Counter(), Counter(), Latch())
        pool.submit {
            started.add()
            latch.wait()
            // Time for a shutdown that would not wait.
            usleep(20_000)
            ended.add()
        }
        try await waitUntil { started.total == 1 }
        weak var captured: Counter?
        do {
            let value = Counter()
            captured = value
            pool.submit { started.add(1 + value.total) }
        }
        let stop = Task {
            await pool.shutdown()
            return ended.total
        }
        try await waitUntil { captured == nil }
        latch.open()
        #expect(await stop.value == 1)
        pool.submit { started.add() }
        await pool.shutdown()
        #expect(started.total == 1 && pool.threadCount == 0)
    }
}
