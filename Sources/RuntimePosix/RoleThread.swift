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

/// A mailbox that its reader checks before it sleeps.
package protocol MailSource: AnyObject, Sendable {
    var isEmpty: Bool { get }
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
        var mailboxes: [any MailSource] = []
        var thread: pthread_t?
    }

    /// The roles, accessible to the thread that holds `turn`.
    private struct Drivers {
        var all: [RoleDriver] = []

        /// Runs every role that has work once. Returns false if none had.
        ///
        /// - Parameter onTime: whether to run roles without messages whose `wakeAt` has passed.
        func round(_ clock: any Clock, onTime: Bool) -> Bool {
            let now = clock.now()
            var worked = false
            for driver in all {
                if driver.mailbox.isEmpty {
                    guard onTime, let wakeAt = driver.wakeAt(), wakeAt <= now.monotonic else {
                        continue
                    }
                }
                driver.run(now)
                worked = true
            }
            return worked
        }

        var hasMail: Bool { all.contains { !$0.mailbox.isEmpty } }

        /// `UInt64.max` for never.
        var wakeAt: UInt64 {
            var first = UInt64.max
            for driver in all {
                if let wakeAt = driver.wakeAt() { first = min(first, wakeAt.nanoseconds) }
            }
            return first
        }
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

    /// Adds a role; before `start` only. The mailbox must call `mailArrived` after each post into
    /// an empty queue.
    ///
    /// - Parameter build: called on the thread, so that the role need not be Sendable.
    package func add(_ mailbox: any MailSource, build: @escaping @Sendable () -> RoleDriver) {
        content.withLock { content in
            precondition(content.thread == nil, "the thread runs already")
            content.mailboxes.append(mailbox)
            content.builders.append(build)
        }
    }

    package func start() {
        let body = ThreadBody { [self] in run() }
        content.withLock { content in
            var thread = pthread_t()
            let argument = Unmanaged.passRetained(body).toOpaque()
            let code = pthread_create(
                &thread, nil,
                { argument in
                    let body = Unmanaged<ThreadBody>.fromOpaque(argument!).takeRetainedValue()
                    body.run()
                    return nil
                }, argument)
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
        let thread = content.withLock { content in
            let thread = content.thread
            content.thread = nil
            // They refer to this object.
            content.mailboxes = []
            return thread
        }
        if let thread { pthread_join(thread, nil) }
    }

    // MARK: the thread

    private func run() {
        let mailboxes = content.withLock { $0.mailboxes }
        build()
        while !mustStop {
            let wake = turn.withLock { drivers in
                isDriven.store(true, ordering: .sequentiallyConsistent)
                while !mustStop, drivers.round(clock, onTime: true) {}
                isDriven.store(false, ordering: .sequentiallyConsistent)
                let wake = drivers.wakeAt
                // Before `turn` is released: a thread that then computes an earlier time must be
                // able to wake this one.
                sleepsUntil.store(wake, ordering: .sequentiallyConsistent)
                waker.prepare()
                return wake
            }
            if mustStop || mailboxes.contains(where: { !$0.isEmpty }) {
                waker.cancel()
                continue
            }
            let now = clock.monotonic().nanoseconds
            waker.sleep(nanoseconds: wake == .max ? nil : wake - min(wake, now))
        }
        // Roles are destroyed on the thread that created them.
        turn.withLock { drivers in drivers.all = [] }
    }

    /// Releases the builders, which may retain much: the log that was read at the start.
    private func build() {
        let builders = content.withLock { content in
            defer { content.builders = [] }
            return content.builders
        }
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
            var rounds = 0
            while rounds < RoleThread.otherRounds, !mustStop,
                drivers.round(clock, onTime: false)
            {
                rounds += 1
            }
            isDriven.store(false, ordering: .sequentiallyConsistent)
            // 0 if messages are left or have arrived after the last round.
            return drivers.hasMail ? 0 : drivers.wakeAt
        }
        // `nil` if `turn` was taken: its holder may have checked the mailboxes already.
        if (wake ?? 0) < sleepsUntil.load(ordering: .sequentiallyConsistent) { waker.wake() }
    }
}

/// A closure as an object that a C callback can receive.
private final class ThreadBody: Sendable {
    let run: @Sendable () -> Void

    init(run: @escaping @Sendable () -> Void) { self.run = run }
}

/// A type-erased role. The closures are created where the role's types are known, so that they are
/// specialised for them.
package final class RoleDriver {
    let mailbox: any MailSource
    let wakeAt: () -> Instant?
    /// Runs the role with the messages of its mailbox, if any.
    let run: (ClockReading) -> Void

    package init(
        mailbox: any MailSource, wakeAt: @escaping () -> Instant?,
        run: @escaping (ClockReading) -> Void
    ) {
        self.mailbox = mailbox
        self.wakeAt = wakeAt
        self.run = run
    }
}
