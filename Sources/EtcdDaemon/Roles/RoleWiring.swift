//  The thread of the roles, and the routing of their outputs to mailboxes and listeners.

import EtcdBackend
import EtcdMembership
import EtcdNet
import EtcdServer
import EtcdTransport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import Synchronization

/// The mailboxes of the roles. Created first, because all senders need them.
struct RoleMailboxes: Sendable {
    /// A port with a concrete message type: generic code would cost time at each `post`.
    private struct ConsensusPort: Port {
        let mailbox: Mailbox<ConsensusInput>
        func post(_ message: ConsensusInput) -> Bool { mailbox.post(message) }
    }

    private struct ApplyPort: Port {
        let mailbox: Mailbox<ApplyInput>
        func post(_ message: ApplyInput) -> Bool { mailbox.post(message) }
    }

    let consensus = Mailbox<ConsensusInput>(capacity: Limits.proposalQueueMax)
    let log = Mailbox<LogInput>(capacity: Limits.roleQueueMax)
    let apply = Mailbox<ApplyInput>(capacity: Limits.roleQueueMax)

    var consensusPort: any Port<ConsensusInput> { ConsensusPort(mailbox: consensus) }
    var applyPort: any Port<ApplyInput> { ApplyPort(mailbox: apply) }
}

/// Runs the three roles of one replica.
///
/// All share one thread: at every load measured on two cores, switching between threads cost more
/// than the work it moved. While the log role waits for the disk, the others wait, too, as in etcd,
/// whose messages are sent after its write. With a fast disk, event loops run the roles themselves
/// after reading from their connections, which saves two thread switches.
final class RoleWiring: Sendable {
    /// Receivers of the roles' outputs. Called on the thread that runs them; must not block.
    struct Listeners: Sendable {
        var loops: EventLoops
        var send: @Sendable ([Message]) -> Void
        var background: any BackgroundPool
        var syncs: any BackgroundPool
        var peers: @Sendable (PeerChange) -> Void
        var event: @Sendable (ReplicaEvent) -> Void
    }

    private let mailboxes: RoleMailboxes
    private let thread: RoleThread
    private let logClosed = Latch()

    init(
        replica: Replica, mailboxes: RoleMailboxes, opened: sending OpenedLog,
        database: sending V3State, clock: any Clock, seed: UInt64,
        connectivity: (any PeerConnectivity)? = nil, listeners: Listeners
    ) {
        self.mailboxes = mailboxes
        let (consensus, log, apply) = (mailboxes.consensus, mailboxes.log, mailboxes.apply)
        let start = Replica.ConsensusStart(opened)
        let v3State = TransferBox(database)
        let files = TransferBox((wal: opened.wal, snapshotter: opened.snapshotter))
        let closed = logClosed
        let held = HeldReplies()

        thread = RoleThread(
            name: "replica", clock: clock,
            host: EventLoopHost(loops: listeners.loops, status: replica.status))
        thread.host(consensus) {
            replica.makeConsensusRole(start, random: RandomSource(seed: seed))
        } route: { outputs in
            for output in outputs {
                switch output {
                case .append(let request): log.postReserved(.append(request))
                case .send(let messages): listeners.send(messages)
                case .apply(let entries): apply.postReserved(.entries(entries))
                case .restore(let snapshot): apply.postReserved(.restore(snapshot))
                case .confState(let state): apply.postReserved(.confState(state))
                case .snapshotWanted(let peer): apply.postReserved(.snapshotWanted(peer))
                case .readConfirmed(let index, let ids):
                    apply.postReserved(.readConfirmed(index: index, ids: ids))
                case .failed(let ids, let error): apply.postReserved(.failed(ids, error))
                }
            }
        }
        thread.host(apply) {
            replica.makeApplyRole(v3: v3State.take(), peers: connectivity)
        } route: { outputs in
            for output in outputs {
                switch output {
                case .reply(let port, let replies):
                    if log.isEmpty { port.deliver(replies) } else { held.add(replies, for: port) }
                case .consensus(let input): consensus.postReserved(input)
                case .log(let input): log.postReserved(input)
                case .peers(let change): listeners.peers(change)
                case .event(let event): listeners.event(event)
                case .background(let work):
                    listeners.background.submit { apply.postReserved(work()) }
                case .syncDatabase(let sync):
                    listeners.syncs.submit {
                        sync.run()
                        apply.postReserved(.databaseSynced(sync))
                    }
                }
            }
        }
        thread.host(log) {
            let (wal, snapshotter) = files.take()
            return replica.makeLogRole(wal: wal, snapshotter: snapshotter) { held.deliver() }
        } route: { outputs in
            for output in outputs {
                switch output {
                case .persisted(let number): consensus.postReserved(.persisted(number))
                case .snapshotSaved(let metadata): consensus.postReserved(.snapshotSaved(metadata))
                case .storageFull(let reason):
                    consensus.postReserved(.storageFull(reason != nil))
                case .failed(let reason): listeners.event(.failed(reason))
                case .closed: closed.open()
                }
            }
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

/// Replies that wait until the log role, which runs next, has written what it has received
/// (Ordering.md, *commit index before replies*).
private final class HeldReplies: Sendable {
    private let replies = Mutex<[(port: any ReplyPort, replies: [AddressedReply])]>([])

    func add(_ some: [AddressedReply], for port: any ReplyPort) {
        replies.withLock { $0.append((port, some)) }
    }

    func deliver() {
        let held = replies.withLock { exchange(&$0, with: []) }
        for each in held { each.port.deliver(each.replies) }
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
