//  The outputs of the Raft core, and the order in which its driver must handle them.

package import RuntimeCore

/// The part that a member currently plays in Raft.
package enum RaftState: Sendable, Hashable {
    case follower, preCandidate, candidate, leader
}

/// The leader and this member's role in Raft. This state is not stored, and not needed after a
/// crash.
package struct SoftState: Sendable, Hashable {
    package var leader: MemberID
    package var raftState: RaftState

    package init(leader: MemberID, raftState: RaftState) {
        self.leader = leader
        self.raftState = raftState
    }
}

/// A confirmed linearizable read: serve it when the applied index reaches `index`.
package struct ReadState: Sendable, Hashable {
    package var index: LogIndex
    /// The context of the request.
    package var context: Bytes

    package init(index: LogIndex, context: Bytes) {
        self.index = index
        self.context = context
    }
}

/// A leader's request for committed entries that a follower needs, and that are not in memory.
package struct EntriesRequest: Sendable, Hashable {
    package var member: MemberID
    /// The last index at which the follower's log may match the leader's.
    package var after: LogIndex
    /// The highest term that the follower has up to `after`. Where the leader has a higher one, the
    /// logs cannot match, so the entries must begin before that place.
    package var termMax: Term
    /// The last entry that may be returned. The entries up to it are committed and durable.
    package var through: LogIndex
    /// The size limit for the entries. A single larger entry is still returned.
    package var bytesMax: Int

    package init(
        member: MemberID, after: LogIndex, termMax: Term = Term(.max), through: LogIndex,
        bytesMax: Int
    ) {
        self.member = member
        self.after = after
        self.termMax = termMax
        self.through = through
        self.bytesMax = bytesMax
    }
}

/// The response to an `EntriesRequest`.
package struct StoredEntries: Sendable, Hashable {
    /// The term of the entry before `entries`.
    package let previousTerm: Term
    /// At least one entry, without gaps.
    package let entries: [Entry]

    package init(previousTerm: Term, entries: [Entry]) {
        precondition(!entries.isEmpty, "A response without entries would be requested again.")
        self.previousTerm = previousTerm
        self.entries = entries
    }
}

/// One batch of work from the Raft core. The driver (the code that runs the core) must
/// 1. send `messages` at once (a leader's appends travel in parallel with its own write),
/// 2. make `snapshot`, then `entries`, then `hardState` durable, in this order,
/// 3. then call `RawNode.persisted(number)` and send `messagesAfterPersist`, which depend on the
///    data made durable in step 2,
/// 4. apply `committed` in order and call `RawNode.applied(upTo:)`.
///
/// `Ready`s are numbered from 1, and their writes complete in order. To pipeline writes, the driver
/// may take the next `Ready` before the previous one is durable.
package struct Ready: Sendable {
    package var number: UInt64
    /// The new leader and Raft state; `nil` if they are unchanged.
    package var softState: SoftState?
    /// The new term, vote and commit index; `nil` if they are unchanged since the last `Ready`.
    package var hardState: HardState?
    package var entries: [Entry]
    package var snapshot: Snapshot?
    /// Whether the write needs an fsync. False if only the commit index has changed.
    package var mustSync: Bool
    package var messages: [Message]
    package var messagesAfterPersist: [Message]
    /// Entries committed *and* durable on this member; each is returned once.
    package var committed: [Entry]
    package var readStates: [ReadState]
    /// Entries that the driver must read from its disk; respond with `RawNode.provideEntries`.
    package var entriesWanted: [EntriesRequest] = []
    /// Followers that need a snapshot; respond with `RawNode.provideSnapshot`.
    package var snapshotsWanted: [MemberID]
    /// The events since the last `Ready`, for log messages.
    package var events: [RaftEvent] = []

    package init(number: UInt64) {
        self.number = number
        entries = []
        mustSync = false
        messages = []
        messagesAfterPersist = []
        committed = []
        readStates = []
        snapshotsWanted = []
    }
}
