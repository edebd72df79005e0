//  The responses of the cluster to a newcomer, and the checks of the changes that it requests.

import EtcdAdmission
import EtcdAuth
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

/// The simulated counterpart of `JoinClient`. Each response arrives in the host that sent the
/// request.
final class JoinEndpoints {
    typealias Response<Value> = (Result<Value, ServerError>) throws -> Void

    /// The five seconds after which `ClusterView` counts a member as unreachable, on the fastest
    /// simulated clock.
    private static let unreachableNanoseconds: UInt64 = 4_750_000_000

    private unowned let cluster: SimulatedCluster
    private unowned let local: SimulatedMember
    private let host: SimulatedHost
    private let calls: SimulatedCalls
    private var random: RandomSource
    private var endpoint: SimulatedMember?
    /// How long each member had really been unreachable at the last survey.
    private var downtime: [MemberID: UInt64] = [:]

    init(of member: SimulatedMember, in host: SimulatedHost) {
        cluster = host.cluster
        local = member
        self.host = host
        random = member.random.split()
        calls = SimulatedCalls(portNumber: 900 + member.number, cluster: host.cluster)
    }

    private func connect(_ newcomer: Newcomer, attempt: Int, known: [String] = []) {
        let urls = try? newcomer.endpoints(attempt: attempt, known: known, own: [local.clientURL])
        endpoint = cluster.members.first { $0.clientURL == urls?.first }
    }

    private func link(to member: SimulatedMember) -> PeerLink {
        let outbound =
            member.isResponsive && !local.hidden.contains(member.number)
            && cluster.network.connects(local, member)
        return PeerLink(
            outbound: outbound, inbound: outbound && !local.blocked.contains(member.number))
    }

    /// The client ports of a member are closed until it serves. Runs with one lineage ignore that,
    /// because a cluster without a leader may have closed them only after a restart.
    private var reachableEndpoint: SimulatedMember? {
        endpoint.flatMap {
            link(to: $0).outbound && ($0.isServing || cluster.plan.hasOneLineage) ? $0 : nil
        }
    }

    private var isRefused: Bool { cluster.plan.hasUsers && !local.hasCredentials }

    // MARK: procedures

    func checkLogin(at urls: [String], _ done: @escaping SimulatedHost.Action<Admission.Event>) {
        let works = cluster.members.contains {
            urls.contains($0.clientURL) && $0.isServing && link(to: $0).outbound
        }
        let error =
            works
            ? BootstrapError(description: "permission denied", situation: .noLogin)
            : BootstrapError(description: "no response")
        host.after(latency()) { [isRefused] in
            try done(works && !isRefused ? .done : .failed(error))
        }
    }

    func join(
        as newcomer: Newcomer, _ member: LocalMember,
        _ done: @escaping SimulatedHost.Action<Admission.Event>
    ) throws {
        try host.drive(JoinProcedure(newcomer, member)) { [self] query, respond in
            func reply<Value>(_ event: @escaping (Value) -> JoinProcedure.Event) -> Response<Value>
            {
                { result in
                    switch result {
                    case .success(let value): try respond(event(value))
                    case .failure(let error): try respond(.failed(JoinFailure(error)))
                    }
                }
            }
            switch query {
            case .connect(let attempt):
                connect(newcomer, attempt: attempt)
                try respond(.done)
            case .survey: survey(reply { .survey($0) })
            case .checkRelease: host.after(latency()) { try respond(.done) }
            case .remove(let id): try remove(id, reply { _ in .done })
            case .add(let isLearner):
                let clusterID = endpoint?.process?.replica.members.clusterID ?? 0
                add(
                    newcomer.peerURLs, isLearner: isLearner,
                    reply { members in
                        .added(
                            members.first { $0.peerURLs == newcomer.peerURLs }!,
                            RunningCluster(members: members, clusterID: clusterID))
                    })
            case .readLeaderless: try respond(.leaderless(clusterWithoutLeader))
            }
        } done: { outcome in
            switch outcome {
            case .success(let entry): try done(.joined(entry))
            case .failure(let error): try done(.failed(error))
            }
        }
    }

