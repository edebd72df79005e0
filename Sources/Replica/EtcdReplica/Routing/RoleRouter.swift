//  Where the outputs of the roles go. The server and the simulator both use this code.

import DequeModule
import EtcdBackend
package import EtcdMembership
import EtcdStateMachine
import EtcdWAL
package import Raft
package import RuntimeCore

/// Passes the outputs of each role to the mailboxes of the other roles, to clients and to
/// listeners.
///
/// Call `route` after each run of a role, before its next run. The WAL role must receive
/// `releaseReplies` as its `onWritten`. The outputs of the WAL role and of the apply role do not
/// wake the consensus role: the caller must run that role afterwards if it has messages.
package final class RoleRouter: Sendable {
    /// Receivers outside of the replica. They are called by `route`, and must not block.
    package struct Listeners: Sendable {
        let send: @Sendable ([Message]) -> Void
        let background: any BackgroundPool
        let snapshots: any BackgroundPool
        let syncs: any BackgroundPool
        package let walReads: any BackgroundPool
        let files: any FileSystem & Sendable
        let peers: @Sendable (PeerChange) -> Void
        let event: @Sendable (ReplicaEvent) -> Void

        /// Creates the listeners.
        ///
        /// - Parameters:
        ///   - snapshots: encodes snapshots with many v2 keys; `nil` for `background`.
        ///   - syncs: runs the fsyncs of the apply role, and no long-running work.
        ///   - walReads: reads entries from the WAL, which is in `files`.
        package init(
            send: @escaping @Sendable ([Message]) -> Void, background: any BackgroundPool,
            snapshots: (any BackgroundPool)? = nil, syncs: any BackgroundPool,
            walReads: any BackgroundPool,
            files: any FileSystem & Sendable, peers: @escaping @Sendable (PeerChange) -> Void,
            event: @escaping @Sendable (ReplicaEvent) -> Void
        ) {
            self.send = send
            self.background = background
            self.snapshots = snapshots ?? background
            self.syncs = syncs
            self.walReads = walReads
            self.files = files
            self.peers = peers
            self.event = event
        }
    }

    private typealias HeldReplies = (
        port: any ReplyPort, replies: [AddressedReply], after: LogIndex
    )

    private let consensus: Mailbox<ConsensusInput>
    private let log: Mailbox<WALInput>
    private let apply: Mailbox<ApplyInput>
    private let listeners: Listeners
    private let status: ReplicaStatus
    private let registry: ProposalRegistry
    private let entries: EntrySource
    /// The commit index that the WAL contains, and the replies for later entries, which must wait
    /// (Ordering.md, *commit index before replies*). Replies are delivered under this lock, which
    /// keeps them in order.
    private let held = Locked<(released: LogIndex, batches: Deque<HeldReplies>)>((0, []))

    package init(replica: Replica, mailboxes: RoleMailboxes, listeners: Listeners) {
        status = replica.status
        registry = replica.registry
        entries = EntrySource(replica, files: listeners.files)
        consensus = mailboxes.consensus
        log = mailboxes.log
        apply = mailboxes.apply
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
            case .readEntries(let read):
                listeners.walReads.submit { [consensus, entries] in
                    consensus.postReserved(entries.perform(read))
                }
            case .readPiece(let piece):
                listeners.walReads.submit { [consensus, files = listeners.files] in
                    let result = Result { () throws(WALError) in try piece.read(in: files) }
                    consensus.postReserved(.pieceRead(result))
                }
            case .replayFailed(let error):
                status.failureTopic = error.adviceTopic
                listeners.event(.failed("the WAL cannot be replayed: \(error)"))
            case .corruptedSegment(let sequence):
                // A read begins at the head of a segment, so later entries need a new one.
                log.postReserved(.leaveSegment(sequence))
                apply.postReserved(.scrubNow)
            case .snapshotWanted(let peer): apply.postReserved(.snapshotWanted(peer))
            case .readConfirmed(let index, let ids) where index <= status.applied:
                releaseReads(ids)
            case .readConfirmed(let index, let ids):
                reply(.readConfirmed(index: index, ids: ids))
            case .failed(let ids, let error): reply(.failed(ids, error))
            }
        }
    }

    /// Replies to reads whose index is applied already, so that they need not wait for the apply
    /// role (Ordering.md, *index before replies*).
    private func releaseReads(_ ids: [UInt64]) {
        var replies = ReplyBatches()
        for id in ids {
            if let address = registry.take(id) { replies.add(address, .barrier) }
        }
        replies.flush { $0.deliver($1) }
    }

    /// Posts the results of requests to the apply role, or drops them if its mailbox is full.
    /// Without that limit, results would pile up while the apply role hangs. A request whose result
    /// is dropped times out.
    private func reply(_ input: ApplyInput) {
        if apply.count < Limits.roleQueueMax { apply.postReserved(input) }
    }

    package func route(_ outputs: [ApplyOutput]) {
        for output in outputs {
            switch output {
            case .reply: break
            case .consensus(let input): inform(input)
            case .log(let input): log.postReserved(input)
            case .peers(let change): listeners.peers(change)
            case .event(let event): listeners.event(event)
            case .send(let messages): listeners.send(messages)
            case .sync(let work): listeners.syncs.submit { [apply] in apply.postReserved(work()) }
            case .background(let work):
                listeners.background.submit { [apply] in apply.postReserved(work()) }
            case .encodeSnapshot(let work):
                listeners.snapshots.submit { [apply] in apply.postReserved(work()) }
            case .syncDatabase(let sync):
                listeners.syncs.submit { [apply] in
                    sync.run()
                    apply.postReserved(.databaseSynced(sync))
                }
            }
        }
        // Reply last, so that consensus knows the applied index before a client's next request.
        for case .reply(let port, let replies, let index) in outputs {
            held.withLock { held in
                if index <= held.released { return port.deliver(replies) }
                held.batches.append((port, replies, index))
            }
        }
    }

    package func route(_ outputs: [WALOutput]) {
        for output in outputs {
            switch output {
            case .persisted(let number): inform(.persisted(number))
            case .snapshotSaved(let metadata): inform(.snapshotSaved(metadata))
            case .storageFull(let reason): inform(.storageFull(reason != nil))
            case .failed(let reason): listeners.event(.failed(reason))
            }
        }
    }

    private func inform(_ input: ConsensusInput) {
        consensus.postReserved(input, wakesReader: false)
    }

    /// Delivers the held replies for the entries up to `index`. Later replies for these entries are
    /// delivered at once.
    package func releaseReplies(upTo index: LogIndex) {
        held.withLock { held in
            held.released = index
            while let first = held.batches.first, first.after <= index {
                held.batches.removeFirst()
                first.port.deliver(first.replies)
            }
        }
    }
}
