//  A limited number of background tasks.

import EtcdRequests
import RuntimeCore
import TestSupport
import Testing

@Suite("Bounded executor", .oneAtATime)
struct BoundedExecutorTests {
    @Test("work beyond the limit is rejected until a task has ended")
    func bound() {
        let pool = ManualPool()
        let work = BoundedExecutor(on: pool, limit: 2)
        #expect((0..<3).map { _ in work.submit {} } == [true, true, false])
        pool.runFirst()
        #expect((0..<2).map { _ in work.submit {} } == [true, false])
    }

    @Test("clients take turns")
    func turns() {
        let pool = ManualPool()
        let work = BoundedExecutor(on: pool, limit: 100)
        let done = Locked<[String]>([])
        for client in ["a", "a", "a", "b", "b", "c"] {
            #expect(work.submit(for: client) { done.withLock { $0.append(client) } })
        }
        while pool.count > 0 { pool.runFirst() }
        #expect(done.withLock { $0 } == ["a", "b", "c", "a", "b", "a"])
    }

    @Test("one client can use only half of the capacity")
    func shares() {
        let work = BoundedExecutor(on: ManualPool(), limit: 10)
        func accepted(_ client: String) -> Int {
            (0..<10).count { _ in work.submit(for: client) {} }
        }
        #expect(accepted("a") == 5)
        #expect(accepted("b") == 3)
        #expect(accepted("c") == 1)
    }
}
