//  The state of the core for status requests and metrics.

/// The current state of one member.
package struct RaftStatus: Sendable, Hashable {
    package var id: MemberID
    package var term: Term
    package var vote: MemberID
    package var commit: LogIndex
    /// The size of the entries that were committed since startup.
    package var committedBytes: Int
    package var applied: LogIndex
    package var firstIndex: LogIndex
    package var lastIndex: LogIndex
    package var leader: MemberID
    package var raftState: RaftState
    package var leadTransferee: MemberID
    package var confState: ConfState
    /// The replication progress of all members, sorted by ID; empty unless this member leads.
    package var progress: [MemberProgress]
}

/// The replication progress of one member.
package struct MemberProgress: Sendable, Hashable {
    package enum State: Sendable, Hashable {
        /// The leader searches for the last matching entry: one message per heartbeat.
        case probe
        /// The logs match up to `match`; entries are streamed without waiting for responses.
        case replicate
        /// The leader sends no entries until the snapshot has arrived.
        case snapshot
    }

    package var id: MemberID
    package var match: LogIndex
    package var next: LogIndex
    package var state: State
    package var recentActive: Bool
    package var isLearner: Bool
    /// Whether a snapshot for the member is being made or sent.
    package var needsSnapshot: Bool
    /// The ticks since the last response of the member, or since the start of the term.
    package var silentTicks: Int
    /// The size of the entries that the member has acknowledged in replicate state. It only grows.
    package var acknowledgedBytes: Int
}
