//  The phases of a member's start. The initializer of `MemberService` has their order (Startup.md).

import EtcdAuth
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdRequests
import EtcdServer
import EtcdService
import EtcdStartup
import EtcdStateMachine
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

/// Holds what the first phase has acquired. Each method is one of the further phases.
struct MemberStart: Sendable {
    let repair: MemberRepair
    private let config: ServerConfig
    private let systemd: ServiceManager
    private let clock: SystemClock
    private let logger: Logger
    private let hasLog: Bool
    private let ports: ReservedPorts
    private let loops: EventLoops
    private let tls: MemberTLS
    private let storage: MemberStorage
    private let tokens: TokenKind
    private let audit: MemberAudit?
    /// For the transport and the requests of the running member.
    private let client: HTTPClient
    /// Keeps no connections, so that each request resolves the names again.
    private let queries: ClusterQueries

    /// Binds the ports, checks the data directory, and opens every file that the settings name.
    ///
    /// Creates no log and contacts no other member, so that a start that fails here leaves nothing
    /// that would take precedence over the corrected settings.
    init(_ config: ServerConfig, systemd: ServiceManager, clock: SystemClock, logger: Logger) throws
    {
        (self.config, self.systemd, self.clock, self.logger) = (config, systemd, clock, logger)
        FileDescriptors.raiseLimit()
        guard FileDescriptors.limit > Limits.reservedDescriptors else {
            throw BootstrapError(
                description: "file descriptor limit[\(FileDescriptors.limit)] of etcd process is "
                    + "too low; please set higher than \(Limits.reservedDescriptors)")
        }
        let (directory, files) = (DataDirectory(config), PosixFileSystem())
        repair = try MemberRepair(config, systemd: systemd, logger: logger)
        hasLog = try Bootstrap.hasLog(directory, in: files)
        StartLog.starting(config, isInitialized: hasLog, logger: logger)
        ports = try ReservedPorts(config, inherited: systemd.inheritedSockets, logger: logger)
        let loops = EventLoops(count: EventLoops.suitableCount)
        self.loops = loops
        try DataDirectoryCheck.run(directory, in: files, logger: logger)
        // Before requesting information from other members, which would only report that they know
        // this member.
        if !hasLog { try Bootstrap.checkUnused(directory, in: files) }
        tls = try MemberTLS.open(config, logger: logger)
        let progress = StartProgress(loop: loops.next(), systemd: systemd, logger: logger)
        storage = MemberStorage(config, progress: progress, logger: logger)
        tokens = try storage.tokens()
        audit = try config.audit.map { settings throws(FileError) in
            try MemberAudit(settings, loop: loops.next(), clock: clock, logger: logger)
        }
        let source =
            config.memberLocalAddress.isEmpty
            ? nil : try SocketAddress(ipAddress: config.memberLocalAddress, port: 0)
        client = HTTPClient(loops: loops, tls: tls.peer, localAddress: source)
        queries = ClusterQueries(
            client: HTTPClient(
                loops: loops, tls: tls.peer, idleConnectionsMax: 0, localAddress: source),
            loop: loops.next())
    }

    /// Repairs the files if damage is recorded. The client ports stay closed meanwhile, because a
    /// gRPC client keeps using every endpoint that accepts its connection.
    func continueRepair() async throws {
        guard repair.record.damage != nil || repair.record.phase != .idle, hasLog else { return }
        let start = RepairStart(repair, queries: queries, decision: decision)
        if let failure = try await start.recordedFailure() { try await repairFiles(after: failure) }
    }

    /// Throws `ProcessRestart` when the files are usable, and otherwise why they are not.
    private func repairFiles(after failure: BootstrapError) async throws -> Never {
        guard let damage = failure.damage, hasLog else { throw failure }
        var listeners: [Listeners] = []
        defer { withExtendedLifetime(listeners) {} }
        var start = RepairStart(repair, queries: queries, decision: decision)
        try await start.run(damage, failure: failure) {
            let probes = RepairProbes(repair: repair)
            listeners = try await serve(peers: probes, metrics: probes)
        }
        throw ProcessRestart()
    }

