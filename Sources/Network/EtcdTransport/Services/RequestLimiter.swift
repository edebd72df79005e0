//  Limits the concurrent service requests to each member, and so the connections to it.

import NIOCore

/// Queues service requests. Use on its event loop only.
///
/// Every running request needs a connection, and a TLS handshake costs as much as a hundred
/// requests. A member that has stalled must not be greeted by hundreds of them. So a lane begins
/// with a few running requests, and gets one more for each `growthInterval` in which requests wait.
final class RequestLimiter {
    static let growthInterval = TimeAmount.milliseconds(25)

    /// Requests that may wait for each other. A slow lane does not delay another one.
    struct Lane: Hashable {
        /// The URLs of the member.
        var member: [String]
        var path: String
        var pace = Pace.prompt
    }

    enum Pace {
        /// Requests with a short timeout.
        case prompt
        /// Requests with a long timeout, for example because they have timed out before.
        case unhurried
        /// Requests that are known to wait on the member, for example for its disk.
        case slow
    }

    enum Outcome {
        case responded, lostConnection
        /// The request has expired in the queue, which says nothing about the member.
        case unsent
    }

    private final class Queue {
        /// The number of requests that may run.
        var window: Int
        var running = 0
        var waiting = CircularBuffer<() -> Void>()
        var isAdmitting = false
        /// Whether the last request has lost its connection.
        var isFailing = false
        /// Set while requests wait.
        var growth: Scheduled<Void>?

        init(window: Int) { self.window = window }
    }

    private let loop: any EventLoop
    private let windows: ClosedRange<Int>
    private let waitingMax: Int
    private var queues: [Lane: Queue] = [:]

    /// - Parameters:
    ///   - running: the initial and the highest limit of the running requests of a lane.
    ///   - waitingMax: the most waiting requests of a lane.
    init(loop: any EventLoop, running: ClosedRange<Int>, waitingMax: Int) {
        self.loop = loop
        windows = running
        self.waitingMax = waitingMax
    }

    /// Runs `body` now or when its turn has come. Returns false if the queue is full. Call `leave`
    /// once for every `body` that ran, possibly from within it.
    func enter(_ lane: Lane, _ body: @escaping () -> Void) -> Bool {
        let queue = queues[lane] ?? Queue(window: windows.lowerBound)
        if queue.waiting.count >= waitingMax { return false }
        queues[lane] = queue
        queue.waiting.append(body)
        admit(from: queue)
        return true
    }

    /// Ends a request. The limit falls by one if the lane is idle, or if the request has lost its
    /// connection. In that case it does not grow again until the member has responded.
    func leave(_ lane: Lane, _ outcome: Outcome) {
        guard let queue = queues[lane] else { return }
        queue.running -= 1
        let isLost = outcome == .lostConnection
        if outcome != .unsent { queue.isFailing = isLost }
        let isIdle = queue.running == 0 && queue.waiting.isEmpty
        if isIdle || isLost { queue.window = max(windows.lowerBound, queue.window - 1) }
        if isIdle, queue.window == windows.lowerBound { queues[lane] = nil }
        admit(from: queue)
    }

    /// Starts the waiting requests that may run now. It uses a loop instead of recursion, because a
    /// thousand queued requests may fail one after the other.
    private func admit(from queue: Queue) {
        if queue.isAdmitting { return }
        queue.isAdmitting = true
        defer { queue.isAdmitting = false }
        while queue.running < queue.window, let body = queue.waiting.popFirst() {
            queue.running += 1
            body()
        }
        if queue.waiting.isEmpty || queue.isFailing {
            queue.growth.take()?.cancel()
        } else if queue.growth == nil, queue.window < windows.upperBound {
            queue.growth = loop.assumeIsolated().scheduleTask(in: Self.growthInterval) {
                queue.growth = nil
                queue.window = min(queue.window + 1, self.windows.upperBound)
                self.admit(from: queue)
            }
        }
    }
}
