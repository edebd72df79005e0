//  An operator starts another machine with `--join`, while faults occur.

import EtcdAdmission
import EtcdMembership
import EtcdReplica
import Raft
import RuntimeCore

final class SimulatedNewcomer {
    private static let second: UInt64 = 1_000_000_000

    private unowned let cluster: SimulatedCluster
    private let plan: JoiningPlan
    private var random: RandomSource
    private var machine: SimulatedMember?
    /// The machine that `--replace` names.
    private var named: SimulatedMember?

    init(plan: JoiningPlan, cluster: SimulatedCluster, random: inout RandomSource) {
        self.plan = plan
        self.cluster = cluster
        self.random = random.split()
        let milliseconds = plan.isEarly ? random.below(300) : 2_000 + 1_000 * random.below(3)
        cluster.after(UInt64(milliseconds) * 1_000_000) { [self] in try begin() }
    }

    /// Whether the newcomer is a voter, and the cluster lists neither the lost member nor a member
    /// from an earlier join attempt.
    var isComplete: Bool {
        guard let members = machine?.process?.replica.members else { return false }
        return members.local != nil
            && members.list.allSatisfy {
                !$0.isLearner && cluster.member($0.id)?.isRetired == false
            }
    }

    private func begin() throws {
        let others = cluster.members
        let machine = cluster.addMachine()
        self.machine = machine
        machine.settings.newcomer.endpoints = others.map(\.clientURL)
        if plan.purpose != .addition { name(one: others, for: machine) }
        try cluster.start(machine)
        supervise(machine)
    }

    private func name(one others: [SimulatedMember], for machine: SimulatedMember) {
        // The planted bugs concern what a leader reports about a follower.
        let isProvoked = cluster.plan.mutation != nil
        let choices = others.filter {
            !isProvoked || $0.process?.replica.status.raftState != .leader
        }
        let named = choices[random.below(choices.count)]
        self.named = named
        let hasName = named.process?.isPublished == true
        machine.settings.newcomer.replaces = hasName && random.oneIn(2) ? named.name : "\(named.id)"
        if plan.takesAddress { machine.settings.newcomer.peerURLs = [named.peerURL] }
        if plan.purpose == .replacement {
            cluster.trace.add(cluster.time.now, named.number, "loses its disk")
            cluster.occurrences[.lostDisk] += 1
            named.isRetired = true
            named.kill()
        } else if isProvoked || !random.oneIn(4) {
            machine.hidden = [named.number]
        }
    }

    private func supervise(_ machine: SimulatedMember) {
        cluster.after(Self.second / 10) { [self] in
            if cluster.isHealed { return try endFaults(of: machine) }
            if machine.isRunning { repairLinks(of: machine) } else { try strike(machine) }
            supervise(machine)
        }
    }

    private func strike(_ machine: SimulatedMember) throws {
        guard random.oneIn(20), let start = machine.start else { return }
        let other = random.below(machine.number)
        switch random.below(6) {
        case 0 where cluster.plan.crashes: try cluster.crash(machine, restartAfter: Self.second)
        case 1 where cluster.plan.interruptions.pausesProcesses:
            cluster.trace.add(cluster.time.now, machine.number, "pauses")
            cluster.occurrences[.processPause] += 1
            start.pausedUntil =
                max(start.pausedUntil, cluster.time.now) + UInt64(random.below(4_000_000_000))
        case 2 where cluster.plan.partitions:
            if random.oneIn(2) {
                machine.hidden.insert(other)
            } else {
                machine.blocked.insert(other)
            }
        case 3, 4: repairLinks(of: machine)
        default: break
        }
    }

    /// Restores the links of a machine. The member that `--replace` names stays unreachable until
    /// the faults end.
    private func repairLinks(of machine: SimulatedMember) {
        machine.blocked = []
        machine.hidden = machine.hidden.filter { $0 == named?.number }
    }

    private func endFaults(of machine: SimulatedMember) throws {
        machine.hidden = []
        machine.blocked = []
        guard plan.purpose == .mistake else { return }
        try cluster.crash(machine, restartAfter: 0)
        machine.settings.newcomer.replaces = ""
    }
}
