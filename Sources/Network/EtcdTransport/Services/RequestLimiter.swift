//  Limits the concurrent service requests to each member.

import NIOCore
import RuntimeCore

/// The requests of one event loop, with a bounded queue for each member. Confined to its loop.
///
/// Every running request needs a connection. A burst to a member that responds quickly is served
/// sooner by a few connections than by dialling many. But no request waits long for those before
/// it, which may be slow, far away or on a dead connection.
final class RequestLimiter {
    /// The requests that run without a wait.
    static let promptMax = 16
    /// A request that has waited for this time gets another connection. Shorter waits are usual on
    /// busy machines, where more connections would only take memory.
    static let patience = TimeAmount.milliseconds(250)
    /// The requests of all loops to one member, whose peer port has a limit of connections, too.
    static let runningMax = 192
    /// The most loops that send requests. With more, the share of each would be too small for the
    /// renewals of one client.
    static let loopsMax = 6
    /// For clients that renew leases through a follower. With more than this the leader is
    /// overloaded, and waiting requests would only time out.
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
    /// By the URLs of the member; without idle ones.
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

    /// A loop instead of recursion: a thousand queued requests may fail one after the other.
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
