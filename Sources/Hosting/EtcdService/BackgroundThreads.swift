//  Threads for blocking work: reading and copying databases, hashing, large responses.

package import NIOPosix
import RuntimeCore
import RuntimePosix

/// Adapts NIO's thread pool to the replica's protocol.
package final class BackgroundThreads: BackgroundPool {
    package let pool: NIOThreadPool
    /// Whether the pool may still have to be started, which is an error after `shutdown`.
    private let mayStart: Locked<Bool>

    /// - Parameters:
    ///   - count: with two threads, a long task does not block the others.
    ///   - startsLater: whether the threads start with the first work, because there may be none.
    package init(count: Int = 2, startsLater: Bool = false) {
        pool = NIOThreadPool(numberOfThreads: count)
        mayStart = Locked(startsLater)
        if !startsLater { pool.start() }
    }

    /// Ignores work after `shutdown`.
    package func submit(_ work: @escaping @Sendable () -> Void) {
        mayStart.withLock { mayStart in
            if mayStart { pool.start() }
            mayStart = false
        }
        pool.submit { state in
            guard case .active = state else { return }
            CrashReport.prepareThread()
            work()
        }
    }

    package func shutdown() async {
        mayStart.withLock { $0 = false }
        try? await pool.shutdownGracefully()
    }
}
