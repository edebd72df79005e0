//  Lets a thread sleep until another thread wakes it or a time limit ends.

import CLinux
import Glibc
import RuntimeCore
import Synchronization

/// Lets one thread sleep until any other thread wakes it. `wake` makes a system call only if the
/// thread sleeps.
///
/// Every access to `state` is an exchange, and so pairs with the previous one. After `sleep`, the
/// thread therefore sees all that was written before the calls of `wake` that it has consumed. A
/// plain store at the end of `sleep` would not guarantee that.
final class ThreadWaker: Sendable {
    private enum State: UInt8, AtomicRepresentable {
        case running, sleeping
        /// `wake` was called since the last `sleep` has returned.
        case woken
    }

    /// The semaphore is allocated on the heap, because it must not move. Any thread may use it.
    private nonisolated(unsafe) let semaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
    private let state = Atomic(State.running)

    init() { sem_init(semaphore, 0, 0) }

    deinit {
        sem_destroy(semaphore)
        semaphore.deallocate()
    }

    /// Sleeps until `wake`, at most for `nanoseconds`; `nil` for no limit. Returns at once if
    /// `wake` was called since the last return, and may return early without a reason.
    func sleep(nanoseconds: UInt64?) {
        defer { _ = state.exchange(.running, ordering: .sequentiallyConsistent) }
        if state.exchange(.sleeping, ordering: .sequentiallyConsistent) == .woken { return }
        guard let nanoseconds else {
            sem_wait(semaphore)
            return
        }
        let end = SystemClock().monotonic().nanoseconds + nanoseconds
        var deadline = timespec(tv_sec: Int(end / 1_000_000_000), tv_nsec: Int(end % 1_000_000_000))
        sem_clockwait(semaphore, CLOCK_MONOTONIC, &deadline)
    }

    func wake() {
        guard state.exchange(.woken, ordering: .sequentiallyConsistent) == .sleeping else { return }
        sem_post(semaphore)
    }
}
