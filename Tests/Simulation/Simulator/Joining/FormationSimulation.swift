//  Machines with `--initial-cluster-state auto` that start, pause, crash and lose their disks.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import Raft
import RuntimeCore
import TestSupport

/// Runs `FormationPlan` and `FounderFile` with each response as a step of its own.
///
/// A cluster is only a member list here, which changes while a majority runs. `SimulatedNewcomer`
/// runs the joins that the plan asks for against real replicas.
package final class FormationSimulation {
    /// Planted bugs, which the checks must find.
    package enum Bug: CaseIterable, Sendable {
        case silenceIsEmptiness, idsSurviveTheDisk
    }

    private struct Start {
        var plan: FormationPlan
        var states: [String: PeerState] = [:]
        var decision: FormationPlan.Step?
        /// Whether there was a moment during this start at which no machine had a log.
        var sawNoLog = false
    }

    private final class Machine {
        let member: Member
        var disk = SimulatedDisk()
        /// The members are those that this machine has applied.
        var log: (id: MemberID, cluster: UInt64, members: [Member])?
        var start: Start?
        var isRunning = false
        var pausedUntil = 0
        var lastOffer: FoundingOffer?

        init(_ member: Member) { self.member = member }

        var file: FounderFile { FounderFile(directory: SimulatedMember.directory, files: disk) }
    }

    private static let faultySteps = 1_500
    private static let calmSteps = 1_000

    private let bug: Bug?
    private let machines: [Machine]
    private let losesDisks: Bool
    private var random: RandomSource
    private var clusters: [UInt64: [Member]] = [:]
    private var usedIDs: Set<MemberID> = []
    private var step = 0

    /// Returns the violated guarantee, or `nil`.
    package static func run(seed: UInt64, bug: Bug? = nil) -> String? {
        let simulation = FormationSimulation(seed: seed, bug: bug)
        do {
            try simulation.run()
            return nil
        } catch {
            return "formation, step \(simulation.step): \(error)"
        }
    }

    private init(seed: UInt64, bug: Bug?) {
        var random = RandomSource(seed: seed)
        let entries = (0...random.below(5)).map { (name: "m\($0)", url: SimulatedCluster.url($0)) }
        machines = ClusterFormation.initialMembers(entries, token: "\(seed)").map(Machine.init)
        losesDisks = !random.oneIn(3)
        self.random = random
        self.bug = bug
    }

    private func run() throws {
        while step < Self.faultySteps + Self.calmSteps {
            step += 1
            let machine = machines[random.below(machines.count)]
            if isFaulty(oneIn: 25) {
                strike(machine)
            } else if step >= machine.pausedUntil {
                try advance(machine)
            }
            if machines.allSatisfy({ $0.log == nil }) {
                for machine in machines { machine.start?.sawNoLog = true }
            }
        }
        let left = Set(machines.compactMap { $0.log?.cluster })
        let canHeal = left.count <= 1 && left.allSatisfy(hasMajority)
        try require(canHeal || losesDisks, "no disk was lost, but there is no single cluster")
        try require(!canHeal || machines.allSatisfy(\.isRunning), "a machine is still waiting")
    }

    private func isFaulty(oneIn count: Int) -> Bool {
        step < Self.faultySteps && random.oneIn(count)
    }

    private func require(_ condition: Bool, _ text: String) throws {
        if !condition { throw Violation(description: text) }
    }

    private func strike(_ machine: Machine) {
        machine.pausedUntil = step + random.below(100)
        if random.oneIn(2) { return }
        (machine.start, machine.isRunning) = (nil, false)
        machine.disk.losePower()
        if losesDisks, random.oneIn(3) { (machine.disk, machine.log) = (SimulatedDisk(), nil) }
    }

    private func hasMajority(_ cluster: UInt64) -> Bool {
        machines.count { $0.isRunning && $0.log?.cluster == cluster } > machines.count / 2
    }

    private func advance(_ machine: Machine) throws {
        if let log = machine.log {
            if !machine.isRunning { try machine.file.remove() }
            machine.isRunning = true
            guard hasMajority(log.cluster), var members = clusters[log.cluster] else { return }
            for index in members.indices where members[index].id == log.id {
                members[index].clientURLs = ["http://\(machine.member.name):2379"]
            }
            clusters[log.cluster] = members
            machine.log?.members = members
            return
        }
        guard var start = machine.start else { return try begin(machine) }
        if let decision = start.decision.take() {
            try execute(decision, on: machine)
        } else if let url = start.plan.peers.filter({ start.states[$0] == nil })
            .randomElement(using: &random)
        {
            start.states[url] = machines.first { $0.member.peerURLs == [url] }.map(state)
        } else {
            let states = start.states
            start.decision = start.plan.nextStep(states, now: WallTime(unixNanoseconds: 0))
            start.states = [:]
        }
        machine.start = machine.log == nil ? start : nil
    }

    private func begin(_ machine: Machine) throws {
        let member = machine.member
        let id = try machine.file.id(
            at: member.peerURLs, seed: bug == .idsSurviveTheDisk ? 0 : random.next())
        let plan = FormationPlan(
            name: member.name, peerURLs: member.peerURLs, expected: machines.map(\.member),
            origin: .empty(id))
        machine.start = Start(plan: plan)
        machine.lastOffer = plan.offer
    }

    private func state(of peer: Machine) -> PeerState {
        if step >= peer.pausedUntil, !isFaulty(oneIn: 10) {
            if let offer = peer.start?.plan.offer { return .empty(offer) }
            if peer.isRunning, let log = peer.log, !log.members.isEmpty {
                let cluster = RunningCluster(members: log.members, clusterID: log.cluster)
                return .member(of: cluster, removed: [])
            }
        }
        if bug == .silenceIsEmptiness, let offer = peer.lastOffer { return .empty(offer) }
        return .unknown("no response")
    }

    private func execute(_ decision: FormationPlan.Step, on machine: Machine) throws {
        let name = machine.member.name
        switch decision {
        case .wait: return
        case .form(let local, let members):
            let id = clusterID(of: members.map(\.id))
            if clusters[id] == nil {
                try require(machine.start?.sawNoLog == true, "\(name) forms a cluster beside data")
                clusters[id] = members
            }
            machine.log = (local.id, id, members)
        case .start(let local, _, let cluster): machine.log = (local.id, cluster, [])
        case .join(_, let replaces, let cluster):
            try require(replaces == name, "\(name) replaces '\(replaces)'")
            try require(losesDisks, "\(name) replaces itself, although no disk was lost")
            guard hasMajority(cluster) else { return }
            var successor = machine.member
            successor.id = MemberID(random.next())
            clusters[cluster] = clusters[cluster]?.map { $0.name == name ? successor : $0 }
            machine.log = (successor.id, cluster, [])
        }
        if let id = machine.log?.id {
            try require(usedIDs.insert(id).inserted, "\(name) starts empty under a used id")
        }
    }
}
