//  A process that joins the cluster with the production procedures of `--join` and `--replace`.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import EtcdServer
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import TestSupport

/// Runs `JoinProcedure` in a process of its own, which is restarted until the cluster admits it.
/// From then on it is a member like the others, and each of its processes runs
/// `PromotionProcedure`.
final class SimulatedNewcomer {
    private static let second: UInt64 = 1_000_000_000

    private unowned let cluster: SimulatedCluster
    private let plan: JoiningPlan
    private let endpoints: JoinEndpoints
    private let clock: SimulatedClock
    private var disk = SimulatedDisk()
    /// The member that has moved its damaged files aside, and returns as this newcomer.
    private var former: SimulatedMember?
    private var random: RandomSource
    private var peerURL: String
    private var replaces = ""
    /// The number of the process, and the end of its last pause, before it is a member.
    private var incarnation = 0
    private var pausedUntil: UInt64 = 0
    /// The last process of the member that has started its `PromotionProcedure`.
    private var promotingIncarnation = 0

    init(plan: JoiningPlan, cluster: SimulatedCluster, random: inout RandomSource) {
        self.plan = plan
        self.cluster = cluster
        endpoints = JoinEndpoints(plan: plan, cluster: cluster, random: random.split())
        self.random = random.split()
        let drift = cluster.plan.clockDriftPerMille
        clock = SimulatedClock(
            time: cluster.time, wallOffset: 0, driftPerMille: random.below(2 * drift + 1) - drift)
        peerURL = SimulatedCluster.url(cluster.plan.memberCount)
        let milliseconds = plan.isEarly ? random.below(300) : 2_000 + 1_000 * random.below(3)
        cluster.after(UInt64(milliseconds) * 1_000_000) { [self] in begin() }
    }

    /// Starts at once, on the machine of `former`.
    init(returning former: SimulatedMember, cluster: SimulatedCluster, random: RandomSource) {
        var random = random
        let plan = JoiningPlan(purpose: .replacement, takesAddress: true, isStrict: random.oneIn(3))
        endpoints = JoinEndpoints(
            plan: plan, cluster: cluster, random: random.split(), portNumber: 900 + former.number)
        (self.plan, self.cluster, self.random, self.former) = (plan, cluster, random, former)
        (clock, disk, peerURL) = (former.clock, former.disk, former.peerURL)
        (replaces, endpoints.named) = ("\(former.id)", former.id)
        restart(because: nil)
        supervise()
    }

    /// Whether the newcomer is a voter, and neither the lost member nor the entry of
    /// an earlier start remains.
    var isComplete: Bool {
        guard let local = endpoints.local, let members = local.process?.replica.members else {
            return false
        }
        return members.local != nil
            && members.list.allSatisfy {
                !$0.isLearner && cluster.member($0.id)?.isRetired == false
            }
    }

    private var number: Int {
        former.map { (endpoints.local ?? $0).number } ?? cluster.plan.memberCount
    }

    private var settings: Newcomer {
        let founders = former == nil ? cluster.plan.memberCount : cluster.members.count
        let others = cluster.members.prefix(founders).filter { former == nil || !$0.isRetired }
        return Newcomer(
            name: former?.name ?? "m\(number)", peerURLs: [peerURL],
            endpoints: others.map { JoinEndpoints.clientURL($0.number) }, replaces: replaces,
            promotes: true, maxLearners: 1, electionMilliseconds: 1_000)
    }

    private var record: ReplacementFile {
        ReplacementFile(directory: SimulatedMember.directory, files: disk)
    }

    private func trace(_ what: String) {
        cluster.trace.add(cluster.time.now, number, what)
    }

    private func connect(attempt: Int, known: [String] = []) throws {
        let own = [JoinEndpoints.clientURL(number)]
        endpoints.connect(to: try settings.endpoints(attempt: attempt, known: known, own: own)[0])
    }

    // MARK: the operator, and faults

    private func begin() {
        if plan.purpose != .addition {
            // The planted bugs concern the evidence that a leader gives of a follower.
            let isProvoked = cluster.plan.mutation != nil
            let choices = cluster.members.filter {
                !isProvoked || $0.process?.replica.status.raftState != .leader
            }
            let named = choices[random.below(choices.count)]
            endpoints.named = named.id
            let hasName = named.process?.isPublished == true
            replaces = hasName && random.oneIn(2) ? "m\(named.number)" : "\(named.id)"
            if plan.takesAddress { peerURL = SimulatedCluster.url(named.number) }
            if plan.purpose == .replacement {
                cluster.trace.add(cluster.time.now, named.number, "loses its disk")
                cluster.occurrences[.lostDisk] += 1
                named.isRetired = true
                named.kill()
            } else if isProvoked || !random.oneIn(4) {
                endpoints.hidden = [named.id]
            }
        }
        restart(because: nil)
        supervise()
    }

    /// Starts the promotion in each new process of the member, and injects faults before it is one.
    private func supervise() {
        cluster.after(Self.second / 10) { [self] in
            if cluster.isHealed { try endFaults() } else if endpoints.local == nil { strike() }
            if let member = endpoints.local, let process = member.process,
                process.incarnation != promotingIncarnation
            {
                promotingIncarnation = process.incarnation
                try startPromotion(in: member, process.replica)
            }
            supervise()
        }
    }

