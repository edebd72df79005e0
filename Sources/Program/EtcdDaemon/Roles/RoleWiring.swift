//  The threads of the roles (Threads.md).

import EtcdDataDirectory
import EtcdServer
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix

/// Runs the three roles of one replica, each on a thread of its own.
final class RoleWiring: Sendable {
    private let mailboxes: RoleMailboxes
    private let consensus: RoleThread
    private let apply: RoleThread
    private let log: RoleThread

    init(
        replica: Replica, mailboxes: RoleMailboxes, opened: sending OpenedLog,
        database: sending V3State, clock: any Clock, seed: UInt64,
        connectivity: (any PeerConnectivity)? = nil,
        listeners: RoleRouter.Listeners
    ) {
        self.mailboxes = mailboxes
        let start = Replica.ConsensusStart(opened)
        let v3State = TransferBox(database)
        let files = TransferBox((wal: opened.wal, snapshotter: opened.snapshotter))
        let router = RoleRouter(mailboxes: mailboxes, listeners: listeners)

        apply = .hosting(mailboxes.apply, name: "apply", clock: clock) {
            replica.makeApplyRole(v3: v3State.take(), peers: connectivity)
        } route: {
            router.route($0)
        }
        consensus = .hosting(mailboxes.consensus, name: "consensus", clock: clock) { [apply] in
            replica.makeConsensusRole(start, random: RandomSource(seed: seed), peers: connectivity)
            {
                apply.processorNanoseconds
            }
        } route: {
            router.route($0)
        }
        log = .hosting(mailboxes.log, name: "log", clock: clock) {
            let (wal, snapshotter) = files.take()
            return replica.makeLogRole(
                wal: wal, snapshotter: snapshotter, onWritten: router.releaseReplies)
        } route: {
            router.route($0)
        }
    }

    func start() {
        for thread in [log, apply, consensus] { thread.start() }
    }

    /// Replies to all waiting requests, closes the database and the log, and ends the threads. Each
    /// role ends after those that give it work. Blocks, so do not call it on an event loop.
    func stop() {
        consensus.stop()
        mailboxes.apply.postReserved(.stop)
        apply.stop()
        mailboxes.log.postReserved(.close)
        log.stop()
    }
}
