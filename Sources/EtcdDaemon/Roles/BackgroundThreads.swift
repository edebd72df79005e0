//  Threads for blocking work: reading and copying databases, hashing, large responses.

import Glibc
import NIOPosix
import RuntimeCore
import RuntimePosix
import Synchronization

/// Adapts NIO's thread pool to the replica's protocol.
final class BackgroundThreads: BackgroundPool {
    let pool: NIOThreadPool
    /// Whether the pool may still have to be started, which is an error after `shutdown`.
    private let mayStart: Mutex<Bool>
    private let yields: Bool

    /// The nice value of threads that yield: a third of the processor time of others. With a tenth,
    /// long responses stopped while other programs kept the processors busy.
    private static let yieldingNiceValue: CInt = 5

    /// - Parameters:
    ///   - count: with two threads, a long task does not block the others.
    ///   - startsLater: whether the threads start with the first work, because there may be none.
    ///   - yields: whether event loops and roles come first when the processors are busy.
    init(count: Int = 2, startsLater: Bool = false, yields: Bool = false) {
        self.yields = yields
        pool = NIOThreadPool(numberOfThreads: count)
        mayStart = Mutex(startsLater)
        if !startsLater { pool.start() }
    }

    /// Ignores work after `shutdown`.
    func submit(_ work: @escaping @Sendable () -> Void) {
        mayStart.withLock { mayStart in
            if mayStart { pool.start() }
            mayStart = false
        }
        pool.submit { [yields] state in
            guard case .active = state else { return }
            CrashReport.prepareThread()
            // Linux has a nice value for each thread. NIO has no hook for the start of one.
            if yields {
                setpriority(CInt(PRIO_PROCESS.rawValue), 0, BackgroundThreads.yieldingNiceValue)
            }
            work()
        }
    }

    func shutdown() async {
        mayStart.withLock { $0 = false }
        try? await pool.shutdownGracefully()
    }
}
