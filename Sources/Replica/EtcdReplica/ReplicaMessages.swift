//  The messages that the three roles of a replica (consensus, WAL and apply) exchange with each
//  other and with the outside. All are values; the server or the simulator routes outputs to
//  inputs. Large, rare cases are `indirect`, because copying an enum costs as much as copying its
//  largest case.

package import EtcdBackend
package import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdStateMachine
package import EtcdWAL
package import Raft
package import RuntimeCore

/// A request to append an entry to the Raft log.
package struct Proposal: Sendable {
    package enum Payload: Sendable {
        case normal(Bytes)
        indirect case confChange(ConfChange)
        /// A proposal that another member has forwarded, because it considers this member the
        /// leader.
        indirect case forwarded(Message)
    }

    /// Whether a follower may forward the proposal.
    package enum Forwarding: Sendable, Hashable {
        /// A client request. A follower may forward it to the leader.
        case allowed
        /// A proposal that is valid only while this member leads the given term, because a later
        /// leader may have newer information. It is never forwarded, and fails as `.notLeader` in
        /// any other term.
        case leaderOnly(Term)
    }

    /// Identifies the reply address in the registry; 0 if no reply is expected.
    package let id: UInt64
    package let payload: Payload
    /// When the client's request times out. A proposal that is still queued at that time is
    /// dropped.
    package let expires: Instant
    package let forwarding: Forwarding

    package init(id: UInt64, payload: Payload, expires: Instant, forwarding: Forwarding = .allowed)
    {
        self.id = id
        self.payload = payload
        self.expires = expires
        self.forwarding = forwarding
    }

    /// The size of the proposed entries in bytes; 0 for a membership change.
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

/// A message to the consensus role.
package enum ConsensusInput: Sendable {
    case propose(Proposal)
    case readBarrier(id: UInt64, expires: Instant)
    /// Raft messages from peers. The transport has checked the IDs of sender and receiver.
    case messages([Message])
    /// From the WAL role: the `Ready` with this number is durable, and so are all before it.
    case persisted(UInt64)
    /// From the WAL role: its disk is full (true), or has space again (false).
    case storageFull(Bool)
    /// From the WAL role: the snapshot is on disk, and the Raft log may be compacted up to it.
    indirect case snapshotSaved(SnapshotMetadata)
    /// From the apply role: all entries up to this index are applied.
    case applied(LogIndex)
    /// From the apply role: stop sending the entries up to this index; a follower that needs them
    /// gets a snapshot instead.
    case closeLog(LogIndex)
    /// From the apply role: the membership change at `index` is applied. If the apply role has
    /// rejected it, the value is a change without effect.
    indirect case confChangeApplied(ConfChangeV2, index: LogIndex)
    /// The result of `.readEntries`.
    indirect case entriesRead(EntryRead, Result<StoredEntries, EntryRead.Refusal>)
    /// The result of `.readPiece`.
    indirect case pieceRead(Result<[Entry], WALError>)
    /// From the apply role, in response to `.snapshotWanted`.
    case snapshotReady(Snapshot, peer: MemberID)
    case peerUnreachable(MemberID)
    /// The connections to the peer have closed, and it has refused a new one.
    case peerRefused(MemberID)
    /// The transfer of a snapshot to the peer has ended. The apply role also sends this, as a
    /// failure, if it cannot make the snapshot, for example on a full disk.
    case snapshotSent(MemberID, succeeded: Bool)
    case transferLeadership(to: MemberID)
    /// This member is about to stop. If it leads, it should transfer its leadership.
    case stopping
    /// Promote this learner to a voter if it has nearly all of the leader's Raft log. If the
    /// learner is ready but `otherwise` is set, fail with that error instead.
    indirect case promote(MemberID, Proposal, otherwise: ServerError?)
}

/// A message from the consensus role to the WAL role, the apply role or the peers.
package enum ConsensusOutput: Sendable {
    case append(WALRequest)
    case send([Message])
    case apply([Entry])
    /// The received snapshot is durable: replace the state by it.
    case restore(Snapshot)
    indirect case confState(ConfState)
    /// Read entries for a follower from the WAL, on a thread that may wait for the disk.
    indirect case readEntries(EntryRead)
    /// Read entries from the WAL for their replay after the start, on the same thread.
    indirect case readPiece(WALPiece)
    /// Such a read has failed, so the member must stop.
    indirect case replayFailed(WALError)
    /// A read has met corruption in the WAL segment with this sequence number.
    case corruptedSegment(UInt64)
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

/// A message to the WAL role.
package enum WALInput: Sendable {
    case append(WALRequest)
    /// From the apply role: a snapshot of the local state. If it has no data, its file has been
    /// written already.
    case saveSnapshot(Snapshot)
    /// Write nothing more into the segment with this sequence number.
    case leaveSegment(UInt64)
    /// Write what is waiting, and release the files.
    case close
}

/// A message from the WAL role.
package enum WALOutput: Sendable {
    /// Every request up to this number is durable.
    case persisted(UInt64)
    indirect case snapshotSaved(SnapshotMetadata)
    /// The disk is full, and nothing is acknowledged until it has room again; `nil` means that
    /// there is room again.
    case storageFull(String?)
    /// The disk has failed, and the member must stop.
    case failed(String)
}

/// A message to the apply role.
package enum ApplyInput: Sendable {
    case entries([Entry])
    case restore(Snapshot)
    indirect case confState(ConfState)
    case snapshotWanted(MemberID)
    /// Reply `.barrier` to these linearizable reads once `index` is applied.
    case readConfirmed(index: LogIndex, ids: [UInt64])
    /// From the consensus role: fail these requests, unless they are answered already. The requests
    /// have had no effect, except that after `.timeoutDueToLeaderFailure` they may still take
    /// effect.
    case failed([UInt64], ServerError)
    case watch(WatchCommand)
    /// Reply `.database` with a read-only view of the current database, for example for a backup.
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
    /// A step of the scrub (the background check for corruption) is finished, after `nanoseconds`.
    indirect case scrubbed(ScrubPass, nanoseconds: UInt64)
    /// A read has met corruption in the WAL, so the next pass of the scrub should begin now.
    case scrubNow
    /// The write of the `OutageFile` has ended.
    case outagesSaved
    /// The fsyncs of a database commit are finished.
    case databaseSynced(CommitSync)
    /// A task of the leader.
    indirect case shareV2Keys(V2Sharing.Task)
    /// The v2 keys have been encoded for these members.
    indirect case v2KeysEncoded(Result<SentV2Keys, FileError>, for: [MemberID])
    /// A message of the leader that carries its v2 keys.
    indirect case v2KeysReceived(Message)
    /// The file of a snapshot with many v2 keys has been written, unless there is an error.
    indirect case snapshotWritten(SnapshotMetadata, WALError?)
    /// A snapshot with many v2 keys has been encoded for these followers.
    indirect case snapshotEncoded(Result<Snapshot, WALError>, BackendSnapshot, for: [MemberID])
    /// The member is about to stop: save a snapshot that etcd would need, and close the WAL.
    case stopping
    /// The member is stopping: close the database, and fail all waiting requests.
    case stop
}

/// A message from the apply role.
package enum ApplyOutput: Sendable {
    /// Deliver these replies once the WAL contains the commit index `after`. That index is 0 for
    /// replies that are not results of entries (Ordering.md, *commit index before replies*).
    case reply(any ReplyPort, [AddressedReply], after: LogIndex)
    case consensus(ConsensusInput)
    indirect case log(WALInput)
    indirect case peers(PeerChange)
    case event(ReplicaEvent)
    /// Messages for peers that carry the v2 keys.
    case send([Message])
    /// Run this on a background thread, and post the result to the apply role.
    case background(@Sendable () -> ApplyInput)
    /// The same, on a thread that no scan of the database occupies.
    case encodeSnapshot(@Sendable () -> ApplyInput)
    /// The same for an fsync, on a thread without long-running work.
    case sync(@Sendable () -> ApplyInput)
    /// Run these fsyncs on that thread, and then post `.databaseSynced`.
    case syncDatabase(CommitSync)
}

/// A command from a client's watch stream to the watch hub, which runs in the apply role.
package enum WatchCommand: Sendable {
    /// Open a stream. The hub sends `.watchReady` to the address when the outbox has new
    /// deliveries.
    case open(WatchOutbox, ReplyAddress)
    case create(stream: UInt64, WatchCreateRequest)
    /// Reject a watcher. The client receives the reason after the responses to its earlier
    /// requests.
    case reject(stream: UInt64, reason: String)
    case cancel(stream: UInt64, watch: Int64)
    case requestProgress(stream: UInt64)
    /// The stream's outbox was full, and the client has now received all of it.
    case drained(stream: UInt64)
    case close(stream: UInt64)

    /// For a client's request: its stream, and roughly how many bytes of memory the command holds
    /// until it is executed. `nil` for commands that the server issues itself.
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

/// An event that the replica reports to the program that runs it: the server or the simulator.
package enum ReplicaEvent: Sendable, Hashable {
    /// This member's attributes have been applied, so that clients can find it.
    case published
    /// The first entry of a new term was applied.
    case termStarted(Term)
    /// This member was removed from the cluster and must stop.
    case removed
    /// The member cannot continue, for example because its state is corrupted. The text says why.
    case failed(String)
}

extension ReplyBatches {
    /// Moves all collected replies into `outputs`.
    ///
    /// - Parameter index: the last entry whose result is among the replies.
    mutating func flush(into outputs: inout [ApplyOutput], after index: LogIndex = 0) {
        flush { outputs.append(.reply($0, $1, after: index)) }
    }
}
