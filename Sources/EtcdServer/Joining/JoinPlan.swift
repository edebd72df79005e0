//  The steps by which a member without data becomes a learner of a running cluster.

import EtcdMembership
import Raft
import RuntimeCore

/// Decides the next step from surveys of the cluster, so that any start continues an interrupted
/// one. Has no clock and no I/O.
///
/// No step changes the cluster before the newcomer and the running voters have connected to each
/// other, and before the member to replace is known to be lost.
struct JoinPlan: Sendable {
    enum Step: Sendable, Hashable {
        /// Make another survey; the text says why.
        case wait(String)
        /// Remove a member that stands in the way of this one.
        case remove(Member)
        /// Add this member as a learner.
        case add
        /// Start as this member, which an operator or an earlier start has added as a voter.
        case start(Member)
    }

    /// Longer than a voter that has just failed counts as running.
    private static let linkPatienceMilliseconds: UInt64 = 3_000

    private let name: String
    private let peerURLs: [String]
    /// Name or id of the lost member; empty for none.
    private let replaces: String
    private let maxLearners: Int
    /// Must be durable before a step changes the cluster.
    private(set) var replacement: Replacement?
    private var view: ClusterView
    private var unlinkedSince: Instant?
    /// Successive surveys in which the leader could be reached, but gave no report.
    private var missingReports = 0
    private var removesFirst = false

    /// - Parameter replacement: the record of an earlier start.
    init(
        name: String, peerURLs: [String], replaces: String, replacement: Replacement?,
        maxLearners: Int, electionMilliseconds: UInt64
    ) {
        self.name = name
        self.peerURLs = peerURLs
        self.replaces = replaces
        self.replacement = replacement
        self.maxLearners = maxLearners
        view = ClusterView(electionMilliseconds: electionMilliseconds)
    }

    /// Reports that the cluster adds no learner while a member is down.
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
        let remnant = members.first(where: isRemnant)
        let others = members.filter { $0 != lost && $0 != remnant }
        let added = others.first(where: hasOwnAddress)
        try checkUnique(among: others)
        if let lost, view.state(of: lost.id) == .running {
            throw BootstrapError(
                description: "--replace: member \(lost.title) is running. Stop it first, or omit "
                    + "--replace to add a further member")
        }
        if let owner = added ?? remnant, view.state(of: owner.id) == .running {
            throw BootstrapError(
                description: "member \(owner.title) is running with the peer URLs of this one; set "
                    + "another --initial-advertise-peer-urls")
        }
        if let added { return .start(added) }
        if let problem = view.linkProblem(replacing: lost?.id) {
            let since = unlinkedSince ?? survey.time
            unlinkedSince = since
            let patience = view.silenceMilliseconds + Self.linkPatienceMilliseconds
            if survey.time < since.advanced(byMilliseconds: patience) { return .wait(problem) }
            throw BootstrapError(description: problem)
        }
        unlinkedSince = nil
        if others.count(where: \.isLearner) >= maxLearners {
            return .wait(JoinFailure.otherLearner)
        }
        // The voters reach this process at the remnant's address, so the remnant is not there.
        if let remnant { return .remove(remnant) }
        guard let lost else { return .add }
        let isLinked = survey.links[survey.leader]?.outbound == true
        missingReports = isLinked && survey.reports[survey.leader] == nil ? missingReports + 1 : 0
        if missingReports == 3 { throw BootstrapError(description: view.doubt(about: lost)) }
        guard view.state(of: lost.id) == .lost else { return .wait(view.doubt(about: lost)) }
        replacement = Replacement(
            setting: replaces, lost: lost.id, voters: others.count { !$0.isLearner } + 1)
        // Only a learner removes the lost member later.
        let mustRemove = removesFirst || !survey.hasLearners
        return mustRemove || lost.isLearner || hasOwnAddress(lost) ? .remove(lost) : .add
    }

    /// Returns the member to replace, or `nil` if there is none or it has been removed.
    private func lostMember(among members: [Member]) throws(BootstrapError) -> Member? {
        if replaces.isEmpty { return nil }
        let found = members.filter {
            ($0.name == replaces || "\($0.id)" == replaces) && !isRemnant($0)
        }
        if found.count > 1 {
            throw BootstrapError(
                description: "--replace: several members have the name \(replaces); set the id of "
                    + "the lost one: \(list(found))")
        }
        // A voter at the own address has filled the vacancy, or `checkUnique` has better advice.
        if found.isEmpty, replaces != name,
            !members.contains(where: { !$0.isLearner && hasOwnAddress($0) }),
            !Replacement.hasVacancy(among: members, after: replacement)
        {
            throw BootstrapError(
                description: "--replace: the cluster has no member \(replaces), only "
                    + "\(list(members)). Correct the name, or if it has been replaced already, "
                    + "omit --replace to add a further member")
        }
        return found.first
    }

    private func checkUnique(among others: [Member]) throws(BootstrapError) {
        if let own = others.first(where: isFormerSelf) {
            throw BootstrapError(
                description: "member \(own.title) has the peer URLs of this one, whose data "
                    + "directory is empty. If it has lost its data, add --replace \(own.name); "
                    + "otherwise set another --initial-advertise-peer-urls")
        }
        if let twin = others.first(where: { $0.name == name }) {
            throw BootstrapError(
                description: "the cluster already has a member \(twin.title). If it is lost, add "
                    + "--replace \(name); otherwise set another --name")
        }
    }

    private func hasOwnAddress(_ member: Member) -> Bool {
        member.peerURLs.contains(where: peerURLs.contains)
    }

    /// Whether this is a voter that has run at the address of this member.
    private func isFormerSelf(_ member: Member) -> Bool {
        member.isStarted && !member.isLearner && hasOwnAddress(member)
    }

    /// Whether an earlier start has added this learner. Its data is lost, and its id must not be
    /// used again: the leader may already have sent it entries that it will not send twice.
    private func isRemnant(_ member: Member) -> Bool {
        member.isLearner && hasOwnAddress(member)
    }

    private func list(_ members: [Member]) -> String {
        members.map(\.title).joined(separator: ", ")
    }
}
