//  How a member starts: from its data directory, as an initial member of a new cluster, or by
//  joining a running one. Decided before any file is written.

import EtcdConfig
import EtcdMembership
import EtcdNet
import EtcdServer
import Logging
import NIOCore
import Raft
import RuntimeCore

enum BootstrapMode: Sendable {
    /// Everything is read from the data directory; cluster settings are ignored.
    case restart
    case newCluster(local: Member, initialMembers: [Member])
    /// `known` are the members according to the running cluster, including this one.
    case existingCluster(local: Member, known: [Member], clusterID: UInt64)
}

/// Requests the state of existing members, and rejects settings that would create a second cluster.
struct BootstrapDecision: Sendable {
    let config: ServerConfig
    let discovery: ClusterDiscovery
    let queries: ClusterQueries
    let ownVersion: SemanticVersion
    let logger: Logger
    /// Serves the peer ports with a handler until the caller drains the listeners.
    let servePeers: @Sendable (any HTTPHandler) async throws -> Listeners
    /// Per address; the other members of a new cluster may not run yet.
    private static let requestTimeout = TimeAmount.seconds(1)
    static let joinTimeout = TimeAmount.seconds(3)

    /// Throws `BootstrapError` or `DiscoveryClusterFull`.
    func decide(hasLog: Bool) async throws -> BootstrapMode {
        if hasLog { return .restart }
        if let join = config.join { return try await self.join(join) }
        let configured = ClusterFormation.initialMembers(
            try await discovery.run().map { ($0.name, $0.url.text) },
            token: config.initialClusterToken)
        guard let local = configured.first(where: { $0.name == config.name }) else {
            throw BootstrapError(
                description: "couldn't find local name \"\(config.name)\" in the initial cluster "
                    + "configuration")
        }
        if let twin = Dictionary(grouping: configured, by: \.id).values.first(where: {
            $0.count > 1
        }) {
            let names = twin.map(\.name).joined(separator: ", ")
            throw BootstrapError(
                description: "initial cluster names \(names) share their peer URLs")
        }
        return config.isNewCluster
            ? try await found(local, configured) : try await join(local, configured)
    }

    private func found(_ local: Member, _ initialMembers: [Member]) async throws(BootstrapError)
        -> BootstrapMode
    {
        // Members that have just registered with a discovery service have no running cluster yet.
        if case .service = config.discovery {
            return .newCluster(local: local, initialMembers: initialMembers)
        }
        if case .registry = config.discovery {
            return .newCluster(local: local, initialMembers: initialMembers)
        }
        if config.discovery == nil { try await checkAdvertised(local) }
        let others = initialMembers.filter { $0.id != local.id }.flatMap(\.peerURLs)
        let running = await queries.members(from: others, timeout: BootstrapDecision.requestTimeout)
        if let twin = running?.members.first(where: { $0.id == local.id }),
            !twin.clientURLs.isEmpty
        {
            throw BootstrapError(
                description: "member \(local.id) has already been bootstrapped: the other "
                    + "members know it, but its data directory is empty. Remove the member "
                    + "and add it again, then start it with --initial-cluster-state existing")
        }
        return .newCluster(local: local, initialMembers: initialMembers)
    }

    /// Checks advertised URLs that the settings check skipped because a host had no address yet.
    private func checkAdvertised(_ local: Member) async throws(BootstrapError) {
        let advertised = config.initialAdvertisePeerURLs.map(\.text)
        if Set(advertised) == Set(local.peerURLs) { return }
        let isSame = await HostNames.comparison(of: advertised + local.peerURLs, logger: logger)
        let missing = local.peerURLs.filter { url in !advertised.contains { isSame($0, url) } }
        if missing.isEmpty { return }
        throw BootstrapError(
            description: "--initial-cluster has "
                + missing.map { "\(local.name)=\($0)" }.joined(separator: ",")
                + " but missing from --initial-advertise-peer-urls="
                + advertised.joined(separator: ","))
    }

    private func join(_ local: Member, _ configured: [Member]) async throws(BootstrapError)
        -> BootstrapMode
    {
        let others = configured.filter { $0.id != local.id }.flatMap(\.peerURLs)
        guard
            let running = await queries.members(
                from: others, timeout: BootstrapDecision.joinTimeout)
        else {
            throw BootstrapError(
                description: "cannot fetch cluster info from peer urls: could not retrieve "
                    + "cluster information from the given URLs: "
                    + others.joined(separator: ", "))
        }
        let known = try await match(configured, running.members)
        guard let joined = known.first(where: { $0.name == config.name }) else {
            throw BootstrapError(
                description: "couldn't find local name \"\(config.name)\" among the members of "
                    + "the running cluster")
        }
        try await checkNotRunning(joined, clusterID: running.clusterID)
        try await checkVersions(others)
        return try enter(joined, known, clusterID: running.clusterID)
    }

    /// Rejects settings that were copied from a running member, whose id this process would take.
    func checkNotRunning(_ local: Member, clusterID: UInt64) async throws(BootstrapError) {
        for url in local.peerURLs {
            let occupant = await queries.occupant(
                of: url, member: local.id, clusterID: clusterID, process: nil,
                timeout: BootstrapDecision.requestTimeout)
            if occupant == nil { continue }
            throw BootstrapError(
                description: "member \(local.title) is already running at \(url). To add a member, "
                    + "give it its own --name and peer URLs, and use --join")
        }
    }

    func enter(_ local: Member, _ known: [Member], clusterID: UInt64) throws(BootstrapError)
        -> BootstrapMode
    {
        try config.checkLearners(among: known)
        logger.info(
            "joining a running cluster",
            metadata: [
                "local-member-id": "\(local.id)",
                "cluster-id": "\(String(clusterID, radix: 16))",
            ])
        return .existingCluster(local: local, known: known, clusterID: clusterID)
    }

    private func match(_ configured: [Member], _ running: [Member]) async throws(BootstrapError)
        -> [Member]
    {
        do throws(FormationError) {
            return try ClusterFormation.match(configured: configured, running: running)
        } catch {
            if configured.count != running.count {
                throw BootstrapError(description: error.description)
            }
        }
        let isSame = await HostNames.comparison(
            of: (configured + running).flatMap(\.peerURLs), logger: logger)
        do throws(FormationError) {
            return try ClusterFormation.match(
                configured: configured, running: running, sameAddress: isSame)
        } catch {
            throw BootstrapError(description: error.description)
        }
    }

    func checkVersions(_ urls: [String]) async throws(BootstrapError) {
        guard
            let versions = await queries.versions(
                from: urls, timeout: BootstrapDecision.joinTimeout),
            let cluster = versions.cluster
        else { return }
        let isDowngrading = await queries.isDowngrading(
            from: urls, timeout: BootstrapDecision.joinTimeout)
        let joinable = ownVersion.joinableClusters(isDowngrading: isDowngrading)
        if joinable.contains(cluster) { return }
        throw BootstrapError(
            description: "incompatible with current running cluster: it runs version \(cluster)"
                + (isDowngrading ? " and is being downgraded" : "") + ", this member can join "
                + "\(joinable.lowerBound) to \(joinable.upperBound)")
    }
}

extension ServerConfig {
    /// Like etcd 3.6, rejects a cluster with more learners than `--max-learners`.
    func checkLearners(among members: [Member]) throws(BootstrapError) {
        let count = members.count(where: \.isLearner)
        if count <= maxLearners { return }
        throw BootstrapError(
            description: "membership: too many learner members in cluster: it has \(count), but "
                + "--max-learners is \(maxLearners)")
    }
}
