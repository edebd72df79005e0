//  Lets event loops run the consensus role for the messages that they post (Threads.md).

import NIOCore
import NIOPosix
import RuntimePosix
import Synchronization

/// The event loops that may borrow a role. Usable from any thread.
final class BorrowingLoops: Sendable {
    private final class Borrower: Sendable {
        let loop: any EventLoop
        /// Whether a task of the loop will run the role. Only that loop uses it.
        let isScheduled = Atomic(false)

        init(_ loop: any EventLoop) { self.loop = loop }
    }

    private let role: RoleThread
    private let borrowers: [Borrower]
    /// Identifies the loops of `borrowers`, so that a search changes no shared reference count.
    private let loopIDs: [ObjectIdentifier]

    init(_ loops: [any EventLoop], role: RoleThread) {
        self.role = role
        borrowers = loops.map(Borrower.init)
        loopIDs = loops.map { ObjectIdentifier($0) }
    }

    /// Has the role run after a post. An event loop runs it when it has handled the events at hand,
    /// so that it holds no lock and their messages form one batch. Other threads wake the role's.
    func notePost() {
        guard let loop = MultiThreadedEventLoopGroup.currentEventLoop,
            let position = loopIDs.firstIndex(of: ObjectIdentifier(loop))
        else { return role.wake() }
        let borrower = borrowers[position]
        if borrower.isScheduled.exchange(true, ordering: .relaxed) { return }
        borrower.loop.execute { [role] in
            borrower.isScheduled.store(false, ordering: .relaxed)
            role.runOnCallingThread()
        }
    }
}
