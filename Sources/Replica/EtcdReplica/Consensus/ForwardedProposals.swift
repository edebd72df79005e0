//  Finds the proposals that were lost with a leader, so that their clients need not wait for the
//  request timeout.

import DequeModule
import EtcdStateMachine
import Raft
import RuntimeCore

/// The IDs of the proposals that a follower has recently forwarded to the leader, answered or not.
///
/// The follower fails these proposals when their leader has refused a connection and an entry of a
/// later term has been applied. By then, each entry of the old leader is either applied or never
/// will be. The proposals are not retried, because an old leader that is still alive could pass
/// them on to its successor.
struct ForwardedProposals {
    /// The number of IDs that are kept. Older proposals that are still unanswered time out.
    private static let idsMax = 16_384

    /// The term in which the proposals in `recent` were forwarded. It identifies their leader.
    private var term = Term(0)
    private var recent: Deque<UInt64> = []
    /// Proposals that were forwarded, in `doubtfulTerm` or before, to a leader that has refused a
    /// connection afterwards.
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

    /// Fails the proposals that were lost with a leader before `term`. Call it after the output
    /// that applies an entry of `term`, so that proposals that did reach the Raft log receive their
    /// results first.
    mutating func failLost(before term: Term, _ outputs: inout [ConsensusOutput]) {
        guard !doubtful.isEmpty, term > doubtfulTerm else { return }
        outputs.append(.failed(exchange(&doubtful, with: []), .timeoutDueToLeaderFailure))
    }
}
