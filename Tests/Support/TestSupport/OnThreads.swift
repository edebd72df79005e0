//  Runs code of a test on several real threads at once.

import RuntimeCore
import RuntimePosix

/// Calls `body` with each number below `count`, each on a thread of its own, and waits for all.
package func onThreads(_ count: Int, _ body: @escaping @Sendable (Int) -> Void) async throws {
    let (started, latch) = (Counter(), Latch())
    let pools = (0..<count).map { _ in ThreadPool(name: "test", threadsMax: 1) }
    for (number, pool) in pools.enumerated() {
        pool.submit {
            started.add()
            latch.wait()
            body(number)
        }
    }
    try await waitUntil { started.total == count }
    latch.open()
    for pool in pools { await pool.shutdown() }
}
