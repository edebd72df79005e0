//  What a leader reports about a follower that is catching up.

package import Raft
import RuntimeCore

/// How far a follower is behind, and whether it gains on the leader. The raw values appear in log
/// messages and as labels of metrics.
package struct FollowerLag: Sendable, Equatable {
    package enum Step: String, Sendable {
        /// The leader makes or sends a snapshot.
        case snapshot
        /// The follower checks or restores a snapshot.
        case restore
        /// The leader sends entries from its WAL.
        case entries
    }

    /// The reason why a follower cannot catch up.
    package enum Problem: String, Sendable {
        case slow, stalled
        case fullDisk = "full-disk"
        case failingSnapshots = "failing-snapshots"
        case leaderDisk = "leader-disk"

        /// A sentence about the follower, for an operator.
        package var cause: String {
            switch self {
            case .slow: "its link or its disk is slower than the writes of the clients"
            case .stalled: "it neither stores nor applies entries"
            case .fullDisk: "its disk is full"
            case .failingSnapshots: "its snapshot cannot be made, sent or stored"
            case .leaderDisk: "the leader's disk has no room for the WAL segments that it needs"
            }
        }
    }

    /// Bytes per second in the last period: those that the follower has received, of entries or of
    /// a snapshot, and those of the entries that the cluster has committed.
    package struct Rates: Sendable, Equatable {
        package var received: Int
        package var written: Int
        /// Whether the follower lacks fewer bytes or fewer entries than before.
        package var gains: Bool

        package init(received: Int, written: Int, gains: Bool) {
            self.gains = gains
            self.received = received
            self.written = written
        }
    }

    package var member: MemberID
    package var step: Step
    /// The committed entries that the follower lacks, without those in its snapshot.
    package var entries: Int
    /// `nil` before the end of the first period, and after one with a restore.
    package var rates: Rates?
    /// `nil` while the follower can be expected to catch up.
    package var problem: Problem?

    package init(
        member: MemberID, step: Step, entries: Int, rates: Rates? = nil, problem: Problem? = nil
    ) {
        self.member = member
        self.step = step
        self.entries = entries
        self.rates = rates
        self.problem = problem
    }
}
