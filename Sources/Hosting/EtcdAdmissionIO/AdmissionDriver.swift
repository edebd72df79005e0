//  Performs the network and file operations that `Admission` asks for. It makes no decisions.

package import EtcdAdmission
package import EtcdClient
package import EtcdConfig
package import EtcdDataDirectory
import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdMembership
import EtcdNet
package import EtcdProcessSupport
import EtcdProto
import EtcdStateMachine
package import EtcdTransport
package import Logging
package import NIOCore
import NIOHTTP1
package import Raft
package import RuntimeCore
import RuntimePosix

/// The operations of `Admission` that need the components of the whole member process.
package protocol AdmissionHost {
    /// Serves the peer and metrics ports until `open` is called. Does nothing if they are served
    /// already, also by the replica.
    mutating func listen(peers: any HTTPHandler, metrics: any HTTPHandler) async throws
    /// Opens or creates the member's files, and creates its replica without starting it.
    ///
    /// - Parameter joined: the version of the cluster, if the member is new and joins one.
    mutating func open(_ mode: BootstrapMode, joined: SemanticVersion?) async throws -> OpenedMember
    /// Downloads a database with the gRPC call Snapshot, and stores it durably at `path`.
    func saveSnapshot(to path: String, _ settings: ClientSettings, deadline: NIODeadline)
        async throws
}