    func promote(_ procedure: PromotionProcedure) throws {
        try host.drive(procedure) { [self] query, respond in
            func reply<Value>(_ event: @escaping (Value) -> PromotionProcedure.Event) -> Response<
                Value
            > {
                { result in
                    switch result {
                    case .success(let value): try respond(event(value))
                    case .failure(let error):
                        try respond(.failed(error.text, JoinFailure(error).situation))
                    }
                }
            }
            switch query {
            case .connect(let attempt, let known):
                connect(local.settings.newcomer, attempt: attempt, known: known)
                try respond(.done)
            case .status: status(reply { .status($0) })
            case .survey: survey(reply { .survey($0) })
            case .remove(let id): try remove(id, reply { _ in .done })
            case .promote(let id):
                cluster.occurrences[.promotion] += 1
                promote(id, reply { _ in .done })
            case .progress: break
            }
        }
    }

    private func latency() -> UInt64 {
        UInt64(20 + random.below(cluster.plan.latencyMicrosecondsMax)) * 1_000
    }

    private func respond<Value>(
        _ result: Result<Value, ServerError>, _ response: @escaping Response<Value>
    ) {
        host.after(latency()) { try response(result) }
    }

    // MARK: reads

    private func status(_ response: @escaping Response<StatusResponse>) {
        if isRefused { return respond(.failure(.auth(.userEmpty)), response) }
        let status = reachableEndpoint?.process.map {
            StatusResponse(
                leader: $0.replica.status.leader.rawValue,
                raftIndex: $0.replica.status.committed.rawValue)
        }
        respond(status.map { .success($0) } ?? .failure(.stopped), response)
    }

    private var clusterWithoutLeader: RunningCluster? {
        guard let replica = reachableEndpoint?.process?.replica, replica.status.leader == .none
        else { return nil }
        return RunningCluster(members: replica.members.list, clusterID: replica.members.clusterID)
    }

    private func survey(_ response: @escaping Response<JoinSurvey>) {
        guard let endpoint = reachableEndpoint else {
            return respond(.failure(.stopped), response)
        }
        if isRefused { return respond(.failure(.auth(.userEmpty)), response) }
        calls.send(to: endpoint, { $0.reads.linearizableBarrier(address: $1) }) { [self] result in
            if case .failure(let error) = result {
                return respond(.failure(error), response)
            }
            guard let replica = endpoint.process?.replica else {
                return respond(.failure(.stopped), response)
            }
            let known = RunningCluster(
                members: replica.members.list, clusterID: replica.members.clusterID)
            host.after(latency()) { [self, leader = replica.status.leader] in
                observe(known, leader, response)
            }
        }
    }

    /// Completes a survey with the reports and the links.
    private func observe(
        _ known: RunningCluster, _ leader: MemberID, _ response: @escaping Response<JoinSurvey>
    ) {
        let (members, host) = (known.members, host)
        var survey = JoinSurvey(time: host.clock.now().monotonic, cluster: known, leader: leader)
        for listed in members {
            guard let member = cluster.machine(at: listed.peerURLs), member.id == listed.id,
                member !== local, member.process?.replica.members.clusterID == known.clusterID
            else { continue }
            let link = link(to: member)
            survey.links[member.id] = link
            guard link.outbound, let received = member.process?.received else { continue }
            let bytes = cluster.plan.mutation == .reportsNoTraffic ? [:] : received
            survey.reports[member.id] = PeerTraffic(
                member: member.id, receivedBytes: bytes.mapValues { Double($0.bytes) })
        }
        survey.databaseBytes = endpoint?.process?.replica.v3.backend.sizeBytes ?? 0
        survey.needsAllVoters = cluster.plan.isStrict
        survey.leaving = members.filter {
            cluster.machine(at: $0.peerURLs)?.start?.local.reporter.report(for: .none, of: 0)
                .isLeaving
                == true
        }.map(\.id)
        downtime = [:]
        for id in members.map(\.id) where survey.reports[id] == nil {
            guard let leader = cluster.member(survey.leader)?.process else { break }
            downtime[id] = cluster.time.now - (leader.received[id]?.time ?? 0)
        }
        // A connection to a machine that is down fails at once, or by a timeout.
        let waits = survey.reports.count < members.count && random.oneIn(4)
        host.after(waits ? 2_000_000_000 : latency()) {
            survey.time = host.clock.now().monotonic
            if host.cluster.plan.mutation == .countsSurveyAsDowntime { survey.began = survey.time }
            try response(.success(survey))
        }
    }

