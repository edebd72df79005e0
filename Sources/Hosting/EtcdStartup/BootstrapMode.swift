//  How a member starts: from its data directory, as an initial member of a new cluster, or by
//  joining a running one. Decided before any file is written.

import EtcdAdmission
package import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
package import EtcdHTTPServer
package import EtcdMembership
import EtcdNet
package import EtcdService
package import EtcdTransport
package import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

package enum BootstrapMode: Sendable {
    /// Everything is read from the data directory; cluster settings are ignored.
    case restart
    case newCluster(local: Member, initialMembers: [Member])
    /// `known` are the members according to the running cluster, including this one.
    case existingCluster(local: Member, known: [Member], clusterID: UInt64)
}

/// Requests the state of existing members, and rejects settings that would create a second cluster.
package struct BootstrapDecision: Sendable {
    /// Serves the peer and metrics ports until the caller drains the listeners.
    package typealias Serve =
        @Sendable (_ peers: any HTTPHandler, _ metrics: any HTTPHandler) async throws -> [Listeners]

    let config: ServerConfig
    let discovery: ClusterDiscovery
    let queries: ClusterQueries
    let ownVersion: SemanticVersion
    let logger: Logger
    let serve: Serve
    /// The timeout for each address. It is short, because the other members of a new cluster may
    /// not run yet.
    private static let requestTimeout = TimeAmount.seconds(1)
    static let joinTimeout = TimeAmount.seconds(3)

    package init(
        _ config: ServerConfig, queries: ClusterQueries, systemd: ServiceManager, logger: Logger,
        serve: @escaping Serve
    ) {
        self.config = config
        self.queries = queries
        self.logger = logger
        self.serve = serve
        discovery = ClusterDiscovery(
            config: config, loop: queries.loop, systemd: systemd, logger: logger)
        ownVersion = config.serverVersion
    }

    /// Returns how the member starts. May wait for a discovery service, and add the member to a
    /// running cluster. Throws `BootstrapError` or `DiscoveryClusterFull`.
    package func decide(hasLog: Bool) async throws -> BootstrapMode {
        if hasLog { return .restart }
        if let rejoin = try config.rejoin() {
            let expected = ClusterFormation.initialMembers(
                config.initialCluster.map { ($0.name, $0.url.text) }, token: "")
            return try await formOrJoin(expected: expected, origin: .returning(rejoin))
        }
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
        if config.formsOrJoins {
            let id = try FounderFile(directory: DataDirectory(config), files: PosixFileSystem())
                .id(at: local.peerURLs, seed: SystemEntropy.seed())
            return try await formOrJoin(expected: configured, origin: .empty(id))
        }
        return config.isNewCluster
            ? try await create(local, configured) : try await join(local, configured)
    }

    /// Rejects a first start of a member that the others already know with its data.
    private func create(_ local: Member, _ initialMembers: [Member]) async throws(BootstrapError)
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
        if await hasRun(local.id, accordingTo: others) { throw .emptied(local.id, config) }
        return .newCluster(local: local, initialMembers: initialMembers)
    }

    /// Asks all peers, because one that lags or was emptied as well cannot tell.
    private func hasRun(_ id: MemberID, accordingTo peers: [String]) async -> Bool {
        await queries.states(at: peers, timeout: Self.requestTimeout).values
            .contains { $0.cluster?.hasRun(id) == true }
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

    private func join(_ local: Member, _ configured: [Member]) async throws -> BootstrapMode {
        let others = configured.filter { $0.id != local.id }.flatMap(\.peerURLs)
        guard
            let running = await queries.members(
                from: others, timeout: BootstrapDecision.joinTimeout)
        else {
            throw BootstrapError(
                description: "cannot fetch cluster info from peer urls: could not retrieve "
                    + "cluster information from the given URLs: "
                    + (others + others.compactMap(HostLookup.problem)).joined(separator: ", ")
                    + ". Check that one of these members runs, and the firewall and the peer "
                    + "certificates")
        }
        let known = try await match(configured, running.members)
        guard let joined = known.first(where: { $0.name == config.name }) else {
            throw BootstrapError(
                description: "couldn't find local name \"\(config.name)\" among the members of "
                    + "the running cluster")
        }
        try await checkNotRunning(joined, clusterID: running.clusterID)
        try await checkVersions(others)
        if await hasRun(joined.id, accordingTo: others) || running.hasRun(joined.id) {
            try rejectForce()
            logger.warning(
                "this member has run before and has no data; returning under a new id",
                metadata: [
                    "former-member-id": "\(joined.id)", "data-dir": "\(config.dataDirectory)",
                ])
            let rejoin = Rejoin(
                formerID: joined.id, clusterID: running.clusterID, peerURLs: others,
                isLearner: joined.isLearner, isLimited: true)
            try rejoin.write(to: DataDirectory(config), in: PosixFileSystem())
            return try await formOrJoin(expected: configured, origin: .returning(rejoin))
        }
        return try existingCluster(joined, known, clusterID: running.clusterID)
    }

    /// Rejects settings that were copied from a running member, whose id this process would take.
    func checkNotRunning(_ local: Member, clusterID: UInt64) async throws(BootstrapError) {
        for url in local.peerURLs {
            let process = await queries.process(
                at: url, member: local.id, clusterID: clusterID, timeout: Self.requestTimeout)
            if process == nil { continue }
            throw BootstrapError(
                description: "member \(local.title) is already running at \(url). To add a member, "
                    + "give it its own --name and peer URLs, and use --join")
        }
    }

    /// Returns the mode of a member that the running cluster lists, and logs that it joins.
    func existingCluster(_ local: Member, _ known: [Member], clusterID: UInt64)
        throws(BootstrapError) -> BootstrapMode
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

    /// Returns the running members with the configured names. Compares their peer URLs as texts,
    /// and if that fails, by the addresses of their hosts.
    private func match(_ configured: [Member], _ running: [Member]) async throws(BootstrapError)
        -> [Member]
    {
        do throws(FormationError) {
            return try ClusterFormation.match(configured: configured, running: running)
        } catch {
            if configured.count != running.count {
                throw BootstrapError(
                    description: "\(error.description). Use the settings that etcdctl member add "
                        + "prints, or --join, which needs neither")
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

    /// Rejects a cluster whose version this member cannot join. Passes if no member reports one.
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
                + "\(joinable.lowerBound) to \(joinable.upperBound). Set --emulated-version "
                + "\(cluster.majorMinor), or use a program of that release")
    }
}

extension ServerConfig {
    /// Like etcd 3.6, rejects a cluster with more learners than `--max-learners`.
    func checkLearners(among members: [Member]) throws(BootstrapError) {
        let count = members.count(where: \.isLearner)
        if count <= maxLearners { return }
        throw BootstrapError(
            description: "membership: too many learner members in cluster: it has \(count), but "
                + "--max-learners is \(maxLearners). Set the value that the other members have, at "
                + "least \(count)")
    }
}
