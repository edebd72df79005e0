//  The responses of the cluster to a newcomer, and the checks of the changes that it requests.

import EtcdAdmission
import EtcdMembership
import EtcdProto
import EtcdRequests
import EtcdServer
import EtcdStateMachine
import Raft
import RuntimeCore

/// What `JoinClient` is in the daemon. Each response arrives in the host that has asked.
final class JoinEndpoints {
    typealias Response<Value> = (Result<Value, ServerError>) throws -> Void

    /// The five seconds of `ClusterView`, by a clock that is as fast as any of a run.
    private static let silenceNanoseconds: UInt64 = 4_750_000_000

    /// The newcomer, once it is a member.
    var local: SimulatedMember?
    /// The members to which the newcomer cannot connect, and those that cannot connect to it.
    var hidden: Set<MemberID> = []
    var blocked: Set<MemberID> = []
    /// The member that `--replace` names.
    var named: MemberID?

    private unowned let cluster: SimulatedCluster
    private let plan: JoiningPlan
    private let calls: SimulatedCalls
    private var random: RandomSource
    private var endpoint: SimulatedMember?
    /// For how long the named member had really been silent at the last survey.
    private var silence: UInt64 = 0

    init(plan: JoiningPlan, cluster: SimulatedCluster, random: RandomSource, portNumber: Int = 990)
    {
        self.plan = plan
        self.cluster = cluster
        self.random = random
        calls = SimulatedCalls(portNumber: portNumber, cluster: cluster)
    }

    static func clientURL(_ number: Int) -> String { "http://m\(number):2379" }

    func connect(to url: String) {
        endpoint = cluster.members.first { Self.clientURL($0.number) == url }
    }

    private func link(to member: SimulatedMember) -> PeerLink {
        let outbound =
            member.isResponsive && !hidden.contains(member.id)
            && (local.map { cluster.network.connects($0.id, member.id) } ?? true)
        return PeerLink(outbound: outbound, inbound: outbound && !blocked.contains(member.id))
    }

    private var reachableEndpoint: SimulatedMember? {
        endpoint.flatMap { link(to: $0).outbound ? $0 : nil }
    }

    private func latency() -> UInt64 {
        UInt64(20 + random.below(cluster.plan.latencyMicrosecondsMax)) * 1_000
    }

    private func respond<Value>(
        _ result: Result<Value, ServerError>, in host: SimulatedHost,
        _ response: @escaping Response<Value>
    ) {
        host.after(latency()) { try response(result) }
    }

    // MARK: reads

    func status(in host: SimulatedHost, _ response: @escaping Response<StatusResponse>) {
        let status = reachableEndpoint?.process.map {
            StatusResponse(
                leader: $0.replica.status.leader.rawValue,
                raftIndex: $0.replica.status.committed.rawValue)
        }
        respond(status.map { .success($0) } ?? .failure(.stopped), in: host, response)
    }

    var clusterWithoutLeader: RunningCluster? {
        guard let replica = reachableEndpoint?.process?.replica, replica.status.leader == .none
        else { return nil }
        return RunningCluster(members: replica.members.list, clusterID: cluster.clusterID)
    }

    func survey(in host: SimulatedHost, _ response: @escaping Response<JoinSurvey>) {
        guard let endpoint = reachableEndpoint else {
            return respond(.failure(.stopped), in: host, response)
        }
        calls.send(to: endpoint, { $0.reads.linearizableBarrier(address: $1) }) { [self] result in
            if case .failure(let error) = result {
                return respond(.failure(error), in: host, response)
            }
            guard let replica = endpoint.process?.replica else {
                return respond(.failure(.stopped), in: host, response)
            }
            let (members, leader) = (replica.members.list, replica.status.leader)
            host.after(latency()) { [self] in observe(members, leader, in: host, response) }
        }
    }

