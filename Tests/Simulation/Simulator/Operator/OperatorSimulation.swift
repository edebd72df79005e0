//  A run in which an operator makes mistakes, undoes them where possible, and then follows the
//  advice of the members.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

package final class OperatorSimulation {
    static let second: UInt64 = 1_000_000_000
    /// The time limit of a wait. It is long enough to replace several members in turn.
    private static let patience = 60 * second
    /// Each of six machines may need several steps.
    private static let stepsMax = 24

    let plan: OperatorPlan
    let cluster: SimulatedCluster
    let operatorChecks: OperatorChecks
    var random: RandomSource
    /// Images of databases, oldest first.
    var backups: [[UInt8]] = []
    /// For each machine, a copy of its data directory from an earlier time.
    var olderCopies: [Int: SimulatedDisk] = [:]
    /// The machines that have a copy of another machine's data directory.
    var copies: Set<Int> = []
    /// The machines that have received the keys of the real cluster while their volume was missing.
    var outdatedVolumes = 0
    /// Whether the operator has had to choose between two branches of one lineage.
    var hasForked = false
    /// For each machine, the volume that was missing at boot.
    var volumes: [Int: SimulatedDisk] = [:]
    /// For each machine, the settings from before a mistake.
    var rightSettings: [Int: AdmissionSettings] = [:]
    /// The writes that the cluster must have in the end.
    var required: OperatorChecks.Keys = []
    /// The machine that is to be a learner in the end.
    var learner: SimulatedMember?
    /// The situations of troubleshooting.md that the operator has followed.
    var followed: [Situation] = []
    private var writes = 0
    private var isWriting = true

    init(
        _ plan: OperatorPlan, seed: UInt64, mutation: Mutation? = nil, isVerbose: Bool = false
    )
        throws
    {
        self.plan = plan
        random = RandomSource(seed: seed)
        cluster = try SimulatedCluster(
            plan: plan.machines(&random, mutation: mutation), random: random.split(),
            isVerbose: isVerbose)
        operatorChecks = OperatorChecks(cluster: cluster)
        cluster.operatorChecks = operatorChecks
        cluster.trace.add(cluster.time.now, nil, plan.summary)
        for member in cluster.members {
            if plan.clusterState == .auto { member.settings.clusterState = .auto }
            if plan.hasEtcd, member.number > 0 { member.release = Release(.etcd, minor: 7) }
            member.hasCredentials = !plan.hasUsers || random.oneIn(2)
        }
        write()
    }

    /// Runs a seed to its end. Errors are part of the result.
    package static func run(seed: UInt64, mutation: Mutation? = nil, isVerbose: Bool = false)
        -> SimulationOutcome
    {
        var random = RandomSource(seed: seed)
        var (simulation, violation): (OperatorSimulation?, String?)
        var limit: String?
        do {
            let isOutage = mutation == nil && seed.isMultiple(of: 20)
            let hasLastChecks = mutation.map(\.isOfLastChecks) ?? (seed % 5 == 3)
            simulation = try OperatorSimulation(
                isOutage
                    ? .outage
                    : hasLastChecks
                        ? .lastChecks(&random) : OperatorPlan(&random, mutation: mutation),
                seed: random.next(), mutation: mutation, isVerbose: isVerbose)
            try hasLastChecks ? simulation?.runLastChecks() : simulation?.run()
        } catch let known as DocumentedLimit {
            limit = known.description
        } catch {
            violation = "\(error)"
        }
        let cluster = simulation?.cluster
        return SimulationOutcome(
            seed: seed, violation: violation, limit: limit, digest: cluster?.trace.digest ?? 0,
            answered: simulation?.operatorChecks.acknowledged.count ?? 0,
            steps: cluster?.steps ?? 0,
            occurrences: cluster?.occurrences ?? OccurrenceCounts(), tail: cluster?.trace.tail ?? []
        )
    }

    private func run() throws {
        if !plan.isEarly { try bootstrap() }
        if plan.hasFaults { strike() }
        for mistake in plan.mistakes {
            try pass(plan.isEarly ? random.below(1_500) : 100 + random.below(4_000))
            let all = cluster.members.shuffled(using: &random)
            if plan.isOutage {
                try make(mistake, on: all.map(\.number), inTurn: false)
                try pass(random.below(20_000))
                continue
            }
            let count = random.oneIn(2) ? 1 : 1 + random.below(all.count)
            try make(
                mistake, on: (plan.hasEtcd ? [cluster.members[0]] : all.prefix(count)).map(\.number)
            )
            try pass(random.below(random.oneIn(3) ? 20_000 : 3_000))
            if random.oneIn(2) { keepCopies() }
        }
        try cluster.heal()
        try undoMistakes()
        try recover()
        // A volume that is mounted again is outdated if its member has caught up without it.
        var excused: [Situation] = [.noLogin, .removed]
        if plan.clusterState != .auto { excused.append(.behind) }
        if 2 * outdatedVolumes >= plan.voters { excused += [.lostQuorum, .noMajority] }
        if plan.mistakes.allSatisfy(\.isHarmless), !plan.isEarly,
            let step = followed.first(where: { !excused.contains($0) })
        {
            let text = "the mistakes are undone, but \(step) needs an operator"
            if hasForked, !operatorChecks.forgotten.isEmpty {
                throw DocumentedLimit(description: text)
            }
            throw Violation(description: text)
        }
    }

    /// Waits until the cluster serves and has some writes, and adds the learner.
    func bootstrap() throws {
        guard try wait(times: 10, for: { cluster.members.allSatisfy(\.isServing) }) else {
            throw Violation(description: "the bootstrap does not complete: \(states)")
        }
        if plan.clusterState == .existing {
            for member in cluster.members { member.settings.clusterState = .existing }
        }
        if plan.hasLearner { try addLearner() }
        for _ in 0..<2 {
            try pass(300 + random.below(1_000))
            keepCopies()
        }
        try pass(500)
    }

    private func addLearner() throws {
        let machine = cluster.addMachine()
        learner = machine
        machine.settings.initialMembers = initialMembers(cluster.members)
        machine.settings.clusterState = .auto
        machine.settings.newcomer.promotes = false
        try cluster.start(machine)
        guard try wait(times: 10, for: { machine.isServing }) else {
            throw Violation(description: "no learner joins: \(states)")
        }
        // As if `member add --learner` had added it.
        if plan.clusterState != .auto, random.oneIn(2) {
            machine.settings.clusterState = .existing
            machine.settings.newcomer.promotes = true
        }
    }

    func initialMembers(_ machines: [SimulatedMember], token: String = SimulatedCluster.token)
        -> [Member]
    {
        ClusterFormation.initialMembers(machines.map { ($0.name, $0.peerURL) }, token: token)
    }

    // MARK: the end

    /// Follows the advice of the members until the cluster has recovered, and checks its keys.
    ///
    /// - Parameter atOnce: whether the operator acts without waiting for an automatic recovery.
    func recover(atOnce: Bool = false) throws {
        isWriting = false
        required = operatorChecks.keys(of: cluster.members, onlyCommitted: true).intersection(
            operatorChecks.acknowledged)
        if atOnce { try followAdvice() }
        while try !wait(for: { isWhole }) {
            guard followed.count < Self.stepsMax else {
                throw Violation(
                    description: "the steps \(followed.map(\.rawValue)) do not help: \(states)")
            }
            try followAdvice()
            cluster.occurrences[.followedStep] += 1
        }
        if followed.isEmpty { cluster.occurrences[.recoveryByItself] += 1 }
        for member in cluster.members {
            guard let process = member.process else { continue }
            let lost = required.subtracting(operatorChecks.keys(of: process))
            if let first = lost.min() {
                let text =
                    "m\(member.number) lacks \(first.text), which none of the steps "
                    + "\(followed.map(\.rawValue)) has said it would lose"
                // The database of another cluster makes a member skip entries of its own Raft log.
                if !operatorChecks.copiedDatabases.isEmpty, cluster.occurrences[.restoredBackup] > 0
                {
                    throw DocumentedLimit(description: text)
                }
                throw operatorChecks.loss(of: lost, text)
            }
        }
        isWriting = true
        required = operatorChecks.acknowledged
        guard try wait(for: { operatorChecks.acknowledged != required }) else {
            throw Violation(description: "the cluster takes no write: \(states)")
        }
    }

    /// Whether all machines serve in their roles, and have applied all entries of one leader.
    private var isWhole: Bool {
        guard let leader = leader(of: cluster.members), let known = leader.process?.replica else {
            return false
        }
        return cluster.members.allSatisfy { member in
            guard member.isServing, let own = member.process?.replica,
                let listed = known.members.member(member.id)
            else { return false }
            return (member === leader || cluster.isConnected(member, to: leader))
                && listed.isLearner == (member === learner) && own.status.leader == leader.id
                && own.status.applied == known.status.committed
                && member.start?.local.isRepairing == false
                && own.status.standing.ownVerdict.isEmpty
                && cluster.members.count { $0.id == member.id } == 1
        }
    }

    func leader(of machines: [SimulatedMember]) -> SimulatedMember? {
        machines.first { $0.isServing && $0.process?.replica.status.raftState == .leader }
    }

    var states: String {
        cluster.members.map { member in
            let state = member.start.map { "\($0.local.state)" } ?? "down"
            let role = member.process.map {
                ($0.replica.members.isLocalLearner ? " learner" : " \($0.replica.status.raftState)")
                    + " in term \($0.replica.status.term) at \($0.replica.status.applied)"
            }
            return "m\(member.number) \(member.id) \(state)\(role ?? "")"
                + (member.isServing ? " serves" : "") + (member.situation.map { " \($0)" } ?? "")
        }.joined(separator: "; ")
    }

    // MARK: time

    func pass(_ milliseconds: Int) throws {
        let end = cluster.time.now + UInt64(milliseconds) * 1_000_000
        while cluster.time.now < end, try cluster.step(until: end, onEvent: { _ in }) {}
        cluster.time.advance(to: max(end, cluster.time.now))
    }

    /// Runs the cluster until the condition is true. Returns false after a timeout.
    func wait(times: UInt64 = 1, for condition: () -> Bool) throws -> Bool {
        let end = cluster.time.now + times * Self.patience
        while !condition() {
            if cluster.time.now >= end { return false }
            try pass(70)
        }
        return true
    }

    /// Lets a client write a new key to any member that serves, several times a second.
    private func write(through calls: SimulatedCalls? = nil) {
        let calls = calls ?? SimulatedCalls(portNumber: 800, cluster: cluster)
        cluster.after(UInt64(20 + random.below(250)) * 1_000_000) { [unowned self] in
            write(through: calls)
            try operatorChecks.checkLineages()
            let serving = cluster.members.filter { $0.isServing && $0 !== learner }
            guard isWriting, let member = serving.randomElement(using: &random) else { return }
            writes += 1
            let request = PutRequest(key: Bytes("write-\(writes)"), value: Bytes("value"))
            calls.send(to: member, { $0.kv.put(request, context: CallContext(), address: $1) }) {
                [operatorChecks] result in
                if case .success(.v3(.success)) = result {
                    operatorChecks.acknowledged.insert(request.key)
                }
            }
        }
    }

    func strike() {
        cluster.after(UInt64(200 + random.below(3_000)) * 1_000_000) { [unowned self] in
            guard !cluster.isHealed else { return }
            strike()
            let victim = cluster.members[random.below(cluster.members.count)]
            switch random.below(4) {
            case 0 where victim.start != nil:
                try cluster.crash(
                    victim, restartAfter: UInt64(100 + random.below(3_000)) * 1_000_000)
            case 1:
                cluster.trace.add(cluster.time.now, victim.number, "is cut off")
                for other in cluster.members where other !== victim {
                    cluster.network.cutBoth(victim, other)
                }
            default: cluster.network.heal()
            }
        }
    }
}

extension SimulatedMember {
    /// The situation that this machine reports in its log.
    var situation: Situation? { start?.local.situation ?? refusal?.situation }
}