    /// Decides whether the member restarts, creates a cluster or joins one.
    func chooseMode() async throws -> BootstrapMode {
        do {
            let mode = try await decision.decide(hasLog: hasLog)
            // Only listening proves that the ports are free, so it must precede the first log.
            if !hasLog { try ports.listen() }
            return mode
        } catch {
            // If the cluster is full, a proxy may use the same ports.
            ports.release()
            throw error
        }
    }

    private var decision: BootstrapDecision {
        BootstrapDecision(config, queries: queries, systemd: systemd, logger: logger) {
            peers, metrics in
            try await serve(peers: peers, metrics: metrics)
        }
    }

    /// Serves the peer and metrics ports before a replica exists.
    private func serve(peers: any HTTPHandler, metrics: any HTTPHandler) async throws -> [Listeners]
    {
        let shares = ConnectionShares(descriptors: FileDescriptors.limit)
        return [
            try await Listeners.open(
                try ports.peers.map { try $0.duplicate() }, loops: loops,
                settings: ListenerSettings(maxConnections: shares.peers),
                heldBytesMax: Listeners.peerHeldBytesMax, tls: { tls.forPeers($0) },
                handler: RepairPeerHandler(next: peers, repair: repair), what: "link test",
                logger: logger),
            try await Listeners.open(
                try ports.metrics.map { try $0.duplicate() }, loops: loops,
                settings: ListenerSettings(config, maxConnections: shares.metrics),
                heldBytesMax: Listeners.metricsHeldBytesMax, tls: { tls.forMetrics($0) },
                handler: metrics, what: "probe", logger: logger),
        ]
    }

    /// Opens or creates the log and the database, and repairs them if they are damaged.
    func restore(_ mode: BootstrapMode) async throws -> RestoredMember {
        do throws(BootstrapError) {
            let member = try await storage.restore(mode, decision: decision, tokens: tokens)
            ProcessRestart.dropForce()
            return member
        } catch {
            try await repairFiles(after: error)
        }
    }

    /// Creates the replica, the transport and the APIs. None of them runs yet.
    ///
    /// - Parameter onStop: called when a peer says that this member was removed, or has run before.
    func assemble(
        _ member: RestoredMember, log: LogSink, onStop: @escaping @Sendable (StopReason) -> Void
    ) throws -> MemberComponents {
        let (mailboxes, threads, v2State) = (RoleMailboxes(), MemberThreads(), member.v2State)
        var configuration = ReplicaConfiguration(config, release: member.release)
        configuration.wasAhead = repair.record.wasAhead
        let replica = Replica(
            configuration: configuration,
            localID: member.localID, clusterID: member.clusterID,
            snapshot: member.snapshot.metadata, v2State: v2State, v3: member.v3,
            cluster: member.snapshot.cluster, clock: clock, logger: logger)
        let files = PosixFileSystem()
        let inbox: any PeerTransportDelegate = PeerInbox(mailboxes: mailboxes) {
            onStop(.removed($0))
        }
        let check = FirstContactCheck(member, config: config, queries: queries, inbox: inbox) {
            onStop(.failed($0))
        }
        let transport = PeerTransport(
            settings: PeerTransport.Settings(
                localID: member.localID, clusterID: member.clusterID,
                localPeerURLs: config.initialAdvertisePeerURLs.map(\.text),
                serverVersion: member.release, programVersion: ProgramVersion.own,
                v2Keys: {
                    V2KeysCopy(lastChange: v2State.lastChange, isCurrent: v2State.isCurrent)
                }, history: { [v3 = member.v3] in v3.historyID }),
            members: replica.members, client: client, loops: loops.all, clock: clock,
            delegate: check ?? inbox,
            snapshots: SnapshotTransfers(
                files: SnapshotDirectory(
                    path: DataDirectory(config).snapshots, fileSystem: files,
                    check: { try SnapshotDatabaseCheck.check($0, index: LogIndex($1), in: files) }),
                background: threads.background.pool), logger: logger)
        return try MemberComponents(
            replica: replica, logEnd: member.logEnd, transport: transport, loops: loops,
            client: client, clock: clock,
            mailboxes: mailboxes, threads: threads, audit: audit, tls: tls, config: config,
            repair: repair, log: log, logger: logger)
    }

