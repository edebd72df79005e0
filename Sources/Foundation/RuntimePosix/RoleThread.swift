//  The thread of one role (Threads.md).

import Glibc
package import RuntimeCore
import Synchronization

/// A thread that creates a role, runs it whenever it has messages or its `wakeAt` has passed, and
/// destroys it.
///
/// Other threads may borrow the role if they can afford its waits: they run it themselves
/// instead of waking this thread (`runOnCallingThread`). Runs never overlap, and a borrower never
/// waits for the run of another thread.
package final class RoleThread: Sendable {
    /// Runs the role if it has work. Returns the time at which it must run again even without a
    /// message, in nanoseconds of the monotonic clock: 0 for now, `UInt64.max` for never.
    ///
    /// Sendable because a `Turn` gives it to one thread at a time. The lock of the turn makes the
    /// writes of one run visible to the next.
    package struct Step: @unchecked Sendable {
        let run: () -> UInt64

        package init(_ run: @escaping () -> UInt64) { self.run = run }
    }

    /// The right to run the role. A thread acquires this right by taking `step` out, and releases
    /// the right by putting `step` back.
    private struct Turn {
        /// `nil` during a run, before the first one, and after the last.
        var step: Step?
        /// Whether another thread has found the step taken, and has left its messages for the next
        /// run.
        var isWanted = false
        /// The time at which the role's own thread will run the role at the latest.
        var due = UInt64.max
    }

    private struct Content {
        var build: (@Sendable () -> Step)?
        var thread: pthread_t?
    }

    private let name: String
    private let clock: any Clock
    private let waker = ThreadWaker()
    private let content = Locked(Content())
    private let turn = Locked(Turn())
    private let isStopping = Atomic<Bool>(false)

    /// Creates the object; `start` starts the thread.
    ///
    /// - Parameter name: the thread's name, shown by `ps -L` and `perf`; cut to 15 bytes.
    package init(name: String, clock: any Clock) {
        self.name = name
        self.clock = clock
    }

    /// Gives the thread its role. Call it before `start`.
    ///
    /// - Parameter build: called on the thread, so that the role need not be Sendable. It is
    ///   released afterwards, because it may retain the WAL entries that were read at startup.
    package func host(_ build: @escaping @Sendable () -> Step) {
        content.withLock { $0.build = build }
    }

    /// - Parameter afterRun: called on the role's own thread, while others may borrow the role.
    package func start(afterRun: @escaping @Sendable () -> Void = {}) {
        let thread = PosixThread.start(name: name) { self.run(afterRun) }
        precondition(thread != nil, "the host allows no further thread")
        content.withLock { $0.thread = thread }
    }

    /// Whether the thread has been started, and not stopped.
    package var isRunning: Bool { content.withLock { $0.thread != nil } }

    /// Wakes the thread, so that it runs the role. Call it after a post into the role's mailbox, on
    /// any thread.
    package func wake() { waker.wake() }

    /// Has the same effect as `wake`, but runs an idle role on the calling thread at once, which
    /// saves the time that a thread needs to wake up. The caller makes one run at most; the role's
    /// own thread takes the messages that arrive meanwhile. Call it without holding a lock.
    package func runOnCallingThread() {
        guard let step = takeStep() else { return }
        let due = step.run()
        let mustWake = turn.withLock { turn in
            turn.step = step
            return turn.isWanted || due < turn.due
        }
        if mustWake { waker.wake() }
    }

    /// Takes the right to run the role. Returns `nil` if another thread has it; a further run then
    /// follows that thread's run.
    private func takeStep() -> Step? {
        turn.withLock { turn in
            turn.isWanted = turn.step == nil
            return turn.step.take()
        }
    }

    /// The processor time that the thread has used, in nanoseconds; 0 if it is not started or has
    /// ended.
    package var processorNanoseconds: UInt64 {
        content.withLock { content in
            var id = clockid_t()
            var time = timespec()
            guard let thread = content.thread, pthread_getcpuclockid(thread, &id) == 0,
                clock_gettime(id, &time) == 0
            else { return 0 }
            return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
        }
    }

    /// Lets the role process the messages that it has received so far, and waits until the thread
    /// has ended. Do not call it on the thread itself.
    package func stop() {
        isStopping.store(true, ordering: .sequentiallyConsistent)
        waker.wake()
        if let thread = content.withLock({ $0.thread.take() }) { pthread_join(thread, nil) }
    }

    private func makeStep() {
        let step = content.withLock { $0.build.take()! }()
        turn.withLock { $0.step = step }
    }

    private func run(_ afterRun: () -> Void) {
        makeStep()
        while true {
            let isLast = isStopping.load(ordering: .sequentiallyConsistent)
            guard let step = takeStep() else {
                waker.sleep(nanoseconds: nil)
                continue
            }
            let due = step.run()
            if isLast { return }
            let isWanted = turn.withLock { turn in
                turn.step = step
                turn.due = due
                return turn.isWanted
            }
            afterRun()
            let now = clock.monotonic().nanoseconds
            if due > now, !isWanted { waker.sleep(nanoseconds: due == .max ? nil : due - now) }
        }
    }
}
