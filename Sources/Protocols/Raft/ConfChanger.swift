//  Applies a membership change to a configuration. Pure functions, so that every member computes
//  the same result from the same log.

/// Why a membership change was rejected.
package enum ConfChangeError: Error, Sendable, Hashable {
    case alreadyJoint
    case notJoint
    /// The new configuration has no voters.
    case noVoters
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
        return try applyingSimple(change.changes[0])
    }

    /// Applies a single change. It adds or removes at most one voter, so it needs no joint
    /// configuration (thesis 4.1).
    private func applyingSimple(_ single: ConfChangeV2.Single) throws(ConfChangeError) -> ConfState
    {
        guard !isJoint else { throw .alreadyJoint }
        var result = self
        result.apply(single)
        guard !result.voters.isEmpty || voters.isEmpty else { throw .noVoters }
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
