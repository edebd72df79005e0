//  The plan of a run in which an operator makes mistakes (`etcd-sim --operator`).

import EtcdAdmission
import RuntimeCore

/// What people do to the machines of a cluster.
enum Mistake: CaseIterable, Sendable {
    case bootsWithoutVolume, empties, copiesDirectory, putsOlderCopyBack
    case restoresOneBackup, restoresDifferentBackups, copiesDatabaseIn
    case leavesForceSet, keepsOutdatedList, renames, changesAddress
    /// No mistake, but the reason for many: a file breaks.
    case breaksDatabase, breaksLog

    /// Whether it destroys nothing, so that the cluster must recover when it is taken back.
    var isHarmless: Bool { [.bootsWithoutVolume, .keepsOutdatedList, .renames].contains(self) }

    /// Whether it can start a second cluster beside the first.
    var canMakeCluster: Bool {
        [
            .bootsWithoutVolume, .empties, .restoresOneBackup, .restoresDifferentBackups,
            .leavesForceSet, .putsOlderCopyBack,
        ].contains(self)
    }
}

struct OperatorPlan: Sendable {
    var voters = 3
    var hasLearner = false
    var hasUsers = false
    /// All members but the first run etcd. The mistakes then happen on the first, because etcd has
    /// no defence against those that concern a majority.
    var hasEtcd = false
    /// The setting of the voters, from their first start on; `existing` only after it.
    var clusterState = AdmissionSettings.ClusterState.new
    /// Whether the mistakes begin while the cluster forms.
    var isEarly = false
    /// Whether machines crash, pause and are cut off meanwhile.
    var hasFaults = false
    var mistakes: [Mistake] = []
    /// Whether each mistake happens on all machines at once, and is taken back slowly.
    var isOutage = false
    /// Whether members keep so few entries that one which was down needs a snapshot.
    var needsSnapshots = false

    /// All machines boot without their volumes, and serve as an empty cluster with the same ids.
    /// Few drawn plans get that far.
    static var outage: OperatorPlan {
        var plan = OperatorPlan()
        (plan.mistakes, plan.isOutage) = ([.bootsWithoutVolume], true)
        return plan
    }

    init() {}

    init(_ random: inout RandomSource, mutation: Mutation?) {
        voters = [1, 2, 3, 3, 3, 3, 3, 5][random.below(8)]
        (hasLearner, hasUsers) = (random.oneIn(4), random.oneIn(4))
        clusterState = [.new, .existing, .auto][random.below(3)]
        hasEtcd = voters > 2 && clusterState != .auto && random.oneIn(4)
        (isEarly, hasFaults) = (!hasEtcd && random.oneIn(6), random.oneIn(2))
        var kinds = Mistake.allCases.filter { !hasEtcd || $0 != .leavesForceSet }
        if random.oneIn(5) { kinds = kinds.filter(\.isHarmless) }
        if isEarly { kinds = [.bootsWithoutVolume, .empties] }
        if mutation != nil {
            (voters, clusterState, hasEtcd, isEarly, kinds) = (3, .auto, false, true, [.empties])
        }
        mistakes = (0...random.below(4)).map { _ in kinds[random.below(kinds.count)] }
    }

    /// Returns the plan of the machines.
    func machines(_ random: inout RandomSource, mutation: Mutation?) -> SimulationPlan {
        var plan = SimulationPlan.draw(&random, mutation: nil, bug: nil)
        (plan.hasOneHistory, plan.hasUsers, plan.mutation) = (false, hasUsers, mutation)
        (plan.memberCount, plan.releases) = (voters, ReleasePlan(kind: .uniform))
        (plan.mailboxCapacity, plan.leadership, plan.corruption) = (nil, nil, CorruptionPlan())
        plan.latencyMicrosecondsMax = min(plan.latencyMicrosecondsMax, 20_000)
        plan.diskMicrosecondsMax = min(plan.diskMicrosecondsMax, 20_000)
        plan.interruptions.diskErrors = false
        if needsSnapshots { (plan.snapshotCount, plan.catchUpEntries) = (10, 0) }
        if !hasFaults { (plan.lossOneIn, plan.interruptions) = (0, InterruptionPlan()) }
        return plan
    }

    var summary: String {
        "voters=\(voters) learner=\(hasLearner) users=\(hasUsers) etcd=\(hasEtcd) "
            + "state=\(clusterState) early=\(isEarly) faults=\(hasFaults) "
            + "mistakes=\(mistakes.map { "\($0)" }.joined(separator: ","))"
    }
}
