//  The threads of the roles (Threads.md).

import Dispatch
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import EtcdWAL
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

/// Runs the three roles of one replica (consensus, apply and WAL), each on its own thread. An event
/// loop or an idle role that has a message for consensus runs the consensus role itself, which
/// saves a thread switch (Threads.md).
final class RoleWiring: Sendable {
    private let mailboxes: RoleMailboxes
    private let consensus: RoleThread
    private let apply: RoleThread
    private let log: RoleThread
    /// What the WAL's thread does after each run of its role.
    private let afterWrite: @Sendable () -> Void
    /// Signalled when the apply role has given the WAL role its last input.
    private let lastWrite = DispatchSemaphore(value: 0)

    /// - Parameter loops: the event loops that post to consensus.
    init(
        replica: Replica, mailboxes: RoleMailboxes, opened: sending OpenedWAL,
        database: sending V3State, clock: any Clock, seed: UInt64,
        connectivity: (any PeerConnectivity)? = nil, loops: [any EventLoop] = [],
        listeners: RoleRouter.Listeners
    ) {
        self.mailboxes = mailboxes
        let start = Replica.ConsensusStart(opened)
        let v3State = TransferBox(database)
        let files = TransferBox((wal: opened.wal, snapshotter: opened.snapshotter))
        let router = RoleRouter(replica: replica, mailboxes: mailboxes, listeners: listeners)
        let consensus = RoleThread(name: "consensus", clock: clock)
        let apply = RoleThread(name: "apply", clock: clock)
        let log = RoleThread(name: "log", clock: clock)
        self.consensus = consensus
        self.apply = apply
        self.log = log

        /// Runs consensus on the calling role's thread only if that role is idle. A busy role wakes
        /// the consensus thread instead, because the slowest role limits the write throughput.
        @Sendable func runConsensus(isIdle: Bool) {
            if mailboxes.consensus.isEmpty { return }
            if isIdle { consensus.runOnCallingThread() } else { consensus.wake() }
        }

        consensus.host(mailboxes.consensus, clock: clock) {
            replica.makeConsensusRole(start, random: RandomSource(seed: seed), peers: connectivity)
            {
                apply.processorNanoseconds
            }
        } route: {
            router.route($0)
        }
        apply.host(mailboxes.apply, clock: clock) {
            replica.makeApplyRole(v3: v3State.take(), peers: connectivity)
        } route: { [lastWrite] outputs in
            router.route(outputs)
            for case .log(.close) in outputs { lastWrite.signal() }
            runConsensus(isIdle: mailboxes.apply.isEmpty)
        }
        log.host(mailboxes.log, clock: clock) {
            let (wal, snapshotter) = files.take()
            return replica.makeWALRole(
                wal: wal, snapshotter: snapshotter, onWritten: router.releaseReplies)
        } route: {
            router.route($0)
        }
        let borrowing = ApplyBorrowing(apply: apply, log: log) {
            [pool = listeners.walReads] write in
            pool.submit {
                write()
                runConsensus(isIdle: false)
            }
        }
        afterWrite = { [status = replica.status, members = replica.members] in
            let isIdle = mailboxes.log.isEmpty
            // Only the one member of a cluster commits an entry by its own fsync.
            guard isIdle, !mailboxes.consensus.isEmpty, members.list.count == 1
            else { return runConsensus(isIdle: isIdle) }
            borrowing.apply {
                runConsensus(isIdle: true)
            } work: {
                if mailboxes.apply.isEmpty { return .nothing }
                let isLone = status.committed == status.applied.next && mailboxes.log.isEmpty
                return isLone ? .loneWrite : .more
            }
        }
        let borrowers = BorrowingLoops(loops, role: consensus)
        mailboxes.consensus.onMessage { borrowers.notePost() }
        mailboxes.apply.onMessage { borrowing.notePostToApply() }
        mailboxes.log.onMessage { borrowing.notePostToLog() }
    }

    func start() {
        log.start(afterRun: afterWrite)
        for thread in [apply, consensus] { thread.start() }
    }

    /// Closes the WAL and the database, replies to all waiting requests, and ends the threads.
    /// Blocks, so do not call it on an event loop.
    func stop() {
        consensus.stop()
        if apply.isRunning {
            mailboxes.apply.postReserved(.stopping)
            lastWrite.wait()
        }
        // An etcd that waits for the lock of the database exits if the WAL is still locked then.
        log.stop()
        mailboxes.apply.postReserved(.stop)
        apply.stop()
    }
}
