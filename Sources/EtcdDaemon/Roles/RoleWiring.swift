//  The thread of the roles.

import EtcdNet
import EtcdServer
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

/// Runs the three roles of one replica.
///
/// All share one thread: at every load measured on two cores, switching between threads cost more
/// than the work it moved. While the log role waits for the disk, the others wait, too, as in etcd,
/// whose messages are sent after its write. With a fast disk, event loops run the roles themselves
/// after reading from their connections, which saves two thread switches.
final class RoleWiring: Sendable {
    private let mailboxes: RoleMailboxes
    private let thread: RoleThread
    private let logClosed = Latch()

    init(
        replica: Replica, mailboxes: RoleMailboxes, opened: sending OpenedLog,
        database: sending V3State, clock: any Clock, seed: UInt64,
        connectivity: (any PeerConnectivity)? = nil, loops: EventLoops,
        listeners: RoleRouter.Listeners
    ) {
        self.mailboxes = mailboxes
        let start = Replica.ConsensusStart(opened)
        let v3State = TransferBox(database)
        let files = TransferBox((wal: opened.wal, snapshotter: opened.snapshotter))
        let router = RoleRouter(mailboxes: mailboxes, listeners: listeners)

        thread = RoleThread(
            name: "replica", clock: clock,
            host: EventLoopHost(loops: loops, status: replica.status))
        thread.host(mailboxes.consensus) {
            replica.makeConsensusRole(start, random: RandomSource(seed: seed))
        } route: {
            router.route($0)
        }
        thread.host(mailboxes.apply) {
            replica.makeApplyRole(v3: v3State.take(), peers: connectivity)
        } route: {
            router.route($0)
        }
        thread.host(mailboxes.log) {
            let (wal, snapshotter) = files.take()
            return replica.makeLogRole(
                wal: wal, snapshotter: snapshotter, onWritten: router.releaseReplies)
        } route: { [logClosed] outputs in
            router.route(outputs)
            for case .closed in outputs { logClosed.open() }
        }
    }

    func start() { thread.start() }

    /// Replies to all waiting requests, closes the log, and ends the thread. Blocks, so do not
    /// call it on an event loop.
    func stop() {
        mailboxes.apply.postReserved(.stop)
        mailboxes.log.postReserved(.close)
        logClosed.wait()
        thread.stop()
    }
}

/// Lets event loops run the roles while the disk is fast enough not to delay connections.
private struct EventLoopHost: RoleHost {
    let loops: EventLoops
    let status: ReplicaStatus

    func offer(_ run: @escaping @Sendable () -> Void) -> Bool {
        status.isLogQuick && loops.runAfterEvents(run)
    }
}

/// Passes a value that is not Sendable to its owning thread.
private final class TransferBox<Value>: Sendable {
    private let content: Mutex<Value?>

    init(_ value: sending Value) { content = Mutex(value) }

    func take() -> sending Value { content.withLock { $0.take()! } }
}
