//  Performs the queries of `JoinProcedure`, and checks the member's credentials before a repair.

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdMembership
import EtcdNet
import EtcdProcessSupport
import EtcdProto
import EtcdTransport
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

extension AdmissionDriver {
    /// Adds this member to the cluster. Throws `BootstrapError`.
    func join(as newcomer: Newcomer) async throws -> JoinProcedure.Entry {
        var join = config.joining
        let permitted = newcomer.endpoints.filter(TLSRequirement(join, config).permits)
        join.endpoints = permitted + join.endpoints.filter { !permitted.contains($0) }
        if join.endpoints.isEmpty {
            throw BootstrapError(
                description: TLSRequirement.reason(newcomer.endpoints), situation: .wrongSettings)
        }
        var procedure = JoinProcedure(newcomer, local)
        var client: JoinClient?
        defer { client?.close() }
        return try await procedure.drive { query in
            do {
                return try await perform(query, &client, join)
            } catch let status as GRPCStatus {
                return .failed(JoinFailure(status))
            }
        }.get()
    }

    /// Throws unless one of these client URLs accepts this member's credentials for a membership
    /// change. The error has the situation `noLogin` if the credentials are the reason.
    func checkLogin(at urls: [String]) async throws {
        var problems: [BootstrapError] = []
        for url in urls {
            do {
                var join = config.joining
                guard TLSRequirement(join, config).permits(url) else {
                    throw BootstrapError(description: TLSRequirement.reason([url]))
                }
                join.endpoints = [url]
                return try await JoinClient.withClient(join, config, loop: queries.loop) {
                    try await $0.checkPermission()
                    _ = try await $0.members(linearizable: true)
                }
            } catch let status as GRPCStatus {
                let failure = JoinFailure(status)
                problems.append(
                    BootstrapError(description: "\(url): \(failure)", situation: failure.situation))
            } catch {
                let situation = (error as? BootstrapError)?.situation
                problems.append(BootstrapError(url, cause: error, situation: situation))
            }
        }
        throw problems.first { $0.situation == .noLogin } ?? problems.first
            ?? BootstrapError(description: "no member has a client URL")
    }

    private func perform(
        _ query: JoinProcedure.Query, _ client: inout JoinClient?, _ join: JoinSettings
    )
        async throws -> JoinProcedure.Event
    {
        switch (query, client) {
        case (.connect(let attempt), _):
            client.take()?.close()
            client = try JoinClient(join, config, attempt: attempt, loop: queries.loop)
        case (.survey, let client?):
            let reason = local.reporter.wait.flatMap {
                $0.situation == nil ? nil : ": \($0.reason)"
            }
            systemd.starting(status: "joining a running cluster\(reason ?? "")", moreSeconds: 60)
            let survey = try await client.survey(peers: queries) {
                await links.run(
                    $0.members, clusterID: $0.clusterID, client: queries.client, loop: queries.loop)
            }
            return .survey(survey)
        case (.checkRelease(let peerURLs), _): try await checkRelease(of: peerURLs)
        case (.remove(let id), let client?): try await client.remove(id)
        case (.add(let isLearner), let client?):
            let (member, cluster) = try await client.add(
                local.settings.newcomer.peerURLs, isLearner: isLearner, peers: queries)
            return .added(member, cluster)
        case (.readLeaderless(let attempt), _):
            return .leaderless(await clusterWithoutLeader(join, attempt: attempt))
        default: preconditionFailure("\(query) needs a connection")
        }
        return .done
    }

    private func clusterWithoutLeader(_ join: JoinSettings, attempt: Int) async -> RunningCluster? {
        try? await JoinClient.withClient(join, config, attempt: attempt, loop: queries.loop) {
            client -> RunningCluster? in
            // Authentication needs a quorum, too, so a client with a user cannot list the members.
            if !join.user.isEmpty || config.rootPassword != nil {
                return await callingCluster(client)
            }
            guard try await client.status().leader == 0 else { return nil }
            return try await client.members(linearizable: false)
        }
    }

    /// Returns the member list of the leaderless cluster that `--join` names. The list comes from
    /// the peer port of a member that has connected to this process. Returns `nil` if no member has
    /// connected, or if the cluster has a leader.
    ///
    /// Another cluster may know this address, too. So a list counts only if it contains the member
    /// ID that an endpoint of `--join` reports.
    private func callingCluster(_ client: JoinClient) async -> RunningCluster? {
        guard let endpoint = await client.memberWithoutLeader() else { return nil }
        return await queries.survey(Question(urls: local.contacts.callers)).reports
            .first { $0.members.contains { $0.id == endpoint } }?.cluster
    }
}
