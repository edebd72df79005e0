//  Handles signals that arrive during the startup.

import EtcdLogging
import Glibc
package import Logging
import RuntimeCore
import RuntimePosix
import Synchronization

/// Lets SIGTERM and SIGINT end a process that is still starting up. The kernel ignores these
/// signals for process 1 of a container unless it has a handler, so only SIGKILL could otherwise
/// stop a member that waits for its peers.
package enum StartSignals {
    /// The write end of a pipe. The signal handler writes the signal number to it, because few
    /// other calls are safe in a handler.
    private static let pipeEnd = Atomic<Int32>(-1)
    private static let logger = Locked<Logger?>(nil)
    /// The thread that reads the pipe. All other threads may be blocked by a name server.
    private static let watcher = ThreadPool(name: "signals", threadsMax: 1)

    /// Makes SIGTERM and SIGINT exit the process with code 0, until another handler replaces this
    /// one. Call once per process.
    package static func trap() {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { return }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        pipeEnd.store(ends[1], ordering: .sequentiallyConsistent)
        let reader = ends[0]
        watcher.submit {
            var number: UInt8 = 0
            while read(reader, &number, 1) != 1 {}
            end(Int32(number))
        }
        for number in [SIGTERM, SIGINT] {
            signal(number) { number in
                let before = errno
                var byte = UInt8(truncatingIfNeeded: number)
                _ = write(StartSignals.pipeEnd.load(ordering: .sequentiallyConsistent), &byte, 1)
                errno = before
            }
        }
    }

    /// Sets the logger that reports an exit caused by such a signal.
    package static func report(_ logger: Logger) { StartSignals.logger.withLock { $0 = logger } }

    /// Exits without cleanup. That is safe, because a startup tolerates a crash at any point.
    private static func end(_ number: Int32) {
        let name = number == SIGINT ? "SIGINT" : "SIGTERM"
        let logger = StartSignals.logger.withLock { $0 }
        logger?.info("received signal during start; exiting", metadata: ["signal": "\(name)"])
        ServiceManager().stopping()
        QueuedLog.flush()
        _exit(0)
    }
}
