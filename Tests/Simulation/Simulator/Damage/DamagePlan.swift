//  The plan of a run in which synced data is damaged (`etcd-sim --damage`).

import RuntimeCore

struct DamagePlan: Sendable {
    /// Whether damage is the only fault, apart from lost messages.
    let isOnlyFault: Bool
    /// The pause between two passes of the scrub. With a long one, reads meet the damage first.
    let scrubMilliseconds: UInt64
    /// The size of a cluster that is too small to replace a member.
    private let smallCount: Int

    init(_ random: inout RandomSource, mutation: Mutation?) {
        isOnlyFault = random.oneIn(2)
        scrubMilliseconds = mutation == .scrubsNothing ? 0 : random.oneIn(2) ? 300 : 5_000
        smallCount = 1 + random.below(2)
    }

    /// Leaves errors of disks and changes of the membership to the damage and its repairs.
    func shape(_ plan: inout SimulationPlan) {
        plan.corruption = self
        if plan.memberCount == 1 { plan.memberCount = smallCount }
        plan.releases = ReleasePlan(kind: .uniform)
        plan.changesMembership = false
        plan.diskFills = false
        plan.interruptions.diskErrors = false
        // That check ends a start that cannot read its keys.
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

    var summary: String { " damage=\(isOnlyFault ? "only" : "also") scrub=\(scrubMilliseconds)ms" }
}