/// Runs `Admission` in a real process. `Admission` decides whether the process may act as a member,
/// and this type performs its queries: requests to peers, discovery, and opening files.
package struct AdmissionDriver: Sendable {
    private static let versionTimeout = TimeAmount.seconds(3)
    private static let hashTimeout = TimeAmount.minutes(2)
    private static let transferTimeout = TimeAmount.minutes(30)
    /// The length of the SHA-256 digest that follows the database in a response to Snapshot.
    private static let digestBytes = 32

    /// Keeps the claim on the data directory until the process ends.
    private static let directoryLock = Locked<DirectoryLock?>(nil)

    /// Ends that claim and deletes its file, if any. Call it just before the process exits.
    package static func releaseDirectory() { directoryLock.withLock { $0 = nil } }

    package let local: LocalMember
    package let delivery = ExpectedDelivery()
    package let clients: WaitingPorts
    package let localSockets: LocalSocketHandler
    let config: ServerConfig
    package let queries: ClusterQueries
    let systemd: ServiceManager
    let links: PeerLinkProbe

    /// - Parameter queries: must not keep idle connections, so that each request resolves the host
    ///   names again.
    package init(
        _ config: ServerConfig, queries: ClusterQueries, clients: WaitingPorts,
        systemd: ServiceManager, logger: Logger
    ) {
        self.config = config
        self.queries = queries
        self.systemd = systemd
        self.clients = clients
        local = LocalMember(
            AdmissionSettings(config), files: PosixFileSystem(), clock: SystemClock(),
            seed: SystemEntropy.seed(), logger: logger)
        localSockets = LocalSocketHandler(local: local)
        links = PeerLinkProbe(
            peerURLs: local.settings.newcomer.peerURLs, serverVersion: config.serverVersion)
    }

    /// Runs `Admission` at startup, until the replica may start or the process must end.
    ///
    /// - Throws: `DiscoveryClusterFull`, and the errors of `host` other than `BootstrapError`.
    package func start(on host: inout some AdmissionHost) async throws -> Admission.Outcome {
        var admission = Admission(local)
        return try await admission.drive { query in
            do {
                if query.needsPeerPort {
                    try await host.listen(
                        peers: AdmissionHandler(self, next: links),
                        metrics: WaitingProbes(local: local))
                }
                switch query {
                case .lockDirectory: return lockDirectory()
                case .reportState:
                    local.reportState()
                    return .done
                case .open(let mode):
                    return .opened(try await host.open(mode, joined: versionToKeep(joining: mode)))
                case .fetchDatabase(let member, let question):
                    return await attempt { try await fetchDatabase(of: member, question, host) }
                default: return try await perform(query)
                }
            } catch let error as BootstrapError {
                return .failed(error)
            }
        }
    }

    /// Runs `Admission` while the replica runs, to watch for a reason to stop the member.
    ///
    /// - Parameter reason: why the replica is about to stop; `nil` if it keeps running.
    /// - Returns: why the process must end; `nil` as soon as the task is cancelled.
    package func run(stopping reason: StopReason? = nil) async -> StopReason? {
        var admission = Admission(local, stopping: reason)
        let outcome = try? await admission.drive { query in
            let response = await unlessCancelled { try? await perform(query) }
            try Task.checkCancellation()
            return response
        }
        if case .stop(let reason)? = outcome { return reason }
        return nil
    }

    /// Runs `Admission` for a member that has caught up. Returns true when it may accept clients,
    /// and false as soon as the task is cancelled.
    ///
    /// - Parameter host: performs the queries that need the backup store or the replica.
    package func awaitService(_ host: (Admission.Query) async -> Admission.Event) async -> Bool {
        var admission = Admission(serving: local)
        let outcome = try? await admission.drive { query in
            switch query {
            case .listStore, .reportLoss, .changeAuth, .refuseClients: return await host(query)
            default: return try await perform(query)
            }
        }
        if case .serve? = outcome { return true }
        return false
    }

    private func perform(_ query: Admission.Query) async throws -> Admission.Event? {
        switch query {
        case .survey(let question): return .survey(await queries.survey(question))
        case .hashes(let urls, let clusterID, let revision):
            return .hashes(await hashes(at: urls, of: clusterID, revision: revision))
        case .discover:
            let discovery = ClusterDiscovery(
                config: config, loop: queries.loop, systemd: systemd, logger: local.logger)
            return .discovered(config.initialMembers(try await discovery.run()))
        case .resolve(let urls):
            return .resolved(await HostNames.comparison(of: urls, logger: local.logger))
        case .checkRelease(let urls): try await checkRelease(of: urls)
        case .checkLogin(let urls): return await attempt { try await checkLogin(at: urls) }
        case .clusterOfJoin:
            let status = try? await JoinClient.withClient(
                config.joining, config, loop: queries.loop
            ) {
                try await $0.status()
            }
            return .clusterID(status?.header?.clusterID)
        case .join(let newcomer): return .joined(try await join(as: newcomer))
        case .announce(let text):
            // `Admission` repeats the announcement every minute, which extends the timeout again.
            systemd.starting(status: text, moreSeconds: 120)
            // While the member only waits for a quorum, clients wait too, as they do with etcd.
            if let situation = local.situation, situation != .noMajority {
                clients.refuseConnections()
            }
            return nil
        case .lockDirectory, .reportState, .open, .fetchDatabase:
            preconditionFailure("\(query) belongs to a startup")
        case .listStore, .reportLoss, .changeAuth, .refuseClients:
            preconditionFailure("\(query) needs the host")
        }
        return .done
    }

    private func lockDirectory() -> Admission.Event {
        let directory = local.settings.directory
        do throws(FileError) {
            let lock = try DirectoryLock(directory.root)
            try directory.checkUnlocked(in: PosixFileSystem())
            Self.directoryLock.withLock { $0 = lock }
            return .done
        } catch {
            return .locked(path: error.path)
        }
    }

    private func attempt(_ body: () async throws -> Void) async -> Admission.Event {
        do {
            try await body()
            return .done
        } catch let error as BootstrapError {
            return .failed(error)
        } catch {
            let situation = (error as? GRPCStatus).map { JoinFailure($0).situation }
            return .failed(
                BootstrapError(
                    description: "\(error)", situation: situation,
                    adviceTopic: AdviceTopic(of: error)))
        }
    }

    // MARK: Releases

    /// Throws if this release cannot join the cluster at these peer URLs because of its version.
    /// Does not throw if no member reports a version.
    func checkRelease(of urls: [String]) async throws(BootstrapError) {
        guard
            let cluster = await queries.versions(from: urls, timeout: Self.versionTimeout)?.cluster
        else { return }
        let isDowngrading = await queries.isDowngrading(from: urls, timeout: Self.versionTimeout)
        let joinable = config.serverVersion.joinableClusters(isDowngrading: isDowngrading)
        if joinable.contains(cluster) { return }
        throw BootstrapError(
            description: "incompatible with current running cluster: it runs version \(cluster)"
                + (isDowngrading ? " and is being downgraded" : "")
                + ", but this member can join only \(joinable.lowerBound) to "
                + "\(joinable.upperBound). Set --emulated-version \(cluster.majorMinor)",
            situation: .wrongSettings)
    }

    /// Returns the version of the running cluster that a new member joins. Returns `nil` for any
    /// other kind of startup, and if no member responds.
    private func versionToKeep(joining mode: BootstrapMode) async -> SemanticVersion? {
        guard config.holdsVersion, case .existingCluster(let own, let known, _) = mode else {
            return nil
        }
        let urls = known.filter { $0.id != own.id && $0.isStarted }.flatMap(\.peerURLs)
        let versions = await queries.versions(from: urls, timeout: Self.versionTimeout)
        return versions?.cluster?.settled ?? versions?.server
    }

    // MARK: Repairs

    private func hashes(at urls: [String], of clusterID: UInt64, revision: Int64) async
        -> [String: HashKVResponse]
    {
        let services = PeerServiceClient(
            client: queries.client, clusterID: clusterID, loop: queries.loop)
        let pending = urls.map {
            services.hashKV(
                HashKVRequest(revision: revision), at: [$0], on: queries.loop,
                timeout: Self.hashTimeout)
        }
        var hashes: [String: HashKVResponse] = [:]
        for (url, hash) in zip(urls, pending) { hashes[url] = try? await hash.get() }
        return hashes
    }

    private func fetchDatabase(of member: Member, _ own: Question, _ host: some AdmissionHost)
        async throws
    {
        let files = PosixFileSystem()
        let path = local.disk.files.receivedDatabase
        try files.createDirectory(parentPath(of: path), permissions: 0o700)
        guard let peerURL = own.urls.first else {
            try await host.saveSnapshot(
                to: path, ClientSettings(member.clientURLs, asMemberWith: config),
                deadline: .now() + Self.transferTimeout)
            let file = try files.open(path, .readWrite, permissions: 0o600)
            defer { file.close() }
            try file.truncate(to: try file.size() - Self.digestBytes)
            return try file.sync()
        }
        let request = HTTPClientRequest(
            method: "POST", origin: peerURL,
            target: "\(DatabaseDelivery.requestPath)\(own.member)",
            headers: [
                AdmissionHandler.clusterHeader: String(own.clusterID, radix: 16),
                DatabaseDelivery.tokenHeader: delivery.begin(),
            ])
        defer { delivery.end() }
        let response = try await queries.client.execute(
            request, on: queries.loop, timeout: Self.transferTimeout, maximumBody: 4_096
        ).get()
        guard response.status == 200 else {
            throw BootstrapError(description: String(buffer: response.body))
        }
        try files.rename(DatabaseRecords.receivedPath(0, in: parentPath(of: path)), to: path)
    }
}

