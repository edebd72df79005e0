//  A run in which the data of one member changes, and a corruption check must name that member.

import EtcdBackend
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

package struct Divergence {
    package enum Check: Sendable, CaseIterable {
        case periodic, compactions, comparison
    }

    /// The ID of the changed member.
    package let planted: UInt64
    /// The members that the alarms name, or that are outvoted, after several checks.
    package let named: [UInt64]

    /// Runs three or five members without other faults. Even seeds change the leader.
    package static func run(seed: UInt64, check: Check) throws -> Divergence {
        var random = RandomSource(seed: seed)
        var plan = SimulationPlan.draw(&random, mutation: nil, bug: nil)
        plan.memberCount = random.oneIn(2) ? 3 : 5
        plan.lossOneIn = 0
        plan.mailboxCapacity = nil
        plan.interruptions = InterruptionPlan()
        // A member that differs before the cluster has a version waits instead.
        plan.releases = ReleasePlan(kind: check == .comparison ? .uniform : .undecided)
        plan.hashChecks = HashCheckPlan(
            checksPeriodically: check == .periodic, checksCompactions: check == .compactions,
            compares: check == .comparison, isPlanted: true)
        let cluster = try SimulatedCluster(plan: plan, random: random.split(), isVerbose: false)
        let address = ReplyAddress(port: SimulatedReplyPort(number: 1), token: 0)
        func wait(seconds: UInt64) throws {
            let end = cluster.time.now + seconds * 1_000_000_000
            while cluster.time.now < end, try cluster.step(until: end, onEvent: { _ in }) {}
        }

        try wait(seconds: 5)
        let processes = cluster.members.compactMap(\.process)
        guard let leader = processes.first(where: { $0.replica.status.raftState == .leader })
        else { throw Violation(description: "no member leads") }
        for key in ["a", "b"] {
            let request = PutRequest(key: Bytes(key), value: Bytes("value"))
            _ = try leader.handler.kv.put(request, context: CallContext(), address: address).get()
        }
        try wait(seconds: 2)
        let victim = seed.isMultiple(of: 2) ? leader : processes.first { $0 !== leader }!
        SimulatedMember.changeFirstRecord(in: victim.v3State.backend)
        try victim.v3State.backend.commit()
        if check == .compactions {
            let request = CompactionRequest(revision: leader.replica.v3.reader.currentRevision)
            _ = try leader.handler.kv.compact(request, context: CallContext(), address: address)
                .get()
        }
        try wait(seconds: 5)
        let refusing = processes.filter { !$0.replica.status.may(.serveKeys) }
        if refusing.contains(where: { $0.replica.status.raftState == .leader }) {
            throw Violation(description: "an outvoted member leads")
        }
        return Divergence(
            planted: victim.replica.members.localID.rawValue,
            named: leader.replica.v3.alarms.list(.corrupt).map(\.memberID)
                + refusing.map(\.replica.members.localID.rawValue))
    }
}
