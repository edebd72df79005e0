//  The settings of one Raft member, constant while it runs.

import RuntimeCore

/// The settings of one Raft member: timing in ticks, safety options and limits.
package struct RaftConfiguration: Sendable {
    package var id: MemberID
    /// The minimum election timeout E, in ticks. The actual timeout is random in `E...2E-1`.
    package var electionTicks: Int
    package var heartbeatTicks: Int
    /// Whether a member holds a pre-vote before it increases its term (thesis 9.6).
    package var preVote: Bool
    /// If true, a leader steps down when no quorum has responded for one election timeout, and a
    /// voter with an active leader ignores candidates (thesis 6.2 and 4.2.3).
    package var checkQuorum: Bool
    /// The size limit for the entries of one append. A single larger entry is still sent.
    package var maxMessageBytes: Int
    /// The maximum number of unacknowledged appends to one follower.
    package var maxInflightMessages: Int
    /// The size of the entries in flight to one follower at which no more are sent; positive. They
    /// stay in memory while that follower does not read, even after a compaction of the log.
    package var maxInflightBytes = Int.max
    /// The same for all followers together. Each has an equal part, but at least one append.
    package var maxTotalInflightBytes = Int.max
    /// The size limit for `Ready.committed`. Further entries come with the next `Ready`.
    package var maxCommittedBytesPerReady: Int
    /// The size limit for the payload of uncommitted entries. Beyond it, the leader rejects
    /// proposals.
    package var maxUncommittedBytes: Int

    package init(
        id: MemberID, electionTicks: Int = 10, heartbeatTicks: Int = 1, preVote: Bool = true,
        checkQuorum: Bool = true, maxMessageBytes: Int = Limits.appendMessageBytesMax,
        maxInflightMessages: Int = Limits.inflightAppendsMax,
        maxCommittedBytesPerReady: Int = Limits.applyBatchBytesMax,
        maxUncommittedBytes: Int = 1 << 30
    ) {
        precondition(id != .none, "a member needs an id")
        precondition(heartbeatTicks > 0 && electionTicks > heartbeatTicks)
        precondition(maxInflightMessages > 0)
        self.id = id
        self.electionTicks = electionTicks
        self.heartbeatTicks = heartbeatTicks
        self.preVote = preVote
        self.checkQuorum = checkQuorum
        self.maxMessageBytes = maxMessageBytes
        self.maxInflightMessages = maxInflightMessages
        self.maxCommittedBytesPerReady = maxCommittedBytesPerReady
        self.maxUncommittedBytes = maxUncommittedBytes
    }
}

/// Why a proposal was rejected; the proposer may retry later or at another member.
package enum ProposalError: Error, Sendable, Hashable {
    /// There is no known leader.
    case noLeader
    /// The leader is transferring its leadership.
    case transferring
    /// Too many bytes are uncommitted.
    case uncommittedBytesExceeded
    /// This leader is no longer part of the configuration.
    case notMember
}
