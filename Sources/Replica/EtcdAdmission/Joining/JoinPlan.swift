//  The steps by which a member without data becomes a learner of a running cluster.

import EtcdDataDirectory
import EtcdMembership
import Raft
import RuntimeCore

/// Decides the next step of a join from surveys of the cluster. It relies on what the cluster
/// shows, so a later startup can continue an interrupted join. Has no clock and no I/O.
///
/// No step changes the cluster before the newcomer and the running voters have connected to each
/// other, and before the member to replace is known to be lost.
struct JoinPlan: Sendable {
    enum Step: Sendable, Hashable {
        /// Make another survey; the text says why.
        case wait(String)
        /// Like `wait`, but because the cluster adds no member while a voter is down.
        case waitForVoters(String)
        /// Remove a member first: the lost member, or the learner of an earlier attempt.
        case remove(Member)
        /// Add this member as a learner.
        case add
        /// Add this member as a voter in place of the removed one, because `--max-learners` is
        /// reached.
        case addVoter
        /// Start as this member, which an operator or an earlier start has added as a voter.
        case start(Member)
    }

    /// How much longer than `ClusterView.silenceMilliseconds` a join waits for its connections. A
    /// voter that has just failed still counts as running for that time, and must not make the join
    /// fail.
    private static let linkGraceMilliseconds: UInt64 = 3_000
    /// How long to watch another learner. If it has not become a voter by then, it is assumed to be
    /// a permanent learner. If that learner is in fact replacing the same lost member, it will
    /// later find that this member has already done so.
    private static let learnerObservationMilliseconds: UInt64 = 10_000

    private let name: String
    private let peerURLs: [String]
    /// Name or ID of the lost member; empty for none.
    private let replaces: String
    private let maxLearners: Int
    /// Whether this member is to become a voter.
    private let promotes: Bool
    /// The replacement in progress. The caller must store it durably before a step changes the
    /// cluster.
    private(set) var replacement: Replacement?
    private var view: ClusterView
    private var unlinkedSince: Instant?
    /// The time at which each other learner was seen first.
    private var learnersSince: [MemberID: Instant] = [:]
    /// Successive surveys in which the leader could be reached, but gave no report.
    private var missingReports = 0
    private var removesFirst = false
    /// Whether the plan only checks that a replacement is possible. It then does not wait until the
    /// member to replace counts as lost.
    var isDryRun = false

    /// - Parameter replacement: the record of an earlier start.
    init(
        name: String, peerURLs: [String], replaces: String, replacement: Replacement?,
        maxLearners: Int, promotes: Bool = true, electionMilliseconds: UInt64
    ) {
        self.name = name
        self.peerURLs = peerURLs
        self.replaces = replaces
        self.replacement = replacement
        self.maxLearners = maxLearners
        self.promotes = promotes
        view = ClusterView(electionMilliseconds: electionMilliseconds)
    }

    /// Tells the plan that the cluster has refused to add a learner, because a member is down.
    ///
    /// - Returns: true if the plan changes: it now removes the lost member first.
    mutating func additionWasRejected() -> Bool {
        defer { removesFirst = true }
        return replacement != nil && !removesFirst
    }

    mutating func nextStep(_ survey: JoinSurvey) throws(BootstrapError) -> Step {
        view.add(survey)
        let members = survey.members
        let lost = try lostMember(among: members)
        let abandoned = members.first(where: isAbandonedLearner)
        let others = members.filter { $0 != lost && $0 != abandoned }
        let added = others.first(where: hasOwnAddress)
        try checkUnique(among: others)
        if let lost, view.state(of: lost.id) == .running {
            let step =
                hasOwnAddress(lost)
                ? "If it has moved away from this address, run: etcdctl member update "
                    + "\(lost.id) --peer-urls=ITS-URL"
                : "Stop it before you replace it, or omit --replace to add a member"
            throw BootstrapError(
                description: "--replace: member \(lost.title) is running. \(step)")
        }
        if let owner = added ?? abandoned, view.state(of: owner.id) == .running {
            throw BootstrapError(
                description: "member \(owner.title) is running with the peer URLs of this one. "
                    + "Set another --initial-advertise-peer-urls", situation: .copy)
        }
        if let added { return .start(added) }
        if let problem = view.linkProblem(replacing: lost?.id) {
            let since = unlinkedSince ?? survey.time
            unlinkedSince = since
            let timeout = view.silenceMilliseconds + Self.linkGraceMilliseconds
            if survey.time < since.advanced(byMilliseconds: timeout) { return .wait(problem) }
            throw BootstrapError(description: problem)
        }
        unlinkedSince = nil
        let learners = others.filter(\.isLearner)
        let isFull = learners.count >= maxLearners
        if isFull, let reason = try situation(learners, replacing: lost, survey) {
            return .wait(reason)
        }
        let down = others.voters.filter {
            view.state(of: $0.id) != .running && !survey.leaving.contains($0.id)
        }
        if survey.needsAllVoters, !down.isEmpty, lost != nil || abandoned != nil {
            return .waitForVoters(
                "this release of etcd adds no member while a voter is down. Start \(list(down)); "
                    + "see troubleshooting.md#a-member-cannot-join")
        }
        // The voters have just connected to this process at the address of that learner, which
        // proves that the learner no longer runs there.
        if let abandoned { return .remove(abandoned) }
        guard let lost else { return isFull ? .addVoter : .add }
        let isLinked = survey.links[survey.leader]?.outbound == true
        missingReports = isLinked && survey.reports[survey.leader] == nil ? missingReports + 1 : 0
        if missingReports == 3 { throw BootstrapError(description: view.doubt(about: lost)) }
        if isDryRun, survey.reports[survey.leader] != nil { return .remove(lost) }
        guard view.state(of: lost.id) == .lost else { return .wait(view.doubt(about: lost)) }
        replacement = Replacement(
            setting: replaces, lost: lost.id, voters: others.count { !$0.isLearner } + 1)
        // Normally this member joins as a learner, and removes the lost member when it has caught
        // up. If it cannot join as a learner beside the lost member, it must remove that one now.
        let mustRemove = removesFirst || isFull || !survey.hasLearners
        return mustRemove || lost.isLearner || hasOwnAddress(lost) ? .remove(lost) : .add
    }

