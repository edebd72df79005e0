//  Where the outputs of the roles go. The daemon and the simulator both use this code.

import EtcdBackend
package import Raft
package import RuntimeCore
import Synchronization

/// Passes the outputs of each role to the mailboxes of the others, to clients and to listeners.
///
/// Call `route` after each run of a role, and run one role at a time. The log role must receive its
/// whole mailbox in each run, and `releaseReplies` as its `onWritten`.
package final class RoleRouter: Sendable {
    /// Receivers outside of the replica. They are called by `route`, and must not block.
    package struct Listeners: Sendable {
        let send: @Sendable ([Message]) -> Void
        let background: any BackgroundPool
        let syncs: any BackgroundPool
        let peers: @Sendable (PeerChange) -> Void
        let event: @Sendable (ReplicaEvent) -> Void

        /// - Parameter syncs: runs the syncs of database commits, and no work that takes long.
        package init(
            send: @escaping @Sendable ([Message]) -> Void, background: any BackgroundPool,
            syncs: any BackgroundPool, peers: @escaping @Sendable (PeerChange) -> Void,
            event: @escaping @Sendable (ReplicaEvent) -> Void
        ) {
            self.send = send
            self.background = background
            self.syncs = syncs
            self.peers = peers
            self.event = event
        }
    }

    private let consensus: Mailbox<ConsensusInput>
    private let log: Mailbox<LogInput>
    private let apply: Mailbox<ApplyInput>
    private let listeners: Listeners
    /// Replies that wait until the log role has written what it has received (Ordering.md, *commit
    /// index before replies*).
    private let heldReplies = Mutex<[(port: any ReplyPort, replies: [AddressedReply])]>([])

    package init(mailboxes: RoleMailboxes, listeners: Listeners) {
        (consensus, log, apply) = (mailboxes.consensus, mailboxes.log, mailboxes.apply)
        self.listeners = listeners
    }

    package func route(_ outputs: [ConsensusOutput]) {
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

    package func route(_ outputs: [ApplyOutput]) {
        for output in outputs {
            switch output {
            case .reply(let port, let replies):
                if log.isEmpty {
                    port.deliver(replies)
                } else {
                    heldReplies.withLock { $0.append((port, replies)) }
                }
            case .consensus(let input): consensus.postReserved(input)
            case .log(let input): log.postReserved(input)
            case .peers(let change): listeners.peers(change)
            case .event(let event): listeners.event(event)
            case .background(let work):
                listeners.background.submit { [apply] in apply.postReserved(work()) }
            case .syncDatabase(let sync):
                listeners.syncs.submit { [apply] in
                    sync.run()
                    apply.postReserved(.databaseSynced(sync))
                }
            }
        }
    }

    /// Ignores `.closed`, for which the code that stops the member waits.
    package func route(_ outputs: [LogOutput]) {
        for output in outputs {
            switch output {
            case .persisted(let number): consensus.postReserved(.persisted(number))
            case .snapshotSaved(let metadata): consensus.postReserved(.snapshotSaved(metadata))
            case .storageFull(let reason): consensus.postReserved(.storageFull(reason != nil))
            case .failed(let reason): listeners.event(.failed(reason))
            case .closed: break
            }
        }
    }

    /// Delivers the replies that have waited for the log.
    package func releaseReplies() {
        for held in heldReplies.withLock({ exchange(&$0, with: []) }) {
            held.port.deliver(held.replies)
        }
    }
}
