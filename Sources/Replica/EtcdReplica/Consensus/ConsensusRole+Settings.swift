//  The settings of the consensus role, and what it can see of the rest of its member.

package import EtcdMembership
package import Raft

extension ConsensusRole {
    /// Called on the thread of the role; they must not block.
    package struct Sensors: Sendable {
        /// The open connections to a peer; `nil` if they are not known.
        package var link: @Sendable (MemberID) -> PeerLink? = { _ in nil }
        /// The processor time that the apply role has used, in nanoseconds.
        package var applyNanoseconds: @Sendable () -> UInt64 = { 0 }

        package init() {}
    }

    package struct Settings: Sendable {
        package var localID: MemberID
        package var tickMilliseconds: UInt64
        package var electionTicks: Int
        /// Do not wait for a full election timeout at start (`initial-election-tick-advance`).
        package var advancesFirstElection: Bool
        /// If there are other voters, `advancesFirstElection` is only safe with pre-vote: without
        /// it, a member that receives the first heartbeat late would depose the leader.
        package var preVote: Bool
        /// The first context of ReadIndex requests; see `RequestIDs`.
        package var firstReadContext: UInt64
        /// Applied entries kept in memory for slow followers.
        package var catchUpEntries: UInt64
        /// Time after which a ReadIndex request without a response is repeated (etcd's value).
        package var readRetryMilliseconds: UInt64 = 500
        /// `--leader-priority`.
        package var leaderPriority: Int8
        /// `--proactive-leader-changes`. Without it, the leader changes only where etcd's would.
        package var changesLeaderProactively: Bool

        var electionMilliseconds: UInt64 { tickMilliseconds * UInt64(electionTicks) }

        package init(
            localID: MemberID, tickMilliseconds: UInt64, electionTicks: Int,
            advancesFirstElection: Bool, preVote: Bool, firstReadContext: UInt64,
            catchUpEntries: UInt64, leaderPriority: Int8 = 0, changesLeaderProactively: Bool = true
        ) {
            self.localID = localID
            self.tickMilliseconds = tickMilliseconds
            self.electionTicks = electionTicks
            self.advancesFirstElection = advancesFirstElection
            self.preVote = preVote
            self.firstReadContext = firstReadContext
            self.catchUpEntries = catchUpEntries
            self.leaderPriority = leaderPriority
            self.changesLeaderProactively = changesLeaderProactively
        }
    }
}
