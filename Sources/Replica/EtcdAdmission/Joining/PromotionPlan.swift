//  The steps by which a learner that has caught up becomes a voter.

import EtcdDataDirectory
import EtcdMembership
import Raft

/// Decides the next step of a learner's promotion from surveys of the cluster. Has no clock and no
/// I/O.
///
/// The lost member is removed first, because it counts for the quorum: with it, three running
/// members of four would all be needed for a write.
struct PromotionPlan: Sendable {
    enum Step: Sendable, Hashable {
        /// Make another survey; the text says why.
        case wait(String)
        case remove(Member)
        case promote
    }

    private let local: MemberID
    private let replacement: Replacement?
    private var view: ClusterView

    init(local: MemberID, replacement: Replacement?, electionMilliseconds: UInt64) {
        self.local = local
        self.replacement = replacement
        view = ClusterView(electionMilliseconds: electionMilliseconds)
    }

    mutating func nextStep(_ survey: JoinSurvey) -> Step {
        view.add(survey)
        // Catching up works with connections in one direction, but a voter needs both directions.
        if let problem = view.linkProblem(replacing: replacement?.lost) { return .wait(problem) }
        guard let replacement else { return .promote }
        guard let lost = survey.members.first(where: { $0.id == replacement.lost }) else {
            if Replacement.hasVacancy(among: survey.members, after: replacement) { return .promote }
            return .wait(
                "--replace: another member has replaced \(replacement.setting). To keep this "
                    + "member in addition, restart it without --replace")
        }
        switch view.state(of: lost.id) {
        case .lost: return .remove(lost)
        case .unknown: return .wait(view.doubt(about: lost))
        case .running:
            return .wait(
                "--replace: member \(lost.title) is running again. Stop that member to continue "
                    + "the replacement")
        }
    }
}
