//  Majority rules for one set of voters and for joint configurations (thesis 4.3).

/// The result of counting votes so far.
enum VoteResult: Sendable, Hashable {
    case pending, won, lost
}

/// The majority rule for one set of voters.
enum Majority {
    static func size(of voters: Int) -> Int { voters / 2 + 1 }

    /// Returns the largest index that a majority of `voters` has reached. For an empty set, as in a
    /// configuration that is not joint, it is the maximum, so that the other set decides.
    static func committedIndex(
        of voters: [MemberID], matching match: (MemberID) -> LogIndex
    ) -> LogIndex {
        switch voters.count {
        case 0: return LogIndex(.max)
        case 1: return match(voters[0])
        default: break
        }
        // Insertion sort in place: this runs for every acknowledgement, the sets are tiny, and a
        // heap allocation would be the most expensive part.
        return withUnsafeTemporaryAllocation(of: UInt64.self, capacity: voters.count) { sorted in
            for position in voters.indices {
                let value = match(voters[position]).rawValue
                var slot = position
                while slot > 0 && sorted[slot - 1] > value {
                    sorted[slot] = sorted[slot - 1]
                    slot -= 1
                }
                sorted[slot] = value
            }
            // In ascending order, this index and the ones after it belong to a majority.
            return LogIndex(sorted[voters.count - size(of: voters.count)])
        }
    }

    /// Counts votes; `nil` means that the member has not voted yet. An empty set counts as won.
    static func tally(of voters: [MemberID], votes: (MemberID) -> Bool?) -> VoteResult {
        guard !voters.isEmpty else { return .won }
        var granted = 0
        var missing = 0
        for voter in voters {
            switch votes(voter) {
            case true?: granted += 1
            case false?: break
            case nil: missing += 1
            }
        }
        let needed = size(of: voters.count)
        if granted >= needed { return .won }
        return granted + missing >= needed ? .pending : .lost
    }
}

extension ConfState {
    /// Whether the cluster is between two configurations. Elections and commits then need a
    /// majority of the old voters and one of the new voters, so that neither set can decide alone.
    var isJoint: Bool { !votersOutgoing.isEmpty }

    /// Returns the highest index that a majority of each set of voters has reached.
    func committedIndex(matching match: (MemberID) -> LogIndex) -> LogIndex {
        min(
            Majority.committedIndex(of: voters, matching: match),
            Majority.committedIndex(of: votersOutgoing, matching: match))
    }

    /// Counts votes. The election is won if it is won in both sets of voters, and lost as soon as
    /// it is lost in one.
    func tally(votes: (MemberID) -> Bool?) -> VoteResult {
        let incoming = Majority.tally(of: voters, votes: votes)
        let outgoing = Majority.tally(of: votersOutgoing, votes: votes)
        if incoming == outgoing { return incoming }
        return incoming == .lost || outgoing == .lost ? .lost : .pending
    }

    /// The voters of both sets, sorted.
    var allVoters: [MemberID] { voters.merged(with: votersOutgoing) }

    /// All voters and learners, sorted.
    package var allMembers: [MemberID] {
        allVoters.merged(with: learners).merged(with: learnersNext)
    }

    func isVoter(_ id: MemberID) -> Bool { voters.contains(id) || votersOutgoing.contains(id) }

    /// True if `id` is the only voter, so that entries are committed when it has stored them.
    package func hasOnlyVoter(_ id: MemberID) -> Bool {
        voters.count == 1 && voters[0] == id && votersOutgoing.isEmpty
    }
}

extension [MemberID] {
    /// Inserts into a sorted list without duplicates.
    mutating func insertSorted(_ id: MemberID) {
        let place = firstIndex { $0 >= id } ?? endIndex
        if place == endIndex || self[place] != id { insert(id, at: place) }
    }

    /// Removes a member. Returns true if the list contained it.
    @discardableResult
    mutating func removeMember(_ id: MemberID) -> Bool {
        guard let place = firstIndex(of: id) else { return false }
        remove(at: place)
        return true
    }

    func merged(with other: [MemberID]) -> [MemberID] {
        var result = self
        for id in other { result.insertSorted(id) }
        return result
    }
}
