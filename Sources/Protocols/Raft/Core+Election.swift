//  Elections: campaigns, votes, pre-votes, the leader's quorum check, and transitions between the
//  Raft states.

import RuntimeCore

/// Why a member campaigns.
enum CampaignReason {
    case normal
    /// Leadership transfer: without pre-vote, and despite leader leases (thesis 3.10).
    case transfer
    /// A quorum has granted a pre-vote because the leader refuses connections.
    case early
}

extension Core {
    /// Marks the vote requests of a leadership transfer, with etcd's value.
    static var transferContext: Bytes { Bytes("CampaignTransfer") }

    // MARK: Campaigning

    /// Whether this member may begin a campaign now. It may not while a committed membership change
    /// is unapplied.
    ///
    /// As in etcd, and unlike in the thesis, a membership change takes effect when it is applied,
    /// not when it is appended. A member that lags in applying could be several changes behind, and
    /// a quorum of its old configuration need not overlap with a quorum of the current one. Two
    /// leaders could then be elected in one term.
    var canCampaign: Bool {
        raftState != .leader && isPromotable && canKeepVote && !log.hasUnappliedConfChange
    }

    /// Begins a campaign if this member may lead.
    ///
    /// With pre-vote, the member first asks whether it would win, and raises its term only if so
    /// (thesis 9.6). A member that is cut off therefore keeps its term, and does not depose a
    /// healthy leader when it returns.
    mutating func startElection(_ reason: CampaignReason) {
        guard canCampaign else { return }
        events.append(.startedElection(term: term))
        if settings.preVote && reason == .normal {
            becomePreCandidate()
            requestVotes(.preVote, term: term.next, context: .empty)
            // A pre-vote changes no durable state, so this member's own pre-vote counts at once.
            tracker.recordVote(of: id, granted: true)
            concludeElection()
        } else {
            campaign(reason)
        }
    }

    mutating func campaign(_ reason: CampaignReason) {
        becomeCandidate()
        let context: Bytes =
            switch reason {
            case .normal: .empty
            case .transfer: Self.transferContext
            case .early: Self.earlyContext
            }
        // This member's own vote counts once it is durable: see `countDurableVote`.
        requestVotes(.vote, term: term, context: context)
    }

    mutating func requestVotes(_ kind: Message.Kind, term: Term, context: Bytes) {
        let last = log.last
        for voter in tracker.configuration.allVoters where voter != id {
            send(
                Message(
                    kind, to: voter, term: term, logTerm: last.term, index: last.index,
                    context: context))
        }
    }

    /// Counts this candidate's vote for itself. Called when a hard state has become durable.
    ///
    /// If the vote counted earlier, this member could lead, crash, forget the vote, and help to
    /// elect a second leader in the same term.
    mutating func countDurableVote() {
        guard raftState == .candidate, durableTerm == term, durableVote == id else { return }
        tracker.recordVote(of: id, granted: true)
        concludeElection()
    }

    /// Acts on the votes received so far. While the result is open, the election timeout keeps
    /// running.
    mutating func concludeElection() {
        switch tracker.voteResult {
        case .pending:
            break
        case .won:
            if raftState == .preCandidate {
                campaign(.normal)
            } else {
                becomeLeader()
                broadcastAppend()
            }
        case .lost:
            becomeFollower(term: term, leader: .none)
        }
    }

    /// Adopts the commit index in a vote rejection, if this member's log has the same entry at that
    /// index. All entries up to it are then identical and committed.
    mutating func learnCommit(from rejection: Message) {
        guard rejection.reject, rejection.commit > log.committed, rejection.logTerm > 0,
            log.contains(LogPosition(index: rejection.commit, term: rejection.logTerm))
        else { return }
        log.commit(to: rejection.commit)
    }

    // MARK: Voting

    /// Grants or rejects a vote or a pre-vote.
    ///
    /// A member votes for at most one candidate in a term, so a term has at most one leader (paper
    /// 5.2). It votes only for a candidate whose log is at least as up to date as its own. A quorum
    /// has every committed entry, so the winner has all of them (paper 5.4.1).
    mutating func respondToVoteRequest(_ request: Message) {
        // Learners vote, too: this member may have been promoted by an entry that it has not
        // received yet, and the candidate may need its vote to win.
        let isPreVote = request.kind == .preVote
        // The request repeats one that was granted; or the term has neither a vote nor a leader
        // yet; or it is a pre-vote for a later term, in which this member's vote is still free.
        let canVote =
            vote == request.from || (vote == .none && leader == .none)
            || (isPreVote && request.term > term)
        let candidate = LogPosition(index: request.index, term: request.logTerm)
        let response: Message.Kind = isPreVote ? .preVoteResponse : .voteResponse
        guard canVote && log.isUpToDate(candidate), yields(to: request) else {
            // The candidate may need this vote only because it does not know that a membership
            // change is committed. The rejection therefore carries the commit index (etcd's members
            // ignore it). Without it, two members that cannot win could wait for each other
            // indefinitely.
            let term = log.term(at: log.committed) ?? 0
            send(
                Message(
                    response, to: request.from, logTerm: term, commit: log.committed, reject: true))
            return
        }
        // A granted pre-vote carries the requested term. With this member's own term, which may be
        // older than the candidate's, the candidate would drop it as outdated.
        send(Message(response, to: request.from, term: request.term))
        // A pre-vote is no promise: it is not recorded, and several candidates may get one.
        if !isPreVote {
            electionElapsed = 0
            vote = request.from
        }
    }

