//  A thread that creates, runs and destroys roles. While it sleeps, event loops may run them. The
//  daemon decides which roles share a thread; each runs to completion before the next.

import CLinux
import Glibc
package import RuntimeCore
import Synchronization

/// Threads that may run roles right after posting to them, which avoids waking the role thread.
package protocol RoleHost: Sendable {
    /// Calls `run` on the current thread after its current work. Returns false, without calling
    /// `run`, if the current thread is unsuitable or must not be delayed.
    func offer(_ run: @escaping @Sendable () -> Void) -> Bool
}

/// A type-erased role with its mailbox. The closures are created where the role's types are known,
/// so that they are specialised for them.
package struct RoleDriver {
    /// Runs the role if it has messages or, with `onTime`, if its `wakeAt` has passed. Returns
    /// false if it did not run.
    let run: (ClockReading, _ onTime: Bool) -> Bool
    /// Nanoseconds of the monotonic clock: 0 if the role has messages, `UInt64.max` for never.
    let nextRun: () -> UInt64

    package init(run: @escaping (ClockReading, Bool) -> Bool, nextRun: @escaping () -> UInt64) {
        self.run = run
        self.nextRun = nextRun
    }
}

/// Runs its roles when they have messages or their `wakeAt` has passed.
///
/// Invariant: at most one thread runs roles at a time, under the lock `turn`. It checks the
/// mailboxes again when it stops, so that a post in the meantime need not wake a thread.
package final class RoleThread: Sendable {
    /// How many rounds another thread runs; the remaining work is for the role thread.
    private static let otherRounds = 16

    private struct Content {
        var builders: [@Sendable () -> RoleDriver] = []
        var thread: pthread_t?
    }

    /// The roles, accessible to the thread that holds `turn`.
    private struct Drivers {
        var all: [RoleDriver] = []

        /// Runs every role that has work once. Returns false if none had.
        func round(_ now: ClockReading, onTime: Bool) -> Bool {
            var worked = false
            for driver in all where driver.run(now, onTime) { worked = true }
            return worked
        }

        var nextRun: UInt64 { all.reduce(.max) { min($0, $1.nextRun()) } }
    }

    private let name: String
    private let clock: any Clock
    private let host: (any RoleHost)?
    private let waker = ThreadWaker()
    private let content = Mutex(Content())
    private let turn = Mutex(Drivers())
    /// Whether a thread runs the roles and will check the mailboxes again.
    private let isDriven = Atomic<Bool>(false)
    /// When the thread wakes up by itself, in nanoseconds of the monotonic clock.
    private let sleepsUntil = Atomic<UInt64>(0)
    private let isStopping = Atomic<Bool>(false)

    /// - Parameters:
    ///   - name: shown by `ps -L` and `perf`; cut to 15 bytes.
    ///   - host: other threads that may run the roles.
    package init(name: String, clock: any Clock, host: (any RoleHost)? = nil) {
        self.name = name
        self.clock = clock
        self.host = host
    }

    /// Adds a role; before `start` only. Its mailbox must call `mailArrived` after each post into
    /// an empty queue.
    ///
    /// - Parameter build: called on the thread, so that the role need not be Sendable.
    package func add(build: @escaping @Sendable () -> RoleDriver) {
        content.withLock { content in
            precondition(content.thread == nil, "the thread runs already")
            content.builders.append(build)
        }
    }

    package func start() {
        content.withLock { content in
            var thread = pthread_t()
            let code = pthread_create(
                &thread, nil,
                { argument in
                    Unmanaged<RoleThread>.fromOpaque(argument!).takeRetainedValue().run()
                    return nil
                }, Unmanaged.passRetained(self).toOpaque())
            precondition(code == 0, "pthread_create failed with \(code)")
            pthread_setname_np(thread, String(name.prefix(15)))
            content.thread = thread
        }
    }

    /// Waits until the role that runs has finished, then ends the thread; no role runs afterwards.
    /// Do not call it on the thread itself.
    package func stop() {
        isStopping.store(true, ordering: .sequentiallyConsistent)
        waker.wake()
        if let thread = content.withLock({ $0.thread.take() }) { pthread_join(thread, nil) }
    }

    // MARK: the thread

    private func run() {
        CrashReport.prepareThread()
        build()
        while !mustStop {
            let wake = turn.withLock { drivers in
                isDriven.store(true, ordering: .sequentiallyConsistent)
                while !mustStop, drivers.round(clock.now(), onTime: true) {}
                // From here on, every post that `nextRun` misses wakes this thread.
                sleepsUntil.store(.max, ordering: .sequentiallyConsistent)
                waker.prepare()
                isDriven.store(false, ordering: .sequentiallyConsistent)
                let wake = drivers.nextRun
                sleepsUntil.store(wake, ordering: .sequentiallyConsistent)
                return wake
            }
            let now = clock.monotonic().nanoseconds
            if mustStop || wake <= now {
                waker.cancel()
            } else {
                waker.sleep(nanoseconds: wake == .max ? nil : wake - now)
            }
        }
        // Roles are destroyed on the thread that created them.
        turn.withLock { drivers in drivers.all = [] }
    }

    /// Releases the builders, which may retain much: the log that was read at the start.
    private func build() {
        let builders = content.withLock { exchange(&$0.builders, with: []) }
        turn.withLock { drivers in drivers.all = builders.map { $0() } }
    }

    private var mustStop: Bool { isStopping.load(ordering: .sequentiallyConsistent) }

    // MARK: runs on other threads

    /// Has the roles run, by the current thread if possible. Call it after a post into an empty
    /// mailbox, on any thread.
    package func mailArrived() {
        if isDriven.load(ordering: .sequentiallyConsistent) { return }
        if let host, host.offer({ [self] in driveOther() }) { return }
        waker.wake()
    }

    private func driveOther() {
        let wake: UInt64? = turn.withLockIfAvailable { drivers in
            isDriven.store(true, ordering: .sequentiallyConsistent)
            for _ in 0..<RoleThread.otherRounds {
                guard !mustStop, drivers.round(clock.now(), onTime: false) else { break }
            }
            isDriven.store(false, ordering: .sequentiallyConsistent)
            return drivers.nextRun
        }
        // `nil` if `turn` was taken: its holder may have checked the mailboxes already.
        if (wake ?? 0) < sleepsUntil.load(ordering: .sequentiallyConsistent) { waker.wake() }
    }
}