    /// Handles a cluster that has no room for another learner under `--max-learners`. Returns the
    /// reason why this member must wait, or `nil` if it may join directly as a voter in place of a
    /// lost one.
    private mutating func situation(
        _ learners: [Member], replacing lost: Member?, _ survey: JoinSurvey
    )
        throws(BootstrapError) -> String?
    {
        if learners.count > maxLearners {
            throw BootstrapError(
                description:
                    "the cluster has the learners \(list(learners)), but --max-learners is "
                    + "\(maxLearners) on this member. Set it to the value that the other "
                    + "members have")
        }
        let isVacant =
            lost.map { !$0.isLearner }
            ?? Replacement.hasVacancy(among: survey.members, after: replacement)
        guard promotes, !replaces.isEmpty, isVacant else {
            return "--max-learners is \(maxLearners), and the learners are [\(list(learners))]: "
                + JoinFailure.otherLearner
        }
        for id in learners.map(\.id) where learnersSince[id] == nil {
            learnersSince[id] = survey.time
        }
        let recent = learners.first {
            survey.time
                < (learnersSince[$0.id] ?? survey.time)
                .advanced(byMilliseconds: Self.learnerObservationMilliseconds)
        }
        return recent.map { "--replace: checking that member \($0.title) remains a learner" }
    }

    /// Returns the member to replace, or `nil` if there is none or it has been removed.
    private func lostMember(among members: [Member]) throws(BootstrapError) -> Member? {
        if replaces.isEmpty { return nil }
        let found = members.filter {
            ($0.name == replaces || "\($0.id)" == replaces) && !isAbandonedLearner($0)
        }
        if found.count > 1 {
            throw BootstrapError(
                description: "--replace: several members have the name \(replaces). Set --replace "
                    + "to the ID of the lost one: \(list(found))")
        }
        // An unknown name is an error, unless the lost member has been removed already. A voter
        // with this member's peer URLs is no error here: either it has replaced the lost member, or
        // `checkUnique` reports it.
        if found.isEmpty, replaces != name,
            !members.contains(where: { !$0.isLearner && hasOwnAddress($0) }),
            !Replacement.hasVacancy(among: members, after: replacement)
        {
            throw BootstrapError(
                description: "--replace: the cluster has no member \(replaces), only "
                    + "\(list(members)). Correct the name, or omit --replace if it has been "
                    + "replaced already")
        }
        return found.first
    }

    private func checkUnique(among others: [Member]) throws(BootstrapError) {
        if let own = others.first(where: isFormerSelf) {
            throw BootstrapError(
                description: "member \(own.title) has already run with these peer URLs, but this "
                    + "data directory is empty. Mount its volume, or if it has lost its data, add "
                    + "--replace \(own.name)", situation: .emptied)
        }
        if let twin = others.first(where: { $0.name == name }) {
            throw BootstrapError(
                description: "the cluster already has a member \(twin.title). Set another --name; "
                    + "see troubleshooting.md#a-member-cannot-join")
        }
    }

    private func hasOwnAddress(_ member: Member) -> Bool {
        member.peerURLs.contains(where: peerURLs.contains)
    }

    /// Whether this is a voter that has run at the address of this member.
    private func isFormerSelf(_ member: Member) -> Bool {
        member.isStarted && !member.isLearner && hasOwnAddress(member)
    }

    /// Whether an earlier attempt of this process has added this learner. Its data is lost, and its
    /// ID must not be used again: the leader does not resend entries that the learner has
    /// acknowledged.
    private func isAbandonedLearner(_ member: Member) -> Bool {
        member.isLearner && hasOwnAddress(member)
    }

    private func list(_ members: [Member]) -> String {
        members.map(\.title).joined(separator: ", ")
    }
}
