//  Applying membership changes, and leadership transfer.

import RuntimeCore

extension Core {
    // MARK: Membership

    /// Returns whether the leader may append this membership change now.
    ///
    /// Only one change may be pending. The quorums of two configurations that differ by one voter
    /// always overlap; after two changes they need not (thesis 4.1). In a joint configuration, only
    /// the change that leaves it is valid.
    func admitsConfChange(_ entry: Entry) -> Bool {
        guard pendingConfIndex <= log.applied else { return false }
        return entry.leavesJoint == tracker.configuration.isJoint
    }

    /// Makes a committed membership change take effect; see `RawNode.applyConfChange`.
    mutating func applyConfChange(_ change: ConfChangeV2, at index: LogIndex) -> ConfState? {
        // Only applied entries are compacted. So a snapshot from the leader has replaced the log
        // since the state machine took this change, and its configuration is newer.
        guard index > log.base.index else { return nil }
        log.confChangeApplied()
        var previous = tracker.configuration
        // To force a new cluster from a backup, etcd 3.3 removes all members before it adds its own
        // new ID. Only a member outside the configuration can apply such entries.
        if previous.voters.count == 1, previous.learners.isEmpty, !previous.isVoter(id),
            !previous.isJoint, !change.entersJoint,
            change.changes.contains(where: { $0.kind == .removeNode && previous.isVoter($0.node) })
        {
            previous.voters = []
        }
        do throws(ConfChangeError) {
            let configuration = try previous.applying(change)
            // A new member starts at the last entry, not after it, so that there is an entry to
            // send and the leader probes the member at once.
            tracker.adopt(configuration, next: log.lastIndex)
        } catch {
            events.append(.ignoredConfChange(error))
        }
        guard raftState == .leader else { return tracker.configuration }
        guard tracker.configuration.isVoter(id) else {
            transferLeadershipAfterRemoval()
            return tracker.configuration
        }
        if advanceCommit() {
            // The smaller quorum may have committed more entries.
            broadcastAppend()
        } else {
            for member in tracker.members.indices where tracker.members[member].id != id {
                sendAppend(member, evenIfEmpty: false)
            }
        }
        if !tracker.configuration.isVoter(leadTransferee) { abortTransfer() }
        leaveJointIfDue()
        return tracker.configuration
    }

    /// Handles the removal or demotion of this leader, which stays leader until the change is
    /// committed (thesis 4.2.2). It rejects proposals and transfers leadership to the voter with
    /// the longest matching log. Until then, but for one election timeout at most, it keeps sending
    /// the new commit index to the followers and does not count itself in quorums.
    private mutating func transferLeadershipAfterRemoval() {
        guard !tracker.configuration.isVoter(leadTransferee) else { return }
        let transferCandidates = tracker.members.indices.filter {
            tracker.configuration.isVoter(tracker.members[$0].id)
        }
        guard
            let transferee = transferCandidates.max(by: {
                tracker.members[$0].match < tracker.members[$1].match
            })
        else { return }
        startTransfer(to: tracker.members[transferee].id, transferee)
    }

    /// Leaves a joint configuration that was entered implicitly, as soon as its entry is applied.
    mutating func leaveJointIfDue() {
        guard raftState == .leader, tracker.configuration.autoLeave, tracker.configuration.isJoint,
            leadTransferee == .none, pendingConfIndex <= log.applied
        else { return }
        appendOwn(Entry(term: term, index: log.lastIndex.next, kind: .confChangeV2))
        pendingConfIndex = log.lastIndex
        broadcastAppend()
    }

    // MARK: Leadership transfer (thesis 3.10)

    mutating func transferLeadership(to transferee: MemberID) {
        switch raftState {
        case .leader:
            if let member = tracker.position(of: transferee) {
                startTransfer(to: transferee, member)
            }
        case .follower where leader != .none:
            forward(Message(.transferLeader, from: transferee))
        default:
            break
        }
    }

    /// Begins to transfer the leadership to a voter, and aborts a transfer to another one.
    ///
    /// The leader accepts no proposals from now on, so that the transferee can catch up with a log
    /// that no longer grows. Then it tells the transferee to campaign at once. The transferee can
    /// win, because no member has a more recent log.
    mutating func startTransfer(to transferee: MemberID, _ member: Int) {
        guard tracker.configuration.isVoter(transferee), leadTransferee != transferee else {
            return
        }
        // The transferee would not know that the last leader was replaced early.
        guard oldLeaderTicks == 0 else {
            deferredTransferee = transferee
            return
        }
        abortTransfer()
        guard transferee != id else { return }
        // The transfer times out one election timeout from now.
        electionElapsed = 0
        leadTransferee = transferee
        events.append(.startedTransfer(to: transferee))
        if !continueTransfer(member) { sendAppend(member, evenIfEmpty: true) }
    }

    /// The voters that could lead instead of this member, sorted by match index, highest first.
    /// They are active, and have stored more of the log than this member has applied. The list is
    /// empty unless they form a quorum, because none of them could be elected otherwise.
    var transferCandidates: [MemberID] {
        guard raftState == .leader else { return [] }
        let own = id
        let applied = log.applied
        let configuration = tracker.configuration
        let ahead = tracker.members.filter {
            $0.id != own && $0.recentActive && $0.match > applied
                && configuration.isVoter($0.id)
        }
        guard tracker.isQuorum(ahead.map(\.id)) else { return [] }
        return ahead.sorted { ($1.match, $0.id) < ($0.match, $1.id) }.map(\.id)
    }

    /// Sends `timeoutNow` to the transferee once it has the whole log. Returns true if sent.
    @discardableResult
    mutating func continueTransfer(_ member: Int) -> Bool {
        let progress = tracker.members[member]
        guard progress.id == leadTransferee, progress.match == log.lastIndex else { return false }
        send(Message(.timeoutNow, to: progress.id))
        return true
    }

    mutating func abortTransfer() {
        guard leadTransferee != .none else { return }
        events.append(.abortedTransfer(to: leadTransferee))
        leadTransferee = .none
    }
}

extension Entry {
    /// Whether this entry leaves a joint configuration, which an empty `confChangeV2` does. It is
    /// the only membership change that the core recognises without the state machine.
    fileprivate var leavesJoint: Bool { kind == .confChangeV2 && data.isEmpty }
}
