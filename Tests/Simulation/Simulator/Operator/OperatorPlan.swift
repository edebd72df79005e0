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
        plan.mistakes = [.bootsWithoutVolume]
        plan.isOutage = true
        return plan
    }

    init() {}

    init(_ random: inout RandomSource, mutation: Mutation?) {
        voters = [1, 2, 3, 3, 3, 3, 3, 5][random.below(8)]
        hasLearner = random.oneIn(4)
        hasUsers = random.oneIn(4)
        clusterState = [.new, .existing, .auto][random.below(3)]
        hasEtcd = voters > 2 && clusterState != .auto && random.oneIn(4)
        isEarly = !hasEtcd && random.oneIn(6)
        hasFaults = random.oneIn(2)
        var kinds = Mistake.allCases.filter { !hasEtcd || $0 != .leavesForceSet }
        if random.oneIn(5) { kinds = kinds.filter(\.isHarmless) }
        if isEarly { kinds = [.bootsWithoutVolume, .empties] }
        if mutation != nil {
            voters = 3
            clusterState = .auto
            hasEtcd = false
            isEarly = true
            kinds = [.empties]
        }
        mistakes = (0...random.below(4)).map { _ in kinds[random.below(kinds.count)] }
    }

    /// Returns the plan of the machines.
    func machines(_ random: inout RandomSource, mutation: Mutation?) -> SimulationPlan {
        var plan = SimulationPlan.draw(&random, mutation: nil, bug: nil)
        plan.hasOneLineage = false
        plan.hasUsers = hasUsers
        plan.mutation = mutation
        plan.memberCount = voters
        plan.releases = ReleasePlan(kind: .uniform)
        plan.mailboxCapacity = nil
        plan.leadership = nil
        plan.hashChecks = HashCheckPlan()
        plan.latencyMicrosecondsMax = min(plan.latencyMicrosecondsMax, 20_000)
        plan.diskMicrosecondsMax = min(plan.diskMicrosecondsMax, 20_000)
        plan.interruptions.diskErrors = false
        if needsSnapshots {
            plan.snapshotCount = 10
            plan.catchUpEntries = 0
        }
        if !hasFaults {
            plan.lossOneIn = 0
            plan.interruptions = InterruptionPlan()
        }
        return plan
    }

    var summary: String {
        "voters=\(voters) learner=\(hasLearner) users=\(hasUsers) etcd=\(hasEtcd) "
            + "state=\(clusterState) early=\(isEarly) faults=\(hasFaults) "
            + "mistakes=\(mistakes.map { "\($0)" }.joined(separator: ","))"
    }
}
