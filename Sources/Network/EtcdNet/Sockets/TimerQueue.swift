//  Timers for things of which an event loop may have thousands, such as connections and requests.

import HeapModule
package import NIOCore

/// Many timers that share one timer of an event loop. Use on that loop only.
///
/// NIO's own timers do not suit large numbers. Cancelling one searches all of them. And NIO reads
/// its sockets only when no timer is due, so a few thousand requests that retry every 50 ms would
/// keep it from ever reading the message that they wait for.
package final class TimerQueue {
    package final class Timer {
        /// `nil` after the timer has fired or was cancelled.
        fileprivate var action: (() -> Void)?
    }

    private struct Entry: Comparable {
        let deadline: NIODeadline
        /// Keeps timers with equal deadlines in the order of their creation.
        let number: Int
        let timer: Timer

        static func == (left: Entry, right: Entry) -> Bool { left.number == right.number }

        static func < (left: Entry, right: Entry) -> Bool {
            (left.deadline, left.number) < (right.deadline, right.number)
        }
    }

    /// The least time between two rounds of timers, in which the loop reads its sockets.
    private static let pause = TimeAmount.milliseconds(1)

    private let eventLoop: any EventLoop
    /// Includes cancelled timers, until they are due or outnumber the others.
    private var entries = Heap<Entry>()
    private var pendingCount = 0
    private var createdCount = 0
    /// The timer of the next round. It stays set during that round.
    private var alarm: (deadline: NIODeadline, task: Scheduled<Void>)?
    private var earliestRound = NIODeadline.distantPast

    package init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    var storedCount: Int { entries.count }

    @discardableResult
    package func schedule(at deadline: NIODeadline, _ action: @escaping () -> Void) -> Timer {
        let timer = Timer()
        timer.action = action
        pendingCount += 1
        createdCount += 1
        entries.insert(Entry(deadline: deadline, number: createdCount, timer: timer))
        setAlarm(for: deadline)
        return timer
    }

    /// Releases the action of a timer. Does nothing if it has fired.
    package func cancel(_ timer: Timer?) {
        guard timer?.action.take() != nil else { return }
        pendingCount -= 1
        if entries.count > 2 * pendingCount {
            entries = Heap(entries.unordered.filter { $0.timer.action != nil })
        }
        if pendingCount == 0 { alarm.take()?.task.cancel() }
    }

    private func setAlarm(for wanted: NIODeadline) {
        let deadline = max(wanted, earliestRound)
        if let alarm, alarm.deadline <= deadline { return }
        alarm?.task.cancel()
        let loop = eventLoop.assumeIsolated()
        alarm = (deadline, loop.scheduleTask(deadline: deadline) { self.runRound() })
    }

    private func runRound() {
        let now = eventLoop.now
        var due: [Timer] = []
        while let first = entries.min, first.deadline <= now {
            due.append(entries.removeMin().timer)
        }
        for timer in due {
            guard let action = timer.action.take() else { continue }
            pendingCount -= 1
            action()
        }
        // The pause begins after the tasks that the actions have queued.
        eventLoop.assumeIsolated().execute { [self] in
            earliestRound = eventLoop.now + Self.pause
            alarm.take()?.task.cancel()
            if pendingCount > 0, let first = entries.min { setAlarm(for: first.deadline) }
        }
    }
}
