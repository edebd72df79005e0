//  The threads that serve connections.

package import NIOCore
package import NIOPosix
import RuntimePosix

/// A fixed set of event loop threads. Usable from any thread.
package final class EventLoops: Sendable {
    package let group: MultiThreadedEventLoopGroup
    /// All event loops, in the order in which `next()` returns them. Never empty.
    package let all: [any EventLoop]

    /// Each loop has descriptors for epoll, for its timer, and for waking it.
    private static let descriptorsPerLoop = 3

    /// The recommended number of event loops: one for each processor that the process uses.
    package static var suitableCount: Int { Processors.current.count }

    /// The process's limit of file descriptors, minus the descriptors of the event loops. Two loops
    /// are not subtracted, because `Limits.reservedDescriptors` already includes them.
    package var descriptorsLeft: Int {
        FileDescriptors.limit - max(0, all.count - 2) * Self.descriptorsPerLoop
    }

    /// Starts `count` threads (at least one).
    package init(count: Int) {
        group = MultiThreadedEventLoopGroup(
            numberOfThreads: max(1, count), metricsDelegate: TurnQueue.PollObserver())
        all = Array(group.makeIterator())
        for loop in all {
            loop.execute {
                CrashReport.prepareThread()
                TurnQueue.install(on: loop)
            }
        }
    }

    /// Returns the next event loop, in round-robin order.
    package func next() -> any EventLoop { group.next() }

    /// Closes open channels and ends the threads. Do not call it on an event loop.
    package func shutdown() async throws {
        try await group.shutdownGracefully()
    }
}