    // MARK: Quorum check

    /// Steps down unless a quorum has responded since the last check, one election timeout ago.
    /// Otherwise a leader that is cut off would keep its clients waiting indefinitely (thesis 6.2).
    mutating func checkQuorum() {
        guard tracker.isQuorumActive(leader: id) else {
            events.append(.quorumLost(term: term))
            becomeFollower(term: term, leader: .none)
            return
        }
        for member in tracker.members.indices where tracker.members[member].id != id {
            tracker.members[member].recentActive = false
        }
    }

    // MARK: State transitions

    mutating func becomeFollower(term: Term, leader: MemberID) {
        let change = raftState != .follower || self.term != term
        let lost = self.leader
        let lostTerm = self.term
        reset(term: term)
        raftState = .follower
        self.leader = leader
        if change { events.append(.becameFollower(term: term)) }
        if lost != .none && leader == .none {
            events.append(.leaderLost(lost, term: lostTerm))
        } else if leader != .none && (leader != lost || term != lostTerm) {
            events.append(.leaderElected(leader, term: term))
        }
    }

    /// Makes this member a pre-candidate. It keeps its term and vote, so a failed pre-vote leaves
    /// no trace.
    private mutating func becomePreCandidate() {
        if leader != .none { events.append(.leaderLost(leader, term: term)) }
        endSuspicion()
        raftState = .preCandidate
        leader = .none
        electionElapsed = 0
        drawElectionTimeout()
        tracker.resetVotes()
        events.append(.becamePreCandidate(term: term))
    }

    private mutating func becomeCandidate() {
        precondition(raftState != .leader)
        if leader != .none { events.append(.leaderLost(leader, term: term)) }
        reset(term: term.next)
        raftState = .candidate
        vote = id
        events.append(.becameCandidate(term: term))
    }

    private mutating func becomeLeader() {
        precondition(raftState == .candidate && vote == id)
        reset(term: term)
        raftState = .leader
        leader = id
        // A voter may have heard from the old leader later than this member.
        if earlyTerm == term { oldLeaderTicks = settings.electionTicks }
        if let own = tracker.position(of: id) {
            tracker.members[own].becomeReplicate()
            tracker.members[own].recentActive = true
        }
        // The uncommitted entries may contain a membership change. Instead of searching for it,
        // reject further changes until all of them are applied.
        pendingConfIndex = log.lastIndex
        events.append(.becameLeader(term: term))
        events.append(.leaderElected(id, term: term))
        // Entries of earlier terms are committed only together with one of the current term (paper
        // 5.4.2), so start the term with an empty entry (thesis 6.4).
        appendOwn(Entry(term: term, index: log.lastIndex.next))
    }

    /// Clears the volatile state at a change of the Raft state. The vote is cleared only if the
    /// term changes: a candidate that becomes a follower in its own term must not vote again.
    mutating func reset(term: Term) {
        endSuspicion()
        if self.term != term {
            precondition(term > self.term)
            self.term = term
            vote = .none
        }
        leader = .none
        hasLostEntries = false
        rejectedIndex = 0
        electionElapsed = 0
        heartbeatElapsed = 0
        drawElectionTimeout()
        leadTransferee = .none
        deferredTransferee = .none
        tracker.resetVotes()
        // A new leader knows nothing about the logs of the others. It probes from the end of its
        // own log, and counts no entry as theirs until they acknowledge it (paper 5.3).
        let next = log.lastIndex.next
        for member in tracker.members.indices {
            tracker.members[member].reset(
                next: next, match: tracker.members[member].id == id ? log.durable : 0)
        }
        pendingConfIndex = 0
        uncommittedBytes = 0
        reads = ReadIndexQueue()
        entriesWanted.removeAll()
        snapshotsWanted.removeAll()
    }

    mutating func drawElectionTimeout() {
        electionTimeout = settings.electionTicks + random.below(settings.electionTicks)
    }

    /// Follower only: removes the known leader, so that this member may vote at once. Keeps the
    /// term.
    mutating func removeLeader() {
        guard raftState == .follower, leader != .none else { return }
        events.append(.leaderLost(leader, term: term))
        leader = .none
        hasLostEntries = false
    }
}
