//  The messages that the three roles of a replica exchange with each other and with the outside.
//  All are values; the daemon or the simulator routes outputs to inputs. Large cases that are rare
//  are indirect, because every copy of a message takes as long as that of the largest.

package import EtcdBackend
package import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdStateMachine
package import Raft
package import RuntimeCore

/// A request to append an entry to the log.
package struct Proposal: Sendable {
    package enum Payload: Sendable {
        case normal(Bytes)
        indirect case confChange(ConfChange)
        /// Sent by another member, which considers this one the leader.
        indirect case forwarded(Message)
    }

    /// Whether a follower may forward the proposal.
    package enum Forwarding: Sendable, Hashable {
        /// A client request. A follower may forward it to the leader.
        case allowed
        /// Based on information that this member has as the leader of a term, and that a newer
        /// leader may contradict. Never forwarded: fails as `.notLeader` in any other term.
        case leaderOnly(Term)
    }

    /// Identifies the reply address in the registry; 0 if no reply is expected.
    package let id: UInt64
    package let payload: Payload
    /// The timeout of the client: a proposal that is still held back then is dropped.
    package let expires: Instant
    package let forwarding: Forwarding

    package init(id: UInt64, payload: Payload, expires: Instant, forwarding: Forwarding = .allowed)
    {
        self.id = id
        self.payload = payload
        self.expires = expires
        self.forwarding = forwarding
    }

    /// The bytes of its entries; 0 for a membership change.
    var size: Int {
        switch payload {
        case .normal(let data): data.count
        case .forwarded(let message): message.entries.reduce(0) { $0 + $1.data.count }
        case .confChange: 0
        }
    }

    /// A proposal of the member itself, for which no client waits.
    package init(_ data: Bytes, expires: Instant, forwarding: Forwarding = .allowed) {
        self.init(id: 0, payload: .normal(data), expires: expires, forwarding: forwarding)
    }
}

package enum ConsensusInput: Sendable {
    case propose(Proposal)
    case readBarrier(id: UInt64, expires: Instant)
    /// From peers; the transport has checked the ids of sender and receiver.
    case messages([Message])
    /// From the log role: the `Ready` with this number is durable, and so are all before it.
    case persisted(UInt64)
    /// From the log role: its disk is full, or has room again.
    case storageFull(Bool)
    /// From the log role: the snapshot is on disk, and the log may be compacted up to it.
    indirect case snapshotSaved(SnapshotMetadata)
    /// From the apply role.
    case applied(LogIndex)
    /// From the apply role: send no entry up to this one any more, but a snapshot instead.
    case closeLog(LogIndex)
    /// From the apply role: the change committed at `index`, or one without effect.
    indirect case confChangeApplied(ConfChangeV2, index: LogIndex)
    /// From the apply role, in response to `.snapshotWanted`.
    case snapshotReady(Snapshot, peer: MemberID)
    case peerUnreachable(MemberID)
    /// The connections to the peer have closed, and it has refused a new one.
    case peerRefused(MemberID)
    /// A transfer has ended; or, from the apply role, it cannot begin, because the disk has no room
    /// for the snapshot.
    case snapshotSent(MemberID, succeeded: Bool)
    case transferLeadership(to: MemberID)
    /// The member is about to stop: another one should lead.
    case stopping
    /// Promote this learner to a voter if it has nearly all of the leader's log; fail with the
    /// given error if there is one.
    indirect case promote(MemberID, Proposal, otherwise: ServerError?)
}

package enum ConsensusOutput: Sendable {
    case append(WALRequest)
    case send([Message])
    case apply([Entry])
    /// The received snapshot is durable: replace the state by it.
    case restore(Snapshot)
    indirect case confState(ConfState)
    case snapshotWanted(MemberID)
    /// Reads that may be served once `index` is applied.
    case readConfirmed(index: LogIndex, ids: [UInt64])
    case failed([UInt64], ServerError)
}

/// Data that must become durable, in this order: snapshot, entries, hard state.
package struct WALRequest: Sendable {
    package let number: UInt64
    package var snapshot: Snapshot?
    package var entries: [Entry]
    package var hardState: HardState?
    package var mustSync: Bool
}

package enum WALInput: Sendable {
    case append(WALRequest)
    /// From the apply role: a snapshot of the local state.
    case saveSnapshot(Snapshot)
    /// From the apply role: write nothing more into the segment with this sequence number.
    case leaveSegment(UInt64)
    /// Write what is waiting, and release the files.
    case close
}