    /// Serves the peer and metrics ports, and warns about weak protection of the users.
    func listen(_ parts: MemberComponents) async throws -> MemberListeners {
        let listeners = try await MemberListeners(
            ports, config, handlers: parts.listenerHandlers(), loops: loops, tls: tls,
            logger: logger)
        let auth = parts.replica.v3.auth
        auth.warnAboutSimpleTokens(logger)
        if auth.isEnabled, let url = config.openPeerURLs.first {
            logger.warning(
                "users are enabled, but the peer port needs no certificate",
                metadata: ["peer-url": "\(url)", "risk": "\(ServerConfig.peerPortPower)"])
        }
        return listeners
    }

    /// Waits until this process may act as the member, and throws if it is a copy of it.
    ///
    /// - Returns: the check to repeat while the member runs, if the identity is only assumed.
    func checkIdentity(of member: RestoredMember, transport: PeerTransport) async throws
        -> IdentityCheck?
    {
        guard hasLog else { return nil }
        try await RestoreCheck(member, queries: queries)?.wait(systemd: systemd, logger: logger)
        let check = IdentityCheck(
            member, config: config, process: transport.process, queries: queries)
        return try await check.wait(systemd: systemd, logger: logger) ? nil : check
    }

    /// Throws if a peer proves that the log has lost what this member has acknowledged.
    func checkLog(of member: RestoredMember) async throws {
        if hasLog { try await repair.checkLog(of: member, queries: queries) }
    }

    /// Connects to the peers, and hands the files to the roles, whose threads do not run yet.
    func connect(
        _ member: RestoredMember, _ parts: MemberComponents,
        onEvent: @escaping @Sendable (ReplicaEvent) -> Void
    ) -> RoleWiring {
        let (replica, transport, committed) = (parts.replica, parts.transport, member.committed)
        // The replay of the log must not connect to members that a later entry removes: after
        // `--force-new-cluster` on a copy, they are the peers of the original.
        let add: @Sendable (Member) -> Void = {
            if !committed.isRemoved($0.id) { transport.add($0) }
        }
        for peer in member.snapshot.cluster.members { add(peer) }
        if case .existingCluster(_, let known, _) = member.mode {
            for peer in known { transport.add(peer) }
        }
        return RoleWiring(
            replica: replica, mailboxes: parts.mailboxes, opened: member.log.take(),
            database: member.database.take(), clock: clock, seed: SystemEntropy.seed(),
            connectivity: TransportConnectivity(transport: transport),
            listeners: RoleRouter.Listeners(
                send: { transport.send($0, databases: replica.databases) },
                background: parts.threads.scans, syncs: parts.threads.syncs,
                peers: { change in
                    switch change {
                    case .add(let peer): add(peer)
                    case .update(let peer): transport.update(peer)
                    case .remove(let id): transport.remove(id)
                    case .replaceAll(let members): transport.replaceAll(members)
                    }
                }, event: onEvent))
    }

    /// With the gate `InitialCorruptCheck`, throws if a peer has other keys at the same revision.
    func checkCorruption(of member: RestoredMember, _ parts: MemberComponents) async throws {
        // A member that creates a new cluster has no peers to compare with.
        guard config.featureGates.contains(.initialCorruptCheck), hasLog, !config.forceNewCluster
        else { return }
        let check = InitialCorruptionCheck(
            among: member.applied.members, handler: parts.handler, logger: logger)
        guard let outcome = await parts.procedures.run(check) else { throw CancellationError() }
        try outcome.get()
    }
}
