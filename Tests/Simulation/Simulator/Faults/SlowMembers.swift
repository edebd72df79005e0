//  Members with slow disks or priorities, and the check that the leadership settles on the best.

import EtcdMembership
import EtcdReplica
import EtcdRequests
import Raft
import RuntimeCore

/// What makes some members better leaders than others. It lasts for the whole run.
struct LeadershipPlan: Sendable {
    static let slowSyncNanoseconds: UInt64 = 200_000_000

    /// The members with a lower number have a slow disk.
    var slowMembers: Int
    /// The leader priorities, by member number. Further members have the default priority.
    var priorities: [Int8]

    /// Returns `nil` for a run with equal members.
    static func draw(_ random: inout RandomSource, for plan: SimulationPlan) -> LeadershipPlan? {
        guard plan.mutation == nil, plan.memberCount > 1, plan.releases.kind != .mixed,
            plan.joining == nil, plan.backups == nil, random.oneIn(5)
        else { return nil }
        let slowMembers = [0, 1, 1, 2, plan.memberCount][random.below(5)]
        let count = slowMembers == 0 || random.oneIn(2) ? plan.memberCount : 0
        let priorities = (0..<count).map { _ in Int8(random.below(3) - 1) }
        return LeadershipPlan(slowMembers: slowMembers, priorities: priorities)
    }

    /// Makes the other disks and the network quick, so that the best leader is beyond doubt.
    func shape(_ plan: inout SimulationPlan) {
        plan.latencyMicrosecondsMax = min(plan.latencyMicrosecondsMax, 2_000)
        plan.diskMicrosecondsMax = min(plan.diskMicrosecondsMax, 2_000)
        plan.lossOneIn = 0
        plan.mailboxCapacity = nil
        if slowMembers > 1 { plan.changesMembership = false }
    }

    func priority(of number: Int) -> Int8 { number < priorities.count ? priorities[number] : 0 }

    /// Returns a number that is higher for a better leader.
    func rank(of number: Int) -> Int { Int(priority(of: number)) + (number < slowMembers ? 0 : 10) }

    var summary: String { " slowDisks=\(slowMembers) priorities=\(priorities)" }
}

extension SimulatedCluster {
    /// Returns the extra time that a slow disk adds to these outputs of the WAL role.
    func slowness(of member: SimulatedMember, _ outputs: [WALOutput]) -> UInt64 {
        let hasSynced = outputs.contains { output in
            if case .persisted(let number) = output { number > 0 } else { false }
        }
        guard hasSynced, member.number < (plan.leadership?.slowMembers ?? 0) else { return 0 }
        occurrences[.slowSync] += 1
        return LeadershipPlan.slowSyncNanoseconds
    }
}

extension Simulation {
    /// Moves the leadership to the worst voter. Under a light load it must then come to one of the
    /// best, and stay there.
    mutating func checkLeadershipSettles() throws {
        guard let leadership = plan.leadership, let first = currentLeader else { return }
        let list = first.process!.replica.members.list
        let voters = participants.filter { member in
            list.contains { $0.id == member.id && !$0.isLearner }
        }
        let ranked = voters.sorted {
            leadership.rank(of: $0.number) < leadership.rank(of: $1.number)
        }
        guard let worst = ranked.first, let best = ranked.last else { return }
        let bestRank = leadership.rank(of: best.number)
        cluster.trace.add(cluster.time.now, nil, "transfer to m\(worst.number)")
        first.process!.handler.proposer.transferLeadership(to: worst.id)
        try writeLightly(seconds: 3)
        var seconds = 0
        while currentLeader.map({ leadership.rank(of: $0.number) }) != bestRank {
            // The stable period has doubled with each transfer of the run.
            guard seconds < 200 else {
                throw Violation(description: "no member as good as m\(best.number) comes to lead")
            }
            try writeLightly(seconds: 1)
            seconds += 1
        }
        if seconds > 0 { cluster.occurrences[.betterLeader] += 1 }
        let term = currentLeader?.process?.replica.status.term
        try writeLightly(seconds: 15)
        guard currentLeader?.process?.replica.status.term == term else {
            throw Violation(description: "the leadership does not stay with the best member")
        }
    }

    var currentLeader: SimulatedMember? {
        participants.first { $0.process!.replica.status.raftState == .leader }
    }

    /// Lets the leader append one empty entry a second.
    private mutating func writeLightly(seconds: Int) throws {
        let never = Instant(nanoseconds: .max)
        for _ in 0..<seconds {
            let proposal = Proposal(id: 0, payload: .normal(.empty), expires: never)
            _ = currentLeader?.process?.mailboxes.consensus.post(.propose(proposal))
            let end = cluster.time.now + 1_000_000_000
            try wait(until: end + Simulation.livenessNanoseconds, "time stands still: ") {
                $0.cluster.time.now >= end
            }
        }
    }
}