package enum WALOutput: Sendable {
    /// Every request up to this number is durable.
    case persisted(UInt64)
    indirect case snapshotSaved(SnapshotMetadata)
    /// The disk is full, and nothing is acknowledged until it has room again; `nil` when it has.
    case storageFull(String?)
    /// The disk failed; the member must stop.
    case failed(String)
}

package enum ApplyInput: Sendable {
    case entries([Entry])
    case restore(Snapshot)
    indirect case confState(ConfState)
    case snapshotWanted(MemberID)
    /// Reply `.barrier` once `index` is applied.
    case readConfirmed(index: LogIndex, ids: [UInt64])
    /// From consensus: these requests have failed, unless they are answered already. They have no
    /// effect, but that is not certain after `.timeoutDueToLeaderFailure`.
    case failed([UInt64], ServerError)
    case watch(WatchCommand)
    /// Reply `.database` with the current state.
    case openDatabase(ReplyAddress)
    /// Defragment the database; reply `.v3(.defragment)`.
    case defragment(ReplyAddress)
    /// The background part of a defragmentation is finished.
    case databaseCopied(DefragmentJob)
    /// The hash of a compaction; `nil` if it could not be computed.
    indirect case compactionHashed(CompactionHash?)
    /// The pages of the database file that the next commit is to move.
    indirect case pagesFound(PageMoves)
    /// A step of saving the key index is finished.
    indirect case indexSaved(IndexSave.Outcome)
    /// A step of the scrub is finished, and has taken that long.
    indirect case scrubbed(ScrubPass, nanoseconds: UInt64)
    /// The syncs of a database commit are finished.
    case databaseSynced(CommitSync)
    /// Replace the v2 keys of all members by those of this one, which must lead.
    case proposeV2KeysContent
    indirect case v2KeysCompressed(V2KeysContent.Saved)
    /// Reply to all waiting clients; the member stops.
    case stop
}

package enum ApplyOutput: Sendable {
    /// Deliver these replies once the log contains the commit index `after`, which is 0 unless they
    /// are results of entries (Ordering.md, *commit index before replies*).
    case reply(any ReplyPort, [AddressedReply], after: LogIndex)
    case consensus(ConsensusInput)
    indirect case log(WALInput)
    indirect case peers(PeerChange)
    case event(ReplicaEvent)
    /// Run this on a background thread, and post the result to the apply role.
    case background(@Sendable () -> ApplyInput)
    /// Run this on a thread without long-running work, and post `.databaseSynced`.
    case syncDatabase(CommitSync)
}

/// Commands of a client's watch stream for the hub.
package enum WatchCommand: Sendable {
    /// New deliveries in the outbox are announced at the address as `.watchReady`.
    case open(WatchOutbox, ReplyAddress)
    case create(stream: UInt64, WatchCreateRequest)
    /// Reject a watcher. The client receives the reason after the responses to its earlier
    /// requests.
    case reject(stream: UInt64, reason: String)
    case cancel(stream: UInt64, watch: Int64)
    case requestProgress(stream: UInt64)
    /// The client has received everything, and the hub had found the outbox full.
    case drained(stream: UInt64)
    case close(stream: UInt64)

    /// The stream of a client's request, and about how much memory it takes until it is executed.
    /// `nil` for commands of the server.
    package var request: (stream: UInt64, bytes: Int)? {
        let own = 2 * MemoryLayout<WatchCommand>.stride
        switch self {
        case .create(let stream, let request):
            // The key is a slice, which retains the whole message.
            return (stream, own + max(request.key.storage.count, request.rangeEnd.storage.count))
        case .reject(let stream, _), .cancel(let stream, _), .requestProgress(let stream):
            return (stream, own)
        case .open, .drained, .close: return nil
        }
    }
}

/// For the daemon or the simulator that runs the replica.
package enum ReplicaEvent: Sendable, Hashable {
    /// This member's attributes have been applied, so that clients can find it.
    case published
    /// The first entry of a new term was applied.
    case termStarted(Term)
    /// This member was removed from the cluster and must stop.
    case removed
    /// The state is corrupt, or the member cannot continue; the text says why and where.
    case failed(String)
}

extension ReplyBatches {
    /// - Parameter index: the last entry whose result is among the replies.
    mutating func flush(into outputs: inout [ApplyOutput], after index: LogIndex = 0) {
        flush { outputs.append(.reply($0, $1, after: index)) }
    }
}
