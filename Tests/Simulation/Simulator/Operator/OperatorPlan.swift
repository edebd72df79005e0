//  The plan of a run in which an operator makes mistakes (`etcd-sim --operator`).

import EtcdAdmission
import RuntimeCore

/// A mistake that an operator makes on the machines of a cluster.
enum Mistake: CaseIterable, Sendable {
    case bootsWithoutVolume, empties, copiesDirectory, putsOlderCopyBack
    case restoresOneBackup, restoresDifferentBackups, copiesDatabaseIn
    case leavesForceSet, keepsOutdatedList, renames, changesAddress
    /// A file is corrupted. That is not a mistake, but it leads to many.
    case corruptsDatabase, corruptsWAL

    /// Whether the mistake destroys nothing, so that the cluster must recover once it is undone.
    var isHarmless: Bool { [.bootsWithoutVolume, .keepsOutdatedList, .renames].contains(self) }

    /// Whether the mistake can start a second cluster beside the first.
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
    /// Whether all members but the first run etcd. The mistakes then happen only on the first
    /// member, because etcd has no defence against mistakes on a quorum.
    var hasEtcd = false
    /// The `--initial-cluster-state` of the voters. The value `existing` is set only after the
    /// bootstrap.
    var clusterState = AdmissionSettings.ClusterState.new
    /// Whether the mistakes begin during the bootstrap.
    var isEarly = false
    /// Whether machines crash, pause and are cut off meanwhile.
    var hasFaults = false
    var mistakes: [Mistake] = []
    /// Whether each mistake happens on all machines at once, and is undone slowly.
    var isOutage = false
    /// Whether members keep so few entries that one which was down needs a snapshot.
    var needsSnapshots = false

    /// A plan in which all machines boot without their volumes, and serve as an empty cluster with
    /// the same IDs. Random plans rarely reach that state.
    static var outage: OperatorPlan {
        var plan = OperatorPlan()
        plan.mistakes = [.bootsWithoutVolume]
        plan.isOutage = true
        return plan
    }

    /// Returns a plan without mistakes, for `LastChecks`.
    static func lastChecks(_ random: inout RandomSource) -> OperatorPlan {
        var plan = OperatorPlan()
        plan.voters = [1, 2, 3, 3, 5][random.below(5)]
        plan.hasFaults = !random.oneIn(3)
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
        plan.catchUp = nil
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
