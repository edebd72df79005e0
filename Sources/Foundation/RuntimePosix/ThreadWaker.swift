//  Lets a thread sleep until another thread wakes it or a time limit ends.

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

    private let semaphore = Semaphore()
    private let state = Atomic(State.running)

    /// Sleeps until `wake`, at most for `nanoseconds`; `nil` for no limit. Returns at once if
    /// `wake` was called since the last return, and may return early without a reason.
    func sleep(nanoseconds: UInt64?) {
        defer { _ = state.exchange(.running, ordering: .sequentiallyConsistent) }
        if state.exchange(.sleeping, ordering: .sequentiallyConsistent) == .woken { return }
        semaphore.wait(until: nanoseconds.map { SystemClock().monotonic().nanoseconds + $0 })
    }

    func wake() {
        guard state.exchange(.woken, ordering: .sequentiallyConsistent) == .sleeping else { return }
        semaphore.post()
    }
}
