//  Lets event loops run the consensus role for the messages that they post (Threads.md).

import NIOCore
import NIOPosix
import RuntimePosix
import Synchronization

/// Lets an event loop that has posted a message to the consensus role run that role on the loop's
/// thread, which saves a thread switch. Callable from any thread.
final class BorrowingLoops: Sendable {
    private final class Borrower: Sendable {
        let loop: any EventLoop
        /// Whether the loop has already scheduled a task that runs the role. Only that loop uses
        /// it.
        let isScheduled = Atomic(false)

        init(_ loop: any EventLoop) { self.loop = loop }
    }

    private let role: RoleThread
    private let borrowers: [Borrower]
    /// The identities of the loops in `borrowers`. Searching these touches no shared reference
    /// count.
    private let loopIDs: [ObjectIdentifier]

    init(_ loops: [any EventLoop], role: RoleThread) {
        self.role = role
        borrowers = loops.map(Borrower.init)
        loopIDs = loops.map { ObjectIdentifier($0) }
    }

    /// Makes the role run after a message was posted to it. If the caller is an event loop, the
    /// loop runs the role after it has handled its current events. By then the loop holds no lock,
    /// and the messages from all those events form one batch. Any other thread wakes the role's own
    /// thread.
    func notePost() {
        guard let loop = MultiThreadedEventLoopGroup.currentEventLoop,
            let position = loopIDs.firstIndex(of: ObjectIdentifier(loop))
        else { return role.wake() }
        let borrower = borrowers[position]
        if borrower.isScheduled.exchange(true, ordering: .sequentiallyConsistent) { return }
        borrower.loop.execute { [role] in
            borrower.isScheduled.store(false, ordering: .sequentiallyConsistent)
            role.runOnCallingThread()
        }
    }
}
