//  The plan of a run in which fsynced data is corrupted (`etcd-sim --corruption`).

import RuntimeCore

struct CorruptionPlan: Sendable {
    /// Whether corruption is the only fault, apart from lost messages.
    let isOnlyFault: Bool
    /// The pause between two passes of the scrub. If it is long, reads hit the corruption first.
    let scrubMilliseconds: UInt64
    /// The size of a cluster that is too small to replace a member.
    private let smallCount: Int

    init(_ random: inout RandomSource, mutation: Mutation?) {
        isOnlyFault = random.oneIn(2)
        scrubMilliseconds = mutation == .scrubsNothing ? 0 : random.oneIn(2) ? 300 : 5_000
        smallCount = 1 + random.below(2)
    }

    /// Disables disk errors and membership changes, except those that corruption and repairs cause.
    func shape(_ plan: inout SimulationPlan) {
        plan.corruption = self
        if plan.memberCount == 1 { plan.memberCount = smallCount }
        plan.releases = ReleasePlan(kind: .uniform)
        plan.changesMembership = false
        plan.diskFills = false
        plan.interruptions.diskErrors = false
        // The initial corruption check would stop a member that cannot read its keys.
        plan.hashChecks.checksAtStart = false
        plan.safetyMilliseconds += 15_000
        plan.kv.pauseMilliseconds = max(plan.kv.pauseMilliseconds, 200)
        plan.kv.writesLargeValues = false
        guard isOnlyFault else { return }
        plan.crashes = false
        plan.partitions = false
        plan.transfersLeadership = false
        plan.interruptions = InterruptionPlan()
    }

    var summary: String {
        " corruption=\(isOnlyFault ? "only" : "also") scrub=\(scrubMilliseconds)ms"
    }
}
