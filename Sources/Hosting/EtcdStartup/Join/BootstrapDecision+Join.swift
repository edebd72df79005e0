//  The start of a member without data that joins a running cluster with `--join`.

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
package import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdService
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

extension BootstrapDecision {
    /// Adds this member to the cluster as a learner. Creates no log: if the start fails, the next
    /// one continues.
    ///
    /// Throws `BootstrapError`.
    func join(_ join: JoinSettings) async throws -> BootstrapMode {
        try rejectForce()
        let links = PeerLinkTest(
            peerURLs: config.initialAdvertisePeerURLs.map(\.text), serverVersion: ownVersion)
        return try await serving(links) { try await run(join, links) }
    }

    func rejectForce() throws(BootstrapError) {
        if config.forceNewCluster {
            throw BootstrapError(
                description:
                    "--force-new-cluster needs a data directory with a log; omit that flag "
                    + "to join a cluster")
        }
    }

    /// Serves the peer and metrics ports while `body` runs.
    func serving(_ links: PeerLinkTest, _ body: () async throws -> BootstrapMode) async throws
        -> BootstrapMode
    {
        let all = try await serve(links, WaitingProbes())
        let result: Result<BootstrapMode, any Error>
        do {
            result = .success(try await body())
        } catch {
            result = .failure(error)
        }
        for listeners in all { await listeners.drain(graceMilliseconds: 0) }
        return try result.get()
    }

    /// Executes `JoinProcedure`.
    ///
    /// - Parameter clusterID: the cluster of the peers that have named the endpoints, if any.
    func run(_ join: JoinSettings, _ links: PeerLinkTest, clusterID: UInt64? = nil)
        async throws -> BootstrapMode
    {
        var procedure = JoinProcedure(
            Newcomer(join, config),
            replacement: try config.replacementFile.read(for: join.replaces),
            logger: logger)
        var client: JoinClient?
        defer { client?.close() }
        let admission = try await procedure.drive { query in
            do {
                let event = try await perform(query, &client, join, links)
                if let clusterID, case .survey(let survey) = event {
                    try check(survey.cluster, isOf: clusterID)
                }
                return event
            } catch let status as GRPCStatus {
                return .failed(JoinFailure(status))
            }
        }.get()
        let cluster = admission.cluster
        if admission.mayBeRunning {
            try await checkNotRunning(admission.member, clusterID: cluster.clusterID)
        }
        var local = admission.member
        local.name = config.name
        return try existingCluster(local, cluster.members, clusterID: cluster.clusterID)
    }

    private func perform(
        _ query: JoinProcedure.Query, _ client: inout JoinClient?, _ join: JoinSettings,
        _ links: PeerLinkTest
    ) async throws -> JoinProcedure.Event {
        switch (query, client) {
        case (.connect(let attempt), _):
            client.take()?.close()
            client = try JoinClient(join, config, attempt: attempt, loop: queries.loop)
        case (.survey, let client?):
            discovery.systemd.starting(status: "joining a running cluster", moreSeconds: 60)
            let survey = try await client.survey(peers: queries) {
                await links.run(
                    $0.members, clusterID: $0.clusterID, client: queries.client, loop: queries.loop)
            }
            return .survey(survey)
        case (.prepare(let peerURLs, let replacement), _):
            try await checkVersions(peerURLs)
            if let replacement { try config.replacementFile.write(replacement) }
            if var rejoin = try config.rejoin(), !rejoin.hasBegun {
                rejoin.hasBegun = true
                try rejoin.write(to: DataDirectory(config), in: PosixFileSystem())
            }
        case (.remove(let id), let client?):
            try await client.remove(id)
        case (.add(let isLearner), let client?):
            let (member, cluster) = try await client.add(
                config.initialAdvertisePeerURLs.map(\.text), isLearner: isLearner)
            return .added(member, cluster)
        case (.readLeaderless(let attempt), _):
            return .leaderless(await clusterWithoutLeader(join, attempt: attempt, links))
        default:
            preconditionFailure("\(query) needs a connection")
        }
        return .done
    }

    private func clusterWithoutLeader(_ join: JoinSettings, attempt: Int, _ links: PeerLinkTest)
        async -> RunningCluster?
    {
        try? await JoinClient.withClient(join, config, attempt: attempt, loop: queries.loop) {
            client -> RunningCluster? in
            // A login needs the quorum as well.
            if !join.user.isEmpty { return await callingCluster(links, client) }
            guard try await client.status().leader == 0 else { return nil }
            return try await client.members(linearizable: false)
        }
    }

    /// Returns the members of the cluster of `--join` from the peer port of one that has connected
    /// to this process; `nil` if none has, or if the cluster has a leader. Another cluster may know
    /// this address, too, so the list must contain the id that an endpoint reports itself.
    private func callingCluster(_ links: PeerLinkTest, _ client: JoinClient) async
        -> RunningCluster?
    {
        guard let endpoint = await client.memberWithoutLeader() else { return nil }
        for url in links.callerURLs {
            if let cluster = await queries.members(from: [url], timeout: Self.joinTimeout),
                cluster.members.contains(where: { $0.id == endpoint })
            {
                return cluster
            }
        }
        return nil
    }

    /// Returns why this member could not replace itself through any of these members; `nil` if it
    /// could. Changes nothing.
    package func joinProblem(through members: [Member]) async -> String? {
        var problem = "no member has a client URL"
        for url in members.flatMap(\.clientURLs) {
            do {
                var join = config.joining
                guard TLSRequirement(join, config).permits(url) else {
                    throw BootstrapError(description: TLSRequirement.reason([url]))
                }
                join.endpoints = [url]
                try await JoinClient.withClient(join, config, loop: queries.loop) {
                    try await $0.checkPermission()
                    _ = try await $0.members(linearizable: true)
                }
                return nil
            } catch {
                problem = "\(url): \(error)"
            }
        }
        return "it could not return under a new id, so its files stay in place. With users, set "
            + "--join-user and --join-password-file; if the others demand certificates, its own "
            + "must permit client authentication, or --client-cert-file must name one that does. "
            + problem
    }

    /// Rejects data that a single member of another cluster has left, such as a service that was
    /// started before `--join` was set. All other members ignore `--join` when they restart.
    func checkOrigin(of known: Cluster, clusterID: UInt64) async throws(BootstrapError) {
        guard let join = config.join, known.members.count == 1 else { return }
        let status = try? await JoinClient.withClient(join, config, loop: queries.loop) {
            try await $0.status()
        }
        guard let joined = status?.header?.clusterID, joined != clusterID else { return }
        throw BootstrapError(
            description: "--join: the data directory \(config.dataDirectory) belongs to a member "
                + "of another cluster. To go on serving its keys, omit --join. To join without "
                + "them, move \(config.dataDirectory)/member"
                + "\(config.walDirectory.isEmpty ? "" : " and \(config.walDirectory)") aside")
    }
}

extension ServerConfig {
    func rejoin() throws(FileError) -> Rejoin? {
        try Rejoin.read(from: DataDirectory(self), in: PosixFileSystem())
    }

    var replacementFile: ReplacementFile {
        ReplacementFile(
            directory: DataDirectory(root: dataDirectory, walDirectory: walDirectory),
            files: PosixFileSystem())
    }
}
