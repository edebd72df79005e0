//  Assigns each new connection to the event loop with the fewest connections of its listener.

import EtcdNet
import NIOCore
import NIOPosix

/// Chooses the event loop for each new connection. Use on the accepting event loop only.
///
/// NIO always assigns a connection to the next loop of the group, round robin. So this class calls
/// the group's `next()` until the loop that it has chosen is the next one. If another listener
/// calls `next()` in between, the only harm is that one connection is on a busier loop.
final class ConnectionBalancer {
    private let group: MultiThreadedEventLoopGroup
    /// In the order of the group's round robin.
    private let loops: [any EventLoop]
    private var counts: [Int]

    init(_ loops: EventLoops) {
        group = loops.group
        self.loops = loops.all
        counts = [Int](repeating: 0, count: loops.all.count)
        advanceToLeastBusy()
    }

    /// The loop for the next connection: the first of the loops with the fewest connections.
    private var leastBusy: Int {
        var best = 0
        for position in counts.indices where counts[position] < counts[best] { best = position }
        return best
    }

    private func advanceToLeastBusy() {
        guard loops.count > 1 else { return }
        let before = loops[(leastBusy + loops.count - 1) % loops.count]
        for _ in 0..<2 * loops.count where group.next() === before { return }
    }

    func opened(on loop: any EventLoop) { count(1, loop) }

    func closed(on loop: any EventLoop) { count(-1, loop) }

    private func count(_ step: Int, _ loop: any EventLoop) {
        guard let position = loops.firstIndex(where: { $0 === loop }) else { return }
        counts[position] += step
        advanceToLeastBusy()
    }
}