    /// Completes a survey with the reports and the links.
    private func observe(
        _ members: [Member], _ leader: MemberID, in host: SimulatedHost,
        _ response: @escaping Response<JoinSurvey>
    ) {
        var survey = JoinSurvey(
            time: host.clock.now().monotonic,
            cluster: RunningCluster(members: members, clusterID: cluster.clusterID), leader: leader)
        for member in members.compactMap({ cluster.member($0.id) }) {
            let link = link(to: member)
            survey.links[member.id] = link
            guard link.outbound, let received = member.process?.received else { continue }
            let bytes = cluster.plan.mutation == .reportsNoTraffic ? [:] : received
            survey.reports[member.id] = PeerReport(
                member: member.id, receivedBytes: bytes.mapValues { Double($0.bytes) })
        }
        silence = 0
        if let named, survey.reports[named] == nil,
            let leader = cluster.member(survey.leader)?.process
        {
            silence = cluster.time.now - (leader.received[named]?.time ?? 0)
        }
        // A connection to a machine that is down fails at once, or by a timeout.
        let waits = survey.reports.count < members.count && random.oneIn(4)
        host.after(waits ? 2_000_000_000 : latency()) {
            survey.time = host.clock.now().monotonic
            if host.cluster.plan.mutation == .countsSurveyAsSilence { survey.began = survey.time }
            try response(.success(survey))
        }
    }

    // MARK: changes

    func add(
        _ peerURLs: [String], in host: SimulatedHost, _ response: @escaping Response<[Member]>
    ) {
        let voters = reachableEndpoint?.process?.replica.members.list.filter { !$0.isLearner } ?? []
        let isDown = voters.contains { cluster.member($0.id)?.isRunning != true }
        if plan.isStrict, isDown || !cluster.isHealed && random.oneIn(2) {
            return respond(.failure(.unhealthyCluster), in: host, response)
        }
        let isLearner = cluster.plan.mutation != .joinsAsVoter
        change("adds itself", at: reachableEndpoint, in: host, response) {
            $0.cluster.addMember(peerURLs: peerURLs, isLearner: isLearner, address: $1).map(\.id)
        }
    }

    func remove(_ id: MemberID, in host: SimulatedHost, _ response: @escaping Response<[Member]>)
        throws
    {
        // The entry of an earlier start has no member.
        if let member = cluster.member(id) {
            guard id == named, silence >= Self.silenceNanoseconds else {
                throw Violation(
                    description: "the newcomer removes m\(member.number), "
                        + (id == named
                            ? "which was running \(silence / 1_000_000)ms before the last survey"
                            : "which --replace does not name"))
            }
            cluster.occurrences[.replacement] += 1
        }
        change("removes \(id)", at: reachableEndpoint, in: host, response) {
            $0.cluster.removeMember(id, address: $1)
        }
    }

    func promote(_ id: MemberID, in host: SimulatedHost, _ response: @escaping Response<[Member]>) {
        if cluster.plan.mutation == .promotesNothing {
            return respond(.success([]), in: host, response)
        }
        // The endpoint forwards the request to its leader.
        let leader = reachableEndpoint.flatMap { endpoint in
            endpoint.process.flatMap { cluster.member($0.replica.status.leader) }
                .flatMap { cluster.network.connects(endpoint.id, $0.id) ? $0 : nil }
        }
        change("promotes itself", at: leader, in: host, response) {
            $0.cluster.promoteMember(id, address: $1)
        }
    }

    private func change(
        _ action: String, at member: SimulatedMember?, in host: SimulatedHost,
        _ response: @escaping Response<[Member]>, _ request: @escaping SimulatedCalls.Request
    ) {
        guard let member else { return respond(.failure(.stopped), in: host, response) }
        cluster.trace.add(cluster.time.now, member.number, "the newcomer \(action)")
        calls.send(to: member, request) { [self] result in
            var members: [Member] = []
            if case .success(.members(let changed)) = result {
                members = changed
                try checkQuorum(of: members, after: action)
            }
            let isLost = !cluster.isHealed && random.oneIn(5)
            respond(isLost ? .failure(.timeout) : result.map { _ in members }, in: host, response)
        }
    }

    /// Most voters must have their data, so that the cluster can go on without the newcomer's help.
    private func checkQuorum(of members: [Member], after action: String) throws {
        let voters = members.filter { !$0.isLearner }
        let intact = voters.count { cluster.member($0.id)?.isRetired == false }
        if intact > voters.count / 2 { return }
        throw Violation(
            description: "the newcomer \(action), and only \(intact) of \(voters.count) voters "
                + "have data")
    }
}

extension JoinFailure {
    /// The same classes as the status codes of gRPC have.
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