    private func strike() {
        guard random.oneIn(20) else { return }
        let other = cluster.members[random.below(cluster.members.count)].id
        switch random.below(6) {
        case 0 where cluster.plan.crashes:
            disk.losePower()
            restart(because: "loses power")
        case 1 where cluster.plan.interruptions.pausesProcesses:
            trace("pauses")
            cluster.occurrences[.processPause] += 1
            pausedUntil = max(pausedUntil, cluster.time.now) + UInt64(random.below(4_000_000_000))
        case 2 where cluster.plan.partitions:
            if random.oneIn(2) {
                endpoints.hidden.insert(other)
            } else {
                endpoints.blocked.insert(other)
            }
        case 3, 4: repairLinks()
        default: break
        }
    }

    /// The member that `--replace` names stays hidden until the faults end.
    private func repairLinks() {
        endpoints.blocked = []
        endpoints.hidden = endpoints.hidden.filter { $0 == endpoints.named }
    }

    private func endFaults() throws {
        (endpoints.hidden, endpoints.blocked) = ([], [])
        guard plan.purpose == .mistake, !replaces.isEmpty else { return }
        replaces = ""
        guard let member = endpoints.local else { return restart(because: "omits --replace") }
        try cluster.crash(member, restartAfter: 0)
    }

    // MARK: before it is a member

    private func restart(because reason: String?) {
        if let reason {
            trace("ends its start: \(reason)")
            cluster.occurrences[.interruptedJoin] += 1
        }
        incarnation += 1
        pausedUntil = 0
        let host = SimulatedHost(cluster: cluster, clock: clock) { [self, incarnation] in
            self.incarnation == incarnation ? pausedUntil : nil
        }
        host.after(reason == nil ? 0 : Self.second) { [self] in
            trace("starts with --join, replacing '\(replaces)'")
            let procedure = JoinProcedure(
                settings, replacement: try record.read(for: replaces), logger: .silent)
            try host.drive(procedure) { [self] query, respond in
                try perform(query, in: host) { result in
                    switch result {
                    case .success(let event): try respond(event)
                    case .failure(let error): try respond(.failed(JoinFailure(error)))
                    }
                }
            } done: { [self] outcome in
                switch outcome {
                case .success(let admission): try enter(as: admission.member.id)
                case .failure(let error): restart(because: error.description)
                }
            }
        }
    }

    private func perform(
        _ query: JoinProcedure.Query, in host: SimulatedHost,
        _ respond: @escaping JoinEndpoints.Response<JoinProcedure.Event>
    ) throws {
        switch query {
        case .connect(let attempt):
            try connect(attempt: attempt)
            try respond(.success(.done))
        case .survey:
            endpoints.survey(in: host) { try respond($0.map { .survey($0) }) }
        case .prepare(_, let replacement):
            if let replacement { try record.write(replacement) }
            host.after(Self.second / 100) { try respond(.success(.done)) }
        case .remove(let id):
            try endpoints.remove(id, in: host) { try respond($0.map { _ in .done }) }
        case .add:
            endpoints.add([peerURL], in: host) { [peerURL, id = cluster.clusterID] result in
                try respond(
                    result.map { members in
                        .added(
                            members.first { $0.peerURLs == [peerURL] }!,
                            RunningCluster(members: members, clusterID: id))
                    })
            }
        case .readLeaderless:
            try respond(.success(.leaderless(endpoints.clusterWithoutLeader)))
        }
    }

    private func enter(as id: MemberID) throws {
        if let owner = cluster.member(id) {
            throw Violation(description: "the newcomer starts with the id of m\(owner.number)")
        }
        incarnation += 1
        repairLinks()
        try cluster.addMember(id: id, former: former)
        endpoints.local = cluster.member(id)
        endpoints.local?.peerURL = peerURL
    }

    // MARK: as a learner

    private func startPromotion(in member: SimulatedMember, _ replica: Replica) throws {
        guard let connectivity = member.process?.connectivity else { return }
        let procedure = PromotionProcedure(settings, replica: replica, logger: .silent) {
            connectivity.activeSince($0) != nil
        }
        let host = cluster.host(member)
        try host.drive(procedure) { [self] query, respond in
            try perform(query, in: host) { [self] result in
                switch result {
                case .success(let event): try respond(event)
                case .failure(let error):
                    trace("cannot become a voter yet: \(error.text)")
                    try respond(.failed(error.text))
                }
            }
        } done: { [self] isVoter in
            if isVoter { record.remove() }
        }
    }

    private func perform(
        _ query: PromotionProcedure.Query, in host: SimulatedHost,
        _ respond: @escaping JoinEndpoints.Response<PromotionProcedure.Event>
    ) throws {
        switch query {
        case .connect(let attempt, let known):
            try connect(attempt: attempt, known: known)
            try respond(.success(.done))
        case .status:
            endpoints.status(in: host) { try respond($0.map { .status($0) }) }
        case .readReplacement:
            try respond(.success(.replacement(try record.read(for: replaces))))
        case .survey:
            endpoints.survey(in: host) { try respond($0.map { .survey($0) }) }
        case .remove(let id):
            try endpoints.remove(id, in: host) { try respond($0.map { _ in .done }) }
        case .promote(let id):
            cluster.occurrences[.promotion] += 1
            endpoints.promote(id, in: host) { try respond($0.map { _ in .done }) }
        case .progress: break
        }
    }
}
