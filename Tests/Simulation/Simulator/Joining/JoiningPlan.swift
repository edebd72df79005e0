//  The part of a plan in which a newcomer starts with `--join`.

import RuntimeCore

struct JoiningPlan: Sendable {
    enum Purpose {
        case addition
        /// `--replace` names a member whose disk is lost.
        case replacement
        /// `--replace` names a member that runs. The operator corrects that when the faults end.
        case mistake
    }

    var purpose: Purpose
    /// The newcomer has the peer URL of the lost member.
    var takesAddress = false
    /// The newcomer starts before the members have published their names.
    var isEarly = false

    /// Returns `nil` for a run without a newcomer.
    static func draw(_ random: inout RandomSource, for plan: SimulationPlan) -> JoiningPlan? {
        switch plan.mutation {
        case .reportsNoTraffic?: return JoiningPlan(purpose: .mistake)
        case .countsSurveyAsDowntime?: return JoiningPlan(purpose: .replacement, takesAddress: true)
        case .joinsAsVoter?: return JoiningPlan(purpose: .replacement)
        case .promotesNothing?: return JoiningPlan(purpose: .addition)
        case nil where plan.releases.kind != .mixed && random.oneIn(5):
            let purpose = [Purpose.addition, .replacement, .replacement, .mistake][random.below(4)]
            return JoiningPlan(
                purpose: purpose, takesAddress: purpose == .replacement && random.oneIn(3))
        default: return nil
        }
    }

    /// Lets only the newcomer change the membership, and makes the run long enough for its checks.
    func shape(_ plan: inout SimulationPlan) {
        if purpose != .addition { plan.memberCount = max(plan.memberCount, 3) }
        if plan.mutation != nil {
            plan.crashes = false
            plan.partitions = false
            plan.transfersLeadership = false
            plan.kv.disableClients()
        }
        plan.changesMembership = false
        plan.safetyMilliseconds += 12_000
        plan.kv.pauseMilliseconds = max(plan.kv.pauseMilliseconds, 200)
    }

    var summary: String { " join=\(purpose) sameAddress=\(takesAddress)" }
}