    // MARK: changes

    private func add(
        _ peerURLs: [String], isLearner: Bool, _ response: @escaping Response<[Member]>
    ) {
        let voters = reachableEndpoint?.process?.replica.members.list.filter { !$0.isLearner } ?? []
        let isDown = voters.contains { cluster.member($0.id)?.isRunning != true }
        if cluster.plan.isStrict, isDown || !cluster.isHealed && random.oneIn(2) {
            return respond(.failure(.unhealthyCluster), response)
        }
        let isLearner = isLearner && cluster.plan.mutation != .joinsAsVoter
        change("adds itself", at: reachableEndpoint, response) {
            $0.cluster.addMember(peerURLs: peerURLs, isLearner: isLearner, address: $1).map(\.id)
        }
    }

    private func remove(_ id: MemberID, _ response: @escaping Response<[Member]>)
        throws
    {
        // A member that an earlier join attempt added has either no machine or this one.
        if let member = cluster.member(id), member !== local, cluster.plan.hasOneLineage {
            let isNamed = [member.name, "\(id)"].contains(local.settings.newcomer.replaces)
            guard isNamed, downtime[id] ?? 0 >= Self.unreachableNanoseconds else {
                throw Violation(
                    description: "the newcomer removes m\(member.number), "
                        + (isNamed
                            ? "which ran \((downtime[id] ?? 0) / 1_000_000)ms before the survey"
                            : "which --replace does not name"))
            }
            cluster.occurrences[.replacement] += 1
        }
        change("removes \(id)", at: reachableEndpoint, response) {
            $0.cluster.removeMember(id, address: $1)
        }
    }

    private func promote(_ id: MemberID, _ response: @escaping Response<[Member]>) {
        if cluster.plan.mutation == .promotesNothing {
            return respond(.success([]), response)
        }
        // The endpoint forwards the request to its leader.
        let leader = reachableEndpoint.flatMap { endpoint in
            endpoint.process.flatMap { cluster.member($0.replica.status.leader) }
                .flatMap { cluster.network.connects(endpoint, $0) ? $0 : nil }
        }
        change("promotes itself", at: leader, response) {
            $0.cluster.promoteMember(id, address: $1)
        }
    }

    private func change(
        _ action: String, at member: SimulatedMember?, _ response: @escaping Response<[Member]>,
        _ request: @escaping SimulatedCalls.Request
    ) {
        guard let member else { return respond(.failure(.stopped), response) }
        cluster.trace.add(cluster.time.now, member.number, "the newcomer \(action)")
        if let violation = cluster.operatorChecks?.lackOfPermission(of: local, for: action) {
            return cluster.after(0) { throw violation }
        }
        calls.send(to: member, request) { [self] result in
            var members: [Member] = []
            if case .success(.members(let changed)) = result {
                members = changed
                try checkQuorum(of: members, after: action)
            }
            let isLost = !cluster.isHealed && random.oneIn(5)
            respond(isLost ? .failure(.timeout) : result.map { _ in members }, response)
        }
    }

    /// Checks that a quorum of the voters has its data, so that the cluster works without the
    /// newcomer.
    private func checkQuorum(of members: [Member], after action: String) throws {
        let voters = members.filter { !$0.isLearner }
        let intact = voters.count {
            cluster.member($0.id).map { !$0.isRetired && $0 !== local } == true
                || $0.id == local.id && local.isRunning
        }
        if intact > voters.count / 2 || !cluster.plan.hasOneLineage { return }
        throw Violation(
            description: "the newcomer \(action), and only \(intact) of \(voters.count) voters "
                + "have data")
    }
}

extension JoinFailure {
    /// Classifies the error in the same way as its gRPC status code would be.
    init(_ error: ServerError) {
        let unavailable: [ServerError] = [
            .stopped, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
            .timeoutWaitingForApply, .leaderChanged, .noLeader, .unhealthyCluster,
        ]
        self.init(error.text, isUnavailable: unavailable.contains(error)) {
            switch error {
            case .memberNotFound, .memberIDRemoved: $0 == .memberNotFound(0)
            default: $0 == error
            }
        }
    }
}
