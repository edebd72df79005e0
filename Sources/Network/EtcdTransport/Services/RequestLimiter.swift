//  Limits the concurrent service requests to each member.

import NIOCore
import RuntimeCore

/// Queues the requests of one event loop, with a bounded queue for each member. Use on that loop
/// only.
///
/// Every running request needs a connection. If a member responds quickly, a few connections serve
/// a burst sooner than dialling many would. So only `promptMax` requests run at first. But running
/// requests may be slow, far away or on a dead connection, so a request that has waited for
/// `patience` starts as well, up to `runningMax`.
final class RequestLimiter {
    /// The number of requests to one member that may run without waiting in the queue.
    static let promptMax = 16
    /// A request that has waited for this time gets another connection. Shorter waits are usual on
    /// busy machines, where more connections would only take memory.
    static let patience = TimeAmount.milliseconds(250)
    /// The maximum number of running requests of all event loops to one member, whose peer port has
    /// a limit of connections, too.
    static let runningMax = 192
    /// The maximum number of event loops that send requests. With more, each loop's share of
    /// `runningMax` would be too small for the keep-alives of one client.
    static let loopsMax = 6
    /// The maximum length of a queue. It is sized for clients that send lease keep-alives through a
    /// follower. Beyond it the leader is overloaded, and waiting requests would only time out.
    static let waitingMax = 4_096

    private final class Queue {
        var running = 0
        var waiting = CircularBuffer<(due: NIODeadline, body: () -> Void)>()
        var isAdmitting = false
        var hasTimer = false
    }

    private let loop: any EventLoop
    /// The share of this loop in `Self.runningMax`.
    private let runningMax: Int
    /// The queues by the URLs of their member. A queue is dropped when it becomes idle.
    private var queues: [[String]: Queue] = [:]

    /// - Parameter loopCount: the number of loops that send requests, up to `loopsMax`.
    init(loop: any EventLoop, loopCount: Int) {
        self.loop = loop
        runningMax = Self.runningMax / loopCount
    }

    /// Runs `body` now or when its turn has come. Returns false if the queue is full. Call `leave`
    /// once for every `body` that ran, possibly from within it.
    func enter(for member: [String], _ body: @escaping () -> Void) -> Bool {
        let queue = queues[member] ?? Queue()
        if queue.waiting.count >= Self.waitingMax { return false }
        queues[member] = queue
        queue.waiting.append((loop.now + Self.patience, body))
        admit(from: queue)
        return true
    }

    /// Frees a slot for the next request to the member.
    func leave(for member: [String]) {
        guard let queue = queues[member] else { return }
        queue.running -= 1
        if queue.running == 0, queue.waiting.isEmpty { queues[member] = nil }
        admit(from: queue)
    }

    /// Starts the waiting requests that may run now. It uses a loop instead of recursion, because a
    /// thousand queued requests may fail one after the other.
    private func admit(from queue: Queue) {
        if queue.isAdmitting { return }
        queue.isAdmitting = true
        defer { queue.isAdmitting = false }
        while queue.running < runningMax, let next = queue.waiting.first {
            guard queue.running < Self.promptMax || next.due <= loop.now else {
                return admit(from: queue, at: next.due)
            }
            queue.waiting.removeFirst()
            queue.running += 1
            next.body()
        }
    }

    private func admit(from queue: Queue, at due: NIODeadline) {
        if exchange(&queue.hasTimer, with: true) { return }
        loop.assumeIsolated().scheduleTask(deadline: due) {
            queue.hasTimer = false
            self.admit(from: queue)
        }
    }
}
