//  The thread of one role (Threads.md).

import CLinux
import Glibc
package import RuntimeCore
import Synchronization

/// Creates a role, runs it whenever it has messages or its `wakeAt` has passed, and destroys it.
package final class RoleThread: Sendable {
    /// Runs the role if it has work. Returns the time at which it must run again even without a
    /// message, in nanoseconds of the monotonic clock: 0 for now, `UInt64.max` for never.
    package struct Step {
        let run: () -> UInt64

        package init(_ run: @escaping () -> UInt64) { self.run = run }
    }

    private struct Content {
        var build: (@Sendable () -> Step)?
        var thread: pthread_t?
    }

    private let name: String
    private let clock: any Clock
    private let waker = ThreadWaker()
    private let content: Mutex<Content>
    private let isStopping = Atomic<Bool>(false)

    /// - Parameters:
    ///   - name: shown by `ps -L` and `perf`; cut to 15 bytes.
    ///   - build: called on the thread, so that the role need not be Sendable. Then it is released,
    ///     because it may retain the log that was read at the start.
    package init(name: String, clock: any Clock, build: @escaping @Sendable () -> Step) {
        self.name = name
        self.clock = clock
        content = Mutex(Content(build: build))
    }

    package func start() {
        var thread = pthread_t()
        let code = pthread_create(
            &thread, nil,
            { argument in
                Unmanaged<RoleThread>.fromOpaque(argument!).takeRetainedValue().run()
                return nil
            }, Unmanaged.passRetained(self).toOpaque())
        precondition(code == 0, "pthread_create failed with \(code)")
        pthread_setname_np(thread, String(name.prefix(15)))
        content.withLock { [thread] in $0.thread = thread }
    }

    /// Wakes the thread, so that it runs the role. Call it after a post into the role's empty
    /// mailbox, on any thread.
    package func wake() { waker.wake() }

    /// The processor time that the thread has used, in nanoseconds; 0 unless it runs.
    package var processorNanoseconds: UInt64 {
        content.withLock { content in
            var (id, time) = (clockid_t(), timespec())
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

    private func run() {
        CrashReport.prepareThread()
        let step = content.withLock { $0.build.take()! }()
        while true {
            let isLast = isStopping.load(ordering: .sequentiallyConsistent)
            let due = step.run()
            if isLast { return }
            let now = clock.monotonic().nanoseconds
            if due > now { waker.sleep(nanoseconds: due == .max ? nil : due - now) }
        }
    }
}
