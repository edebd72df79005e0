//  The fsyncs of a commit, which run outside the writer's thread.

import Bolt
import RuntimeCore
import Synchronization

/// The fsyncs of a commit that is already visible to readers. `Backend.beginCommitIfDue` creates
/// this object, any thread runs it once, and `Backend.finishCommit` completes it.
package final class CommitSync: Sendable {
    let pending: PendingSync
    private let clock: (any Clock)?
    private let tookNanoseconds = Atomic<UInt64>(0)

    init(_ pending: PendingSync, clock: (any Clock)?) {
        self.pending = pending
        self.clock = clock
    }

    /// The duration of `run`.
    var nanoseconds: UInt64 { tookNanoseconds.load(ordering: .sequentiallyConsistent) }

    /// Runs the fsyncs, and blocks until the disk has finished. `Backend.finishCommit` reports
    /// errors.
    package func run() {
        guard let clock else { return pending.run() }
        let start = clock.monotonic()
        pending.run {
            tookNanoseconds.store(
                clock.monotonic().nanoseconds(since: start), ordering: .sequentiallyConsistent)
        }
    }
}
