//  Applies a membership change to a configuration. Pure functions, so that every member computes
//  the same result from the same log.

/// Why a membership change was rejected.
package enum ConfChangeError: Error, Sendable, Hashable {
    case alreadyJoint
    case notJoint
    /// The new configuration has no voters.
    case noVoters
    /// More than one voter would change without a joint configuration in between (thesis 4.1).
    case severalVotersAtOnce
}

extension ConfChangeV2 {
    /// Converts a `ConfChange` to the equivalent `ConfChangeV2`.
    package init(_ change: ConfChange) {
        self.init(
            changes: [Single(kind: change.kind, node: change.node)], context: change.context)
    }

    var leavesJoint: Bool { changes.isEmpty && transition == .auto }
    var entersJoint: Bool { transition != .auto || changes.count > 1 }
}

extension ConfState {
    /// Returns the configuration after `change`. A change of node 0 is a no-op: the state machine
    /// uses it for a change that it rejected.
    func applying(_ change: ConfChangeV2) throws(ConfChangeError) -> ConfState {
        if change.leavesJoint { return try leavingJoint() }
        if change.entersJoint {
            return try enteringJoint(
                change.changes, autoLeave: change.transition != .jointExplicit)
        }
        return try applyingSimple(change.changes)
    }

    private func applyingSimple(
        _ changes: [ConfChangeV2.Single]
    ) throws(ConfChangeError) -> ConfState {
        guard !isJoint else { throw .alreadyJoint }
        var result = self
        for single in changes { result.apply(single) }
        guard !result.voters.isEmpty || voters.isEmpty else { throw .noVoters }
        let added = result.voters.count { !voters.contains($0) }
        let removed = voters.count { !result.voters.contains($0) }
        guard added + removed <= 1 else { throw .severalVotersAtOnce }
        return result
    }

    private func enteringJoint(
        _ changes: [ConfChangeV2.Single], autoLeave: Bool
    ) throws(ConfChangeError) -> ConfState {
        guard !isJoint else { throw .alreadyJoint }
        guard !voters.isEmpty else { throw .noVoters }
        var result = self
        result.votersOutgoing = voters
        for single in changes { result.apply(single) }
        guard !result.voters.isEmpty else { throw .noVoters }
        result.autoLeave = autoLeave
        return result
    }

    private func leavingJoint() throws(ConfChangeError) -> ConfState {
        guard isJoint else { throw .notJoint }
        var result = self
        result.learners = learners.merged(with: learnersNext)
        result.learnersNext = []
        result.votersOutgoing = []
        result.autoLeave = false
        return result
    }

    private mutating func apply(_ single: ConfChangeV2.Single) {
        guard single.node != .none else { return }
        let node = single.node
        switch single.kind {
        case .addNode:
            learners.removeMember(node)
            learnersNext.removeMember(node)
            voters.insertSorted(node)
        case .addLearnerNode:
            voters.removeMember(node)
            // A member cannot be voter and learner at once. A member that still votes in the
            // outgoing configuration becomes a learner when the joint configuration ends.
            if votersOutgoing.contains(node) {
                learnersNext.insertSorted(node)
            } else {
                learners.insertSorted(node)
            }
        case .removeNode:
            voters.removeMember(node)
            learners.removeMember(node)
            learnersNext.removeMember(node)
        case .updateNode:
            break
        }
    }

    /// This configuration with each list sorted and free of duplicates, as the rest of the core
    /// requires.
    var normalised: ConfState {
        let noMembers: [MemberID] = []
        return ConfState(
            voters: noMembers.merged(with: voters), learners: noMembers.merged(with: learners),
            votersOutgoing: noMembers.merged(with: votersOutgoing),
            learnersNext: noMembers.merged(with: learnersNext), autoLeave: autoLeave)
    }
}
