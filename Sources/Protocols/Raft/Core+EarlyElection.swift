//  Elections before the election timeout, when a quorum has found that the leader refuses
//  connections (Consensus.md).

import RuntimeCore

/// A follower's suspicion that its leader's process has ended, after the leader has refused a
/// connection. A firewall can refuse connections, too. So the follower keeps its leader, and only
/// asks the other voters, by pre-vote, whether they suspect the same.
struct LeaderSuspicion: Sendable {
    /// The ticks until this member sends its next pre-vote requests.
    var waitTicks: Int
    /// The members that have granted this member's pre-vote, itself included; empty while it is not
    /// asking.
    var supporters: [MemberID] = []
}

extension Core {
    /// The context that marks the pre-vote and vote requests of an early election. Members that run
    /// etcd do not know it, and ignore the requests while they have a leader.
    static var earlyContext: Bytes { Bytes("CampaignEarly") }

    /// After granting a pre-vote, a member waits this many ticks before it asks for pre-votes
    /// itself.
    private static let yieldTicks = 2

    // MARK: Campaigning

    /// Records a connection that `member` has refused, and suspects the leader if it is that
    /// member. The voters begin to ask for pre-votes in the order of their IDs, one tick apart, so
    /// that they do not split the vote.
    mutating func reportRefused(_ member: MemberID) {
        guard raftState == .follower, leader != .none, member == leader, suspicion == nil else {
            return
        }
        let own = id
        let place = tracker.configuration.allVoters.count { $0 < own && $0 != member }
        suspicion = LeaderSuspicion(waitTicks: place)
        events.append(.leaderSuspected(member, term: term))
        if place == 0 { requestEarlyPreVotes() }
    }

    /// Advances an early election by one tick. A follower retries its pre-vote requests, because a
    /// voter ignores them until the leader has refused a connection from that voter, too. A leader
    /// begins a deferred transfer when it is due.
    ///
    /// A candidate retries its vote requests. If the old leader is alive, the voters may have
    /// ignored them; the candidate's term deposes that leader, which can then vote.
    mutating func tickEarlyElection() {
        if oldLeaderTicks > 0 { oldLeaderTicks -= 1 }
        if oldLeaderTicks == 0, deferredTransferee != .none {
            transferLeadership(to: exchange(&deferredTransferee, with: .none))
        }
        if raftState == .candidate, earlyTerm == term, durableTerm == term {
            requestVotes(.vote, term: term, context: Self.earlyContext)
        }
        guard let wait = suspicion?.waitTicks else { return }
        if wait > 1 { suspicion?.waitTicks = wait - 1 } else { requestEarlyPreVotes() }
    }

    private mutating func requestEarlyPreVotes() {
        guard canCampaign else { return }
        requestVotes(.preVote, term: term.next, context: Self.earlyContext)
        countSupporter(id)
    }

    /// Handles the response to an early pre-vote request. A rejection needs no action, because this
    /// member still has its term and its leader.
    mutating func handleEarlyPreVote(_ response: Message) {
        guard isAskingEarly, !response.reject, response.term == term.next else { return }
        countSupporter(response.from)
    }

    private var isAskingEarly: Bool { suspicion?.supporters.isEmpty == false }

    private mutating func countSupporter(_ voter: MemberID) {
        suspicion?.supporters.insertSorted(voter)
        guard let supporters = suspicion?.supporters, tracker.isQuorum(supporters), canCampaign
        else { return }
        earlyTerm = term.next
        events.append(.startedEarlyElection(term: earlyTerm))
        campaign(.early)
    }

    // MARK: Voting

    /// Returns whether a vote request may be considered although the leader has not timed out. The
    /// request must be marked as early, and this member must suspect the leader itself.
    func admitsEarly(_ request: Message) -> Bool {
        request.context == Self.earlyContext && suspicion != nil
    }

    /// Returns whether a vote request must be ignored, because the old leader's timeout has not
    /// passed and the request is not marked as early. Otherwise the candidate could win without
    /// knowing that the old leader may still be renewing leases, and would not extend the leases
    /// enough. The vote requests of a leadership transfer are safe, because a leader that was
    /// elected early defers transfers until that timeout has passed.
    func isPremature(_ request: Message) -> Bool {
        oldLeaderTicks > 0 && (request.kind == .vote || request.kind == .preVote)
            && request.context != Self.earlyContext && request.context != Self.transferContext
    }

    /// Breaks the tie when this member and another one, whose log is up to date, both ask for early
    /// pre-votes, so that they do not both become candidates. With equal logs, the lower ID goes
    /// first.
    ///
    /// - Returns: false if this member goes first; otherwise true, and it stops asking for a while.
    mutating func yields(to request: Message) -> Bool {
        guard request.kind == .preVote, admitsEarly(request) else { return true }
        let hasSameLog = log.last == LogPosition(index: request.index, term: request.logTerm)
        if isAskingEarly, hasSameLog, id < request.from { return false }
        let wait = max(Self.yieldTicks, suspicion?.waitTicks ?? 0)
        suspicion = LeaderSuspicion(waitTicks: wait)
        return true
    }

    /// Ends the suspicion when this member gives up its leader, and records in `oldLeaderTicks`
    /// when that leader would have timed out. Until then, the old leader may still be renewing
    /// leases.
    mutating func endSuspicion() {
        guard suspicion != nil else { return }
        suspicion = nil
        oldLeaderTicks = max(oldLeaderTicks, settings.electionTicks - electionElapsed)
    }
}
