//  What the checks must know about the corruption on one machine.

import EtcdAdmission
import EtcdDataDirectory
import EtcdReplica
import EtcdRequests
import Raft
import RuntimeCore

struct CorruptionState {
    /// Whether the simulator has corrupted a file. If not, any report of corruption is a false
    /// alarm.
    var wasCorrupted = false
    /// Whether the cluster is too small to repair what has happened.
    var mayNeedOperator = false
    /// Whether, at the last startup, the WAL lacked something that the member had acknowledged.
    var hasForgotten = false
    /// Whether a running process has begun to repair its WAL.
    var isHealing = false
}

/// Ends a run in which a cluster of one or two members needs an operator, as it would with etcd.
struct OperatorNeeded: Error {}

extension SimulatedCluster {
    /// Returns whether an admitted member may run, although it may have lost acknowledged entries
    /// or votes. It cannot detect that loss while the peers that know of it are unreachable.
    func mayForget(_ member: SimulatedMember) throws -> Bool {
        guard exchange(&member.corruption.hasForgotten, with: false) else { return true }
        if member.corruption.mayNeedOperator { throw OperatorNeeded() }
        guard
            member.start?.local.voting.abstention == .lostEntries
                || plan.corruption?.isOnlyFault == true && plan.lossOneIn == 0
                || othersAgree(without: member)
        else { return false }
        trace.add(time.now, member.number, "has forgotten promises")
        member.forgetPromises()
        return true
    }

    /// Whether a quorum without `member` has committed all entries, in the term of `member` or a
    /// later one.
    private func othersAgree(without member: SimulatedMember) -> Bool {
        let others = running.filter { network.connects(member, $0) }.compactMap(
            \.process?.replica.status)
        guard let leader = others.first(where: { $0.raftState == .leader }) else { return false }
        return leader.term >= member.promise.term
            && others.count { $0.term == leader.term && $0.committed >= checkers.highestCommitted }
                > plan.memberCount / 2
    }

    /// Follows the manual's advice for the situation `behind`: transfers the leadership until the
    /// member no longer reports that situation.
    func moveLeader(for member: SimulatedMember) {
        host(member).after(2_000_000_000) { [unowned self] in
            guard member.situation == .behind, let id = member.process?.replica.status.leader
            else { return }
            let successor = running.filter { $0.isServing && $0.id != id }.randomElement(
                using: &random)
            if let successor {
                trace.add(time.now, successor.number, "the operator moves the leader here")
                self.member(id)?.process?.handler.proposer.transferLeadership(to: successor.id)
            }
            moveLeader(for: member)
        }
    }

    /// Sometimes lets a member crash while it repairs its WAL.
    func interruptHealing(of member: SimulatedMember, _ outputs: [ApplyOutput]) {
        for case .log(.leaveSegment) in outputs {
            member.corruption.isHealing = true
            guard !isHealed, random.oneIn(3) else { continue }
            member.diskFaults.plan(.crash, at: .any, after: random.below(40))
            member.corruption.mayNeedOperator = plan.memberCount < 3
            occurrences[.crashInHealing] += 1
        }
    }
}
