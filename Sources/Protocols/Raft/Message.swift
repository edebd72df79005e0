//  The messages and persistent values of Raft, with the numbers and names of etcd's wire format
//  (Protocol/peer-and-disk.md 3.1). Their encoding is in other modules.

package import RuntimeCore

/// An entry of the replicated log.
package struct Entry: Sendable, Hashable {
    package enum Kind: UInt64, Sendable {
        case normal = 0
        case confChange = 1
        case confChangeV2 = 2
    }

    package var term: Term
    package var index: LogIndex
    package var kind: Kind
    /// The payload, which Raft does not interpret. Empty for the first entry of a leader's term.
    package var data: Bytes

    package init(term: Term, index: LogIndex, kind: Kind = .normal, data: Bytes = .empty) {
        self.term = term
        self.index = index
        self.kind = kind
        self.data = data
    }
}

/// Raft's persistent state. Must be durable before a message that depends on it is sent.
package struct HardState: Sendable, Hashable {
    package var term: Term
    package var vote: MemberID
    package var commit: LogIndex

    package static let initial = HardState(term: 0, vote: .none, commit: 0)

    package init(term: Term, vote: MemberID, commit: LogIndex) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}

/// The members of the configuration as of some log index. Lists are sorted.
package struct ConfState: Sendable, Hashable {
    package var voters: [MemberID]
    package var learners: [MemberID]
    /// The voters of the outgoing configuration while a joint configuration is in force.
    package var votersOutgoing: [MemberID]
    /// Voters of the outgoing configuration that become learners when the joint one ends.
    package var learnersNext: [MemberID]
    package var autoLeave: Bool

    package init(
        voters: [MemberID] = [], learners: [MemberID] = [], votersOutgoing: [MemberID] = [],
        learnersNext: [MemberID] = [], autoLeave: Bool = false
    ) {
        self.voters = voters
        self.learners = learners
        self.votersOutgoing = votersOutgoing
        self.learnersNext = learnersNext
        self.autoLeave = autoLeave
    }
}

/// The last entry that a snapshot contains, and the configuration as of that entry.
package struct SnapshotMetadata: Sendable, Hashable {
    package var confState: ConfState
    package var index: LogIndex
    package var term: Term

    package init(confState: ConfState = ConfState(), index: LogIndex, term: Term) {
        self.confState = confState
        self.index = index
        self.term = term
    }
}

/// The state of the state machine after applying the entries up to `metadata.index`; `data` is
/// opaque to this module. It is a class so that `Message` and `Ready`, which both have a field for
/// it, stay small.
package final class Snapshot: Sendable, Equatable {
    package let metadata: SnapshotMetadata
    package let data: LongBytes

    package init(metadata: SnapshotMetadata, data: LongBytes) {
        self.metadata = metadata
        self.data = data
    }

    package convenience init(metadata: SnapshotMetadata, data: Bytes = .empty) {
        self.init(metadata: metadata, data: LongBytes(data))
    }

    package static func == (left: Snapshot, right: Snapshot) -> Bool {
        left.metadata == right.metadata && left.data == right.data
    }
}

/// A message between members, or from a member to itself.
package struct Message: Sendable, Equatable {
    package enum Kind: UInt64, Sendable, CaseIterable {
        case hup = 0
        case beat = 1
        case propose = 2
        case append = 3
        case appendResponse = 4
        case vote = 5
        case voteResponse = 6
        case snapshot = 7
        case heartbeat = 8
        case heartbeatResponse = 9
        case unreachable = 10
        case snapshotStatus = 11
        case checkQuorum = 12
        case transferLeader = 13
        case timeoutNow = 14
        case readIndex = 15
        case readIndexResponse = 16
        case preVote = 17
        case preVoteResponse = 18
        case storageAppend = 19
        case storageAppendResponse = 20
        case storageApply = 21
        case storageApplyResponse = 22
        case forgetLeader = 23
    }

    package var kind: Kind
    package var to: MemberID
    package var from: MemberID
    /// The sender's term. It is 0 only in proposals and ReadIndex requests, which are forwarded
    /// without a term.
    package var term: Term
    /// The term of the entry at `index`. In a rejected append, that of the entry at `rejectHint`;
    /// in a rejected vote, that of the entry at `commit`.
    package var logTerm: Term
    /// In an append, the entry before `entries`. In its response, the last entry that matches, or
    /// the one that was rejected. In a vote request, the candidate's last entry. In the response to
    /// a ReadIndex request, the index that the read must wait for.
    package var index: LogIndex
    package var entries: [Entry]
    /// The sender's commit index; in a heartbeat, at most what the receiver has acknowledged.
    package var commit: LogIndex
    /// A field of etcd's wire format that this core does not use.
    package var vote: UInt64
    package var snapshot: Snapshot?
    package var reject: Bool
    /// In a rejected append, the last index at which the logs may still match.
    package var rejectHint: LogIndex
    /// In a heartbeat and its response, the ReadIndex round. In a vote request, the mark of a
    /// leadership transfer or of an early election.
    package var context: Bytes
    /// In a heartbeat of etcd-swift, the leader's `V2Outages`. This core does not use the field,
    /// and etcd skips it.
    package var outages = Bytes.empty

    package init(
        _ kind: Kind, to: MemberID = .none, from: MemberID = .none, term: Term = 0,
        logTerm: Term = 0, index: LogIndex = 0, entries: [Entry] = [], commit: LogIndex = 0,
        vote: UInt64 = 0, snapshot: Snapshot? = nil, reject: Bool = false,
        rejectHint: LogIndex = 0, context: Bytes = .empty
    ) {
        self.kind = kind
        self.to = to
        self.from = from
        self.term = term
        self.logTerm = logTerm
        self.index = index
        self.entries = entries
        self.commit = commit
        self.vote = vote
        self.snapshot = snapshot
        self.reject = reject
        self.rejectHint = rejectHint
        self.context = context
    }
}

/// A change of one member, the format that etcd proposes.
package struct ConfChange: Sendable, Hashable {
    package enum Kind: UInt64, Sendable {
        case addNode = 0
        case removeNode = 1
        case updateNode = 2
        case addLearnerNode = 3
    }

    /// The request ID, by which the proposer recognises its own change.
    package var id: UInt64
    package var kind: Kind
    package var node: MemberID
    package var context: Bytes

    package init(id: UInt64, kind: Kind, node: MemberID, context: Bytes = .empty) {
        self.id = id
        self.kind = kind
        self.node = node
        self.context = context
    }
}

/// Several membership changes at once, possibly through a joint configuration.
package struct ConfChangeV2: Sendable, Hashable {
    package enum Transition: UInt64, Sendable {
        case auto = 0
        case jointImplicit = 1
        case jointExplicit = 2
    }

    package struct Single: Sendable, Hashable {
        package var kind: ConfChange.Kind
        package var node: MemberID

        package init(kind: ConfChange.Kind, node: MemberID) {
            self.kind = kind
            self.node = node
        }
    }

    package var transition: Transition
    package var changes: [Single]
    package var context: Bytes

    package init(transition: Transition = .auto, changes: [Single] = [], context: Bytes = .empty) {
        self.transition = transition
        self.changes = changes
        self.context = context
    }
}
