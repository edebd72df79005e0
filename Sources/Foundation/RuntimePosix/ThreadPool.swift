//  Threads for long or blocking work, as many as are needed at once (Threads.md).

import DequeModule
import RuntimeCore

/// A pool that starts work in the order of its submission, on up to `threadsMax` threads. Usable
/// from any thread.
///
/// The pool begins with one thread, adds another whenever work arrives while all are busy, and ends
/// the added ones when they are idle. So a machine with many processors pays for their threads only
/// under load. If the host allows no further thread, the pool continues with those that it has.
package final class ThreadPool: BackgroundPool {
    private typealias Work = @Sendable () -> Void

    private struct State {
        var queue: Deque<Work> = []
        /// The sleeping threads. The last one gets the next work, because its caches are warm.
        var idle: [ThreadWaker] = []
        var threads = 0
        var isStopped = false
        /// The callers of `shutdown`, which wait for the end of the last thread.
        var waiters: [CheckedContinuation<Void, Never>] = []
    }

    private let name: String
    private let threadsMax: Int
    private let idleNanoseconds: UInt64
    private let state = Locked(State())

    /// Creates a pool with one thread.
    ///
    /// - Parameters:
    ///   - name: the name of the threads, as shown by `ps -L`; at most 15 bytes.
    ///   - idleMilliseconds: the time without work after which any thread but the last ends.
    package init(name: String, threadsMax: Int, idleMilliseconds: UInt64 = 10_000) {
        self.name = name
        idleNanoseconds = idleMilliseconds * 1_000_000
        self.threadsMax = threadsMax
        state.withLock { addThread(&$0) }
        precondition(threadCount == 1, "the host allows no further thread")
    }

    /// The number of threads, busy or idle.
    var threadCount: Int { state.withLock { $0.threads } }
    var idleCount: Int { state.withLock { $0.idle.count } }

    /// Queues `work`. After `shutdown`, the work is ignored.
    package func submit(_ work: @escaping @Sendable () -> Void) {
        let sleeper: ThreadWaker? = state.withLock { state in
            if state.isStopped { return nil }
            state.queue.append(work)
            if state.idle.isEmpty, state.threads < threadsMax { addThread(&state) }
            return state.idle.popLast()
        }
        sleeper?.wake()
    }

    /// Drops the work that has not begun. Returns when the other work and the threads have ended.
    package func shutdown() async {
        await withCheckedContinuation { waiter in
            let dropped = state.withLock { state in
                state.isStopped = true
                for sleeper in exchange(&state.idle, with: []) { sleeper.wake() }
                if state.threads == 0 { waiter.resume() } else { state.waiters.append(waiter) }
                return exchange(&state.queue, with: [])
            }
            // What the work has captured is released outside the lock.
            withExtendedLifetime(dropped) {}
        }
    }

    /// Starts another thread. Does nothing if the host allows no further thread.
    private func addThread(_ state: inout State) {
        if PosixThread.detach(name: name, { self.run() }) { state.threads += 1 }
    }

    private func run() {
        let waker = ThreadWaker()
        let clock = SystemClock()
        var idleSince: Instant?
        while true {
            let idleTime = idleSince.map { clock.monotonic().nanoseconds(since: $0) } ?? 0
            switch nextStep(for: waker, mayEnd: idleTime >= idleNanoseconds) {
            case .run(let work):
                work()
                idleSince = nil
            case .sleep(let isLast):
                idleSince = idleSince ?? clock.monotonic()
                waker.sleep(nanoseconds: isLast ? nil : idleNanoseconds)
            case .end: return
            }
        }
    }

    private enum Step {
        case run(Work)
        case sleep(isLast: Bool)
        case end
    }

    private func nextStep(for waker: ThreadWaker, mayEnd: Bool) -> Step {
        state.withLock { state in
            // This thread is still listed as idle, unless `submit` has woken it.
            state.idle.removeAll { $0 === waker }
            if let work = state.queue.popFirst() { return .run(work) }
            guard state.isStopped || mayEnd && state.threads > 1 else {
                state.idle.append(waker)
                return .sleep(isLast: state.threads == 1)
            }
            state.threads -= 1
            if state.threads == 0 {
                for waiter in exchange(&state.waiters, with: []) { waiter.resume() }
            }
            return .end
        }
    }
}
