//  The settings of the consensus role, and what it can see of the rest of its member.

package import EtcdMembership
import EtcdStateMachine
package import Raft
package import RuntimeCore

extension ConsensusRole {
    /// Functions through which the consensus role observes the rest of its member. They are called
    /// on the thread that runs the role, and must not block.
    package struct Sensors: Sendable {
        /// The open connections to a peer; `nil` if they are not known.
        package var link: @Sendable (MemberID) -> PeerLink? = { _ in nil }
        /// The processor time that the apply role has used, in nanoseconds.
        package var applyNanoseconds: @Sendable () -> UInt64 = { 0 }
        /// The memory of the stored data; `nil` if it has no limit.
        var memory: StoredMemory?
        /// Whether a peer runs etcd-swift, so that it may get a `MemberNotice`.
        var takesNotices: @Sendable (MemberID) -> Bool = { _ in true }
        /// How far the transport has got with the snapshots for a peer.
        var snapshotTransfer: @Sendable (MemberID) -> SnapshotDatabases.Transfer = { _ in .init() }

        package init() {}
    }

    package struct Settings: Sendable {
        package var localID: MemberID
        package var tickMilliseconds: UInt64
        package var electionTicks: Int
        /// Whether the first election after startup begins before a full election timeout has
        /// passed (`--initial-election-tick-advance`).
        package var advancesFirstElection: Bool
        /// If there are other voters, `advancesFirstElection` is only safe with pre-vote: without
        /// it, a member that receives the first heartbeat late would depose the leader.
        package var preVote: Bool
        /// The first context of ReadIndex requests; see `RequestIDs`.
        package var firstReadContext: UInt64
        /// A follower that lacks more applied entries gets a snapshot; `nil` if the sizes decide.
        package var catchUpEntries: UInt64?
        /// The time after which a ReadIndex request without a response is retried (etcd's value).
        package var readRetryMilliseconds: UInt64 = 500
        /// The value of `--leader-priority`. A member with a higher value is preferred as leader.
        package var leaderPriority: Int8
        /// The value of `--proactive-leader-changes`. If false, the leader changes only in the
        /// cases in which it would change with etcd.
        package var changesLeaderProactively: Bool
        let memory: MemoryShares

        var electionMilliseconds: UInt64 { tickMilliseconds * UInt64(electionTicks) }

        package init(
            localID: MemberID, tickMilliseconds: UInt64, electionTicks: Int,
            advancesFirstElection: Bool, preVote: Bool, firstReadContext: UInt64,
            catchUpEntries: UInt64?, leaderPriority: Int8 = 0,
            changesLeaderProactively: Bool = true,
            memory: MemoryShares = .unlimited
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
            self.memory = memory
        }
    }
}
