//  Elections before the election timeout, when a quorum has found that the leader refuses
//  connections (Consensus.md).

import RuntimeCore

/// A follower's belief that its leader's process has ended. A firewall can cause it, too, so the
/// follower keeps its leader, and only asks the others whether they have seen the same.
struct LeaderSuspicion: Sendable {
    /// The ticks until this member sends its next pre-vote requests.
    var waitTicks: Int
    /// The members that have granted its pre-vote, itself included; empty while it does not ask.
    var supporters: [MemberID] = []
}

extension Core {
    /// Marks the pre-vote and vote requests of an early election. Members of etcd do not know it,
    /// and ignore the requests while they have a leader.
    static var earlyContext: Bytes { Bytes("CampaignEarly") }

    /// After granting a pre-vote, a member leaves so many ticks to that candidate.
    private static let yieldTicks = 2

    // MARK: Campaigning

    /// Suspects the leader, if it is `member`. The voters begin to ask for pre-votes in the order
    /// of their ids, one tick apart, so that they do not split the vote.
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

    /// Repeats the pre-vote requests with every tick: a voter ignores them until it has been
    /// refused itself. On a leader, begins a transfer that has waited.
    ///
    /// A candidate repeats its vote requests, too. If the leader is alive, the voters may have
    /// ignored them, and the candidate's term deposes that leader, which can then vote.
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

    /// Handles the response to an early pre-vote request. A rejection needs no action, because the
    /// member has given up nothing.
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

    /// Whether a candidate may be heard although the leader has not timed out. It must know that
    /// it is early, and this member must have been refused by the leader itself.
    func admitsEarly(_ request: Message) -> Bool {
        request.context == Self.earlyContext && suspicion != nil
    }

    /// Whether a request must be ignored because its candidate would be elected early without
    /// knowing it. A transfer is safe: a leader that was elected early defers it.
    func isPremature(_ request: Message) -> Bool {
        oldLeaderTicks > 0 && (request.kind == .vote || request.kind == .preVote)
            && request.context != Self.earlyContext && request.context != Self.transferContext
    }

    /// Decides between this member and another early pre-candidate whose log is up to date, so that
    /// requests that cross do not make both of them candidates.
    ///
    /// - Returns: false if this member goes first; otherwise it stops asking for a while.
    mutating func yields(to request: Message) -> Bool {
        guard request.kind == .preVote, admitsEarly(request) else { return true }
        let hasSameLog = log.last == LogPosition(index: request.index, term: request.logTerm)
        if isAskingEarly, hasSameLog, id < request.from { return false }
        let wait = max(Self.yieldTicks, suspicion?.waitTicks ?? 0)
        suspicion = LeaderSuspicion(waitTicks: wait)
        return true
    }

    /// Ends the suspicion when this member gives up its leader. Until that leader would have timed
    /// out, it may still be renewing leases.
    mutating func endSuspicion() {
        guard suspicion != nil else { return }
        suspicion = nil
        oldLeaderTicks = max(oldLeaderTicks, settings.electionTicks - electionElapsed)
    }
}
