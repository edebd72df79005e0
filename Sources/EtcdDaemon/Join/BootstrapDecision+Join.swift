//  The start of a member without data that joins a running cluster with `--join`.

import EtcdConfig
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdServer
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimePosix

extension BootstrapDecision {
    /// At one a second, enough for an election, for the five seconds for which etcd requires
    /// members to be connected before a change, and for the check that a member is lost.
    private static let pausesMax = 25

    /// The state of a start that joins.
    private struct Progress {
        var plan: JoinPlan
        let links: PeerLinkTest
        var pauses = 0
        /// The reason of the last pause.
        var obstacle = ""
    }

    /// Adds this member to the cluster as a learner. Creates no log: if the start fails, the next
    /// one continues.
    ///
    /// Throws `BootstrapError`.
    func join(_ join: JoinSettings) async throws -> BootstrapMode {
        if config.forceNewCluster {
            throw BootstrapError(
                description: "--force-new-cluster needs a data directory with a log; remove it to "
                    + "join a cluster")
        }
        let peerURLs = config.initialAdvertisePeerURLs.map(\.text)
        var progress = Progress(
            plan: JoinPlan(
                name: config.name, peerURLs: peerURLs, replaces: join.replaces,
                replacement: try config.replacementFile.read(for: join.replaces),
                maxLearners: config.maxLearners, electionMilliseconds: config.electionMilliseconds),
            links: PeerLinkTest(peerURLs: peerURLs, serverVersion: ownVersion))
        let listeners = try await servePeers(progress.links)
        let result: Result<BootstrapMode, any Error>
        do {
            result = .success(try await attempt(join, &progress))
        } catch {
            result = .failure(error)
        }
        await listeners.drain(graceMilliseconds: 0)
        return try result.get()
    }

    /// Tries the endpoints in turn while errors are temporary.
    private func attempt(_ join: JoinSettings, _ progress: inout Progress) async throws
        -> BootstrapMode
    {
        var failures = 0
        while true {
            do {
                return try await JoinClient.withClient(
                    join, config, attempt: failures, loop: queries.loop
                ) { try await proceed(&progress, $0) }
            } catch let status as GRPCStatus {
                let text = "--join \(join.endpoints.joined(separator: ",")): \(status.withAdvice)"
                guard status.isTemporary else { throw BootstrapError(description: text) }
                if let mode = try await enterIfAwaited(join, attempt: failures, progress.links) {
                    return mode
                }
                failures += 1
                try await pause(&progress, because: text)
            }
        }
    }

    /// Starts as the voter at this address that has never run, if the cluster has no leader. It may
    /// need this voter for its quorum, and until then no survey succeeds.
    private func enterIfAwaited(_ join: JoinSettings, attempt: Int, _ links: PeerLinkTest)
        async throws -> BootstrapMode?
    {
        let cluster: RunningCluster? = try? await JoinClient.withClient(
            join, config, attempt: attempt, loop: queries.loop
        ) { client in
            // A login needs the quorum as well.
            if !join.user.isEmpty { return await callingCluster(links, client) }
            guard try await client.status().leader == 0 else { return nil }
            return try await client.members(linearizable: false)
        }
        let peerURLs = Set(config.initialAdvertisePeerURLs.map(\.text))
        guard let cluster,
            let member = cluster.members.first(where: { Set($0.peerURLs) == peerURLs }),
            !member.isStarted, !member.isLearner
        else { return nil }
        try await checkNotRunning(member, clusterID: cluster.clusterID)
        return try enter(cluster, as: member)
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

    /// Executes the steps of the plan until this process is a member.
    private func proceed(_ progress: inout Progress, _ client: JoinClient) async throws
        -> BootstrapMode
    {
        while true {
            discovery.systemd.starting(status: "joining a running cluster", moreSeconds: 60)
            let (survey, cluster) = try await client.survey(peers: queries) {
                [links = progress.links] in
                await links.run(
                    $0.members, clusterID: $0.clusterID, client: queries.client, loop: queries.loop)
            }
            switch try progress.plan.nextStep(survey) {
            case .wait(let reason):
                try await pause(&progress, because: reason)
            case .start(let member):
                return try enter(cluster, as: member)
            case .remove(let member):
                try await prepareChange(progress.plan, survey)
                try await client.remove(member.id)
                logger.info(
                    member.id == progress.plan.replacement?.lost
                        ? "removed the lost member" : "removed the entry of an earlier start",
                    metadata: ["removed-member-id": "\(member.id)", "name": "\(member.name)"])
            case .add:
                guard survey.hasLearners || config.join?.promotes == true else {
                    throw BootstrapError(
                        description: "--auto-promote-learners=false: a cluster at version 3.3 has "
                            + "no learners. Raise its version, or omit the setting to add a voter")
                }
                try await prepareChange(progress.plan, survey)
                do {
                    let (member, enlarged) = try await client.add(
                        config.initialAdvertisePeerURLs.map(\.text))
                    return try enter(enlarged, as: member)
                } catch let status as GRPCStatus where status.reports(.unhealthyCluster) {
                    guard progress.plan.additionWasRejected() else { throw status }
                }
            }
        }
    }

    /// Checks that this release can join, and saves what a later start needs to continue.
    private func prepareChange(_ plan: JoinPlan, _ survey: JoinSurvey) async throws {
        let reachable = survey.members.filter { survey.links[$0.id]?.outbound == true }
        try await checkVersions(reachable.flatMap(\.peerURLs))
        if let replacement = plan.replacement { try config.replacementFile.write(replacement) }
    }

    /// Waits a second, or ends the start if it has waited too often.
    private func pause(_ progress: inout Progress, because reason: String) async throws {
        progress.pauses += 1
        // The check that a member is lost takes longer with a long election timeout.
        if progress.pauses > Self.pausesMax + Int(clamping: config.electionMilliseconds / 1_000) {
            throw BootstrapError(description: reason)
        }
        if reason != progress.obstacle {
            logger.warning("cannot join yet", metadata: ["error": "\(reason)"])
        }
        progress.obstacle = reason
        try await Task.sleep(for: .seconds(1))
    }

    private func enter(_ cluster: RunningCluster, as member: Member) throws(BootstrapError)
        -> BootstrapMode
    {
        var local = member
        local.name = config.name
        return try enter(local, cluster.members, clusterID: cluster.clusterID)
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
                + "of another cluster. To join this one, delete \(config.dataDirectory)/member; "
                + "to keep the data, remove --join")
    }
}

extension ServerConfig {
    var replacementFile: ReplacementFile {
        ReplacementFile(
            directory: DataDirectory(root: dataDirectory, walDirectory: walDirectory),
            files: PosixFileSystem())
    }
}
