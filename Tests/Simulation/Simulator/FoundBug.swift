//  The plans that have found bugs in production code.

/// A bug that the simulator has found, with the part of the plan that it needs.
///
/// A seed alone cannot guard against the return of a bug: it leads to another run after nearly
/// every change of the program. So the options that matter are fixed here, and `etcd-sim
/// --found-bugs` runs them with many seeds.
package enum FoundBug: String, Sendable, CaseIterable {
    /// A leader that had not applied a grant answered a keep-alive with "lease not found".
    case keepAliveBeforeGrant
    /// In a cluster that was downgraded to 3.5, a snapshot with v2 keys stopped an etcd 3.6 member.
    /// With an etcd 3.7 member, the keys were lost.
    case v2KeysInLoweredCluster
    /// A replacement took the ID of the lost member from the list of a cluster without a leader.
    /// The plan replaces a member during the bootstrap, but CI's seeds no longer reach that state.
    /// `JoinProcedureTests` guards against the bug itself.
    case replacementWithLostID
    /// After a failed fsync, the next startup relied on data that existed only in the page cache.
    case failedSync
    /// A leader that was deposed while it waited for a membership change to be applied reported
    /// that it led in the new term.
    case deposedDuringMembershipChange

    func shape(_ plan: inout SimulationPlan) {
        plan.memberCount = 3
        plan.kv.clients = max(plan.kv.clients, 3)
        plan.releases = ReleasePlan(kind: .undecided)
        let laggingLeader = InterruptionPlan(
            pausesRoles: true, prefersLeaders: true, pausesOnlyApply: true,
            intervalMilliseconds: 1_000)
        switch self {
        case .keepAliveBeforeGrant:
            plan.kv.clients = 8
            plan.kv.leases = true
            plan.kv.prefersLeases = true
            plan.kv.usesAuth = false
            plan.kv.pauseMilliseconds = 40
            plan.interruptions = laggingLeader
        case .replacementWithLostID:
            plan.joining = JoiningPlan(purpose: .replacement, takesAddress: true, isEarly: true)
        case .v2KeysInLoweredCluster:
            plan.releases = ReleasePlan(
                kind: .mixed, firstMinor: 6, lowersBesideEtcd36: true, pauseMilliseconds: 2_000)
            plan.snapshotCount = 10
            plan.catchUpEntries = 0
            // Members that were paused need snapshots.
            plan.interruptions = InterruptionPlan(pausesProcesses: true, intervalMilliseconds: 300)
            plan.partitions = true
            plan.clientCount = 5
            plan.kv.disableClients()
        case .failedSync:
            plan.crashes = true
            plan.kv.commitMilliseconds = 10
            plan.interruptions = InterruptionPlan(
                crashesAtDisk: true, diskErrors: true, intervalMilliseconds: 100)
        case .deposedDuringMembershipChange:
            // Such runs add and remove members most often.
            plan.releases = ReleasePlan(kind: .mixed, pauseMilliseconds: 500)
            plan.interruptions = laggingLeader
        }
    }
}
