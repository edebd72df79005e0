//  Decides which members are wrong when the hashes of their keys differ.

/// A comparison of the states that members report for the same revision. The state of a majority of
/// the voters counts as correct.
///
/// No member is trusted more than another, not even the leader. Learners are compared but have no
/// vote, because each began as a copy of a leader.
package struct HashComparison<ID: Comparable> {
    package enum State: Hashable, Sendable {
        case hash(UInt32)
        /// The member has revisions that the comparing member lacks.
        case ahead
        /// The member lacks revisions that the comparing member has, although it has applied the
        /// entries that created them.
        case behind
    }

    package enum Result: Equatable {
        case equal
        /// These members, in ascending order, differ from a majority of the voters.
        case differ([ID])
        /// Members differ, but no majority of the voters has the same state.
        case undecided
    }

    private let voters: Int
    private var quorum: Int { voters / 2 + 1 }
    private var groups: [State: (members: [ID], votes: Int)] = [:]

    /// - Parameter voters: the number of voters in the cluster, including those that do not
    ///   respond.
    package init(voters: Int) { self.voters = voters }

    package mutating func add(_ member: ID, isLearner: Bool, _ state: State) {
        groups[state, default: ([], 0)].members.append(member)
        if !isLearner { groups[state]?.votes += 1 }
    }

    /// The number of members that were added.
    package var count: Int { groups.values.reduce(0) { $0 + $1.members.count } }

    /// Whether a majority of the voters has the same state.
    package var hasMajority: Bool { groups.values.contains { $0.votes >= quorum } }

    /// Whether all voters have the same state.
    package var isUnanimous: Bool { groups.values.contains { $0.votes == voters } }

    package var result: Result {
        guard groups.count > 1 else { return .equal }
        guard let majority = groups.first(where: { $0.value.votes >= quorum })?.key else {
            return .undecided
        }
        return .differ(groups.filter { $0.key != majority }.flatMap(\.value.members).sorted())
    }
}