extension Admission.Query {
    /// Whether the process must respond on its peer port from this query on. That is so whenever it
    /// waits for other processes: they may be waiting for it, and a proxy may pass its own request
    /// back to it.
    fileprivate var needsPeerPort: Bool {
        switch self {
        case .lockDirectory, .open: false
        default: true
        }
    }
}

extension AdmissionSettings {
    fileprivate init(_ config: ServerConfig) {
        self.init(directory: DataDirectory(config), newcomer: Newcomer(config.joining, config))
        clusterState = config.formsOrJoins ? .auto : config.isNewCluster ? .new : .existing
        initialMembers = config.initialMembers(config.initialCluster)
        discovers = config.discovery != nil
        forcesNewCluster = config.forceNewCluster
        repairs = config.repairsItself
        repairLimit = config.repairLimit
        platform = .current
    }
}

extension ServerConfig {
    /// The ID that these settings give the member if it bootstraps with the cluster state `new`.
    package var bootstrapID: MemberID {
        let advertised = ClusterFormation.initialMembers(
            initialAdvertisePeerURLs.map { (name, $0.text) }, token: initialClusterToken)
        let own = (initialMembers(initialCluster) + advertised).first { $0.name == name }
        return own?.id ?? MemberID.none
    }

    fileprivate func initialMembers(_ entries: [ClusterEntry]) -> [Member] {
        ClusterFormation.initialMembers(
            entries.map { ($0.name, $0.url.text) }, token: initialClusterToken)
    }
}
