//  Lets the thread that has made a lone write durable also apply it (Threads.md, "Borrowed apply").

import RuntimeCore
import RuntimePosix
import Synchronization

/// Decides which thread runs the apply role and the WAL role. While the WAL's thread has borrowed
/// the apply role, a stand-in runs the WAL role for each post, so that no write waits for the apply
/// role. Only the timers of the WAL role do.
final class ApplyBorrowing: Sendable {
    /// What the roles have to do.
    enum Work {
        /// The apply role has no message.
        case nothing
        /// It has one entry to apply, and the WAL role has no message.
        case loneWrite
        case more
    }

    private let apply: RoleThread
    private let log: RoleThread
    private let standIn: @Sendable (_ work: @escaping @Sendable () -> Void) -> Void
    /// Whether the WAL's thread will look into the mailbox of the apply role in a moment.
    private let isWatching = Atomic(false)
    /// Whether the WAL's thread may be running the apply role.
    private let isAway = Atomic(false)

    /// - Parameter standIn: runs work on a thread that may wait for the disk of the WAL.
    init(
        apply: RoleThread, log: RoleThread,
        standIn: @escaping @Sendable (_ work: @escaping @Sendable () -> Void) -> Void
    ) {
        self.apply = apply
        self.log = log
        self.standIn = standIn
    }

    /// Call it after a post to the apply role.
    func notePostToApply() {
        if !isWatching.load(ordering: .sequentiallyConsistent) { apply.wake() }
    }

    /// Call it after a post to the WAL role.
    func notePostToLog() {
        if isAway.load(ordering: .sequentiallyConsistent) {
            standIn { [log] in log.runOnCallingThread() }
        } else {
            log.wake()
        }
    }

    /// Runs `commit`, and then the apply role if it has got a lone write. Call it on the WAL's
    /// thread, between two runs of its role.
    func apply(after commit: () -> Void, work: () -> Work) {
        isWatching.store(true, ordering: .sequentiallyConsistent)
        commit()
        isWatching.store(false, ordering: .sequentiallyConsistent)
        // From here on, a post finds the flag set, or else `work` finds the post.
        isAway.store(true, ordering: .sequentiallyConsistent)
        defer { isAway.store(false, ordering: .sequentiallyConsistent) }
        switch work() {
        case .nothing: break
        case .loneWrite: apply.runOnCallingThread()
        case .more: apply.wake()
        }
    }
}
