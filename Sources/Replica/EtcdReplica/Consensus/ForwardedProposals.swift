//  Finds the proposals that were lost with a leader, so that their clients need not wait for the
//  request timeout.

import DequeModule
import EtcdStateMachine
import Raft
import RuntimeCore

/// The ids of the proposals that a follower has forwarded last, whether they are answered or not.
///
/// They are given up when their leader has refused a connection and an entry of a later term is
/// applied: what that leader had appended is applied by then, or never will be. They are not
/// proposed again, because a leader that is alive could still pass them on to its successor.
struct ForwardedProposals {
    /// Older proposals are forgotten. If they are still unanswered, they time out.
    private static let idsMax = 16_384

    /// The term in which `recent` were forwarded, and so their leader.
    private var term = Term(0)
    private var recent: Deque<UInt64> = []
    /// Forwarded to a leader that has refused a connection afterwards, in `doubtfulTerm` or before.
    private var doubtful: [UInt64] = []
    private var doubtfulTerm = Term(0)

    /// Records proposals that were forwarded to the leader of `term`.
    mutating func add(_ ids: [UInt64], term: Term) {
        if term != self.term { recent.removeAll(keepingCapacity: true) }
        self.term = term
        for id in ids where id != 0 { recent.append(id) }
        recent.removeFirst(max(0, recent.count - Self.idsMax))
    }

    /// Records that the leader of `term` has refused a connection.
    mutating func leaderRefused(term: Term) {
        guard term == self.term, !recent.isEmpty else { return }
        doubtful = Array((doubtful + Array(recent)).suffix(Self.idsMax))
        doubtfulTerm = term
        recent.removeAll(keepingCapacity: true)
    }

    /// Fails the proposals that are lost. Call it after the output that applies an entry of `term`,
    /// so that those in the log receive their results first.
    mutating func failLost(before term: Term, _ outputs: inout [ConsensusOutput]) {
        guard !doubtful.isEmpty, term > doubtfulTerm else { return }
        outputs.append(.failed(exchange(&doubtful, with: []), .timeoutDueToLeaderFailure))
    }
}
