//  The phases of a member's startup. The initializer of `MemberService` calls them in order
//  (Startup.md).

import EtcdAdmission
import EtcdAdmissionIO
import EtcdAuth
import EtcdBackup
import EtcdBackupPolicy
import EtcdClient
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdToolSupport
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

/// A member during its startup. It holds the ports, TLS contexts and event loops, and opens the
/// files and creates the components when `Admission` asks for that.
struct MemberStart: AdmissionHost {
    let admission: AdmissionDriver
    /// Set by `open`.
    private(set) var opened:
        (files: OpenedFiles, parts: MemberComponents, listeners: MemberListeners)?
    /// The temporary peer and metrics listeners that serve before the replica exists.
    private var earlyListeners: [Listeners] = []
    private let onRemoval: @Sendable (String) -> Void
    private let log: LogSink
    private let config: ServerConfig
    private let systemd: ServiceManager
    private let clock: SystemClock
    private let logger: Logger
    private let ports: ReservedPorts
    private let loops: MemberLoops
    private let tls: MemberTLS
    private let storage: MemberStorage
    private let tokens: TokenKind
    private let audit: MemberAudit?
    /// The HTTP client of the peer transport, and of other requests of the running member.
    private let client: HTTPClient

    /// Binds the ports, creates the data directory, and opens the audit log.
    ///
    /// Creates no WAL and contacts no other member. So after a failure here, the operator can
    /// correct the settings and start again: no WAL is left behind that would override them.
    ///
    /// - Parameter onRemoval: called when a peer says that this member was removed.
    init(
        _ config: ServerConfig, _ inputs: StartInputs, systemd: ServiceManager, clock: SystemClock,
        log: LogSink,
        logger: Logger, onRemoval: @escaping @Sendable (String) -> Void
    ) throws {
        self.log = log
        self.onRemoval = onRemoval
        self.config = config
        self.systemd = systemd
        self.clock = clock
        self.logger = logger
        // The stored settings keep the flag for the metrics, because the next process will obey it.
        var config = config
        if ProcessRestart.hasIgnoredForce { config.forceNewCluster = false }
        let directory = DataDirectory(config)
        let files = PosixFileSystem()
        let hasWAL = inputs.hasWAL
        StartLog.starting(config, isInitialized: hasWAL, logger: logger)
        if config.forceNewCluster, !hasWAL {
            logger.warning(
                "ignoring --force-new-cluster, because there is no WAL; check the data directory",
                metadata: ["wal-dir": "\(directory.wal)"])
        }
        ports = try ReservedPorts(config, inherited: systemd.inheritedSockets, logger: logger)
        // As with etcd, peers that connect wait for a response. A proxy in front of the port may
        // give up after refused connections.
        try ports.listenForPeers()
        let loops = MemberLoops()
        self.loops = loops
        try DirectoryAccess.create(directory, in: files, logger: logger)
        tls = try inputs.tls.completed(logger: logger)
        let progress = StartProgress(loop: loops.clients.next(), systemd: systemd, logger: logger)
        storage = MemberStorage(config, progress: progress, logger: logger)
        tokens = inputs.tokens
        audit = try config.audit.map { settings throws(FileError) in
            try MemberAudit(settings, loop: loops.clients.next(), clock: clock, logger: logger)
        }
        let source =
            config.memberLocalAddress.isEmpty
            ? nil : try SocketAddress(ipAddress: config.memberLocalAddress, port: 0)
        client = HTTPClient(loops: loops.all, tls: tls.peer, localAddress: source)
        let queries = ClusterQueries(
            client: HTTPClient(
                loops: loops.peers, tls: tls.peer, idleConnectionsMax: 0, localAddress: source),
            loop: loops.peers.next())
        admission = AdmissionDriver(
            config, queries: queries, clients: WaitingPorts(ports.clients), systemd: systemd,
            logger: logger)
    }

    /// Runs `Admission`, and returns when the replica may start. Throws `ProcessRestart` if the
    /// data directory has changed, for example by a repair.
    mutating func awaitAdmission() async throws {
        let local = admission.local
        let systemd = systemd
        let extensions = Task { await systemd.extendStart { local.isRepairing } }
        defer { extensions.cancel() }
        await admission.serveLocalSockets(on: loops.clients)
        do {
            guard case .stop(let reason) = try await admission.start(on: &self) else { return }
            if case .failed(let error) = reason { throw error }
            throw ProcessRestart(ignoresForce: local.ignoresForce)
        } catch let full as DiscoveryClusterFull {
            // Release the ports, because the process continues as a proxy on the same addresses.
            await closeEarlyListeners()
            ports.release()
            throw full
        }
    }

    mutating func listen(peers: any HTTPHandler, metrics: any HTTPHandler) async throws {
        guard earlyListeners.isEmpty, opened == nil else { return }
        let shares = ConnectionShares(descriptors: loops.clients.descriptorsLeft)
        earlyListeners = [
            try await Listeners.open(
                try ports.peers.map { try $0.duplicate() }, loops: loops.peers,
                settings: ListenerSettings(maxConnections: shares.peers),
                memory: .peers, tls: { [tls] in tls.forPeers($0) },
                handler: peers, what: "early peer", logger: logger),
            try await Listeners.open(
                try ports.metrics.map { try $0.duplicate() }, loops: loops.clients,
                settings: ListenerSettings(config, maxConnections: shares.metrics),
                memory: .metrics, tls: { [tls] in tls.forMetrics($0) },
                handler: metrics, what: "probe", logger: logger),
        ]
    }

    /// The ports stay bound, and connections wait in the kernel for the next listeners.
    private mutating func closeEarlyListeners() async {
        for early in exchange(&earlyListeners, with: []) { await early.drain(graceMilliseconds: 0) }
    }

    mutating func open(_ mode: BootstrapMode, joined: SemanticVersion?) async throws -> OpenedMember
    {
        await closeEarlyListeners()
        switch mode {
        // Only `listen` proves that the ports are free, so call it before a new WAL is created.
        case .newCluster, .existingCluster: try ports.listen()
        case .restart: break
        }
        CrashReport.markBusError(at: admission.local.disk.files.busErrorMark)
        let files = try storage.open(mode, joined: joined, tokens: tokens)
        let parts = try assemble(files)
        var conditions = ServiceConditions()
        conditions.hasRootPassword = config.rootPassword != nil
        conditions.requiresAuth = parts.requiresAuth
        conditions.memberUser = parts.requiresAuth ? tls.memberUser : nil
        if let backups = parts.backups, let url = try? backups.openStore().url {
            conditions.store = (url, Bytes(url).shellText, backups.bootstrapID)
        }
        let member = OpenedMember(
            parts.replica, summary: files.summary, handler: parts.handler,
            peers: TransportConnectivity(transport: parts.transport), timeline: parts.timeline,
            conditions: conditions)
        opened = (files, parts, try await listen(parts))
        return member
    }

    func saveSnapshot(to path: String, _ settings: ClientSettings, deadline: NIODeadline)
        async throws
    {
        _ = try await SnapshotSave(path: path, settings: settings, deadline: deadline).run()
    }

    /// Creates the replica, the transport and the APIs. None of them runs yet.
    private func assemble(_ member: OpenedFiles) throws -> MemberComponents {
        let mailboxes = RoleMailboxes()
        let threads = MemberThreads()
        let v2State = member.v2State
        var configuration = ReplicaConfiguration(config, release: member.release)
        configuration.refusesSnapshots = admission.local.disk.record.conflict != nil
        // Without comparisons, nothing would end the refusal.
        if config.compareMilliseconds > 0 {
            configuration.verdict = admission.local.disk.record.verdict
        }
        if config.backup?.archiveNanoseconds != nil { configuration.archive = ArchiveBuffer() }
        let files = PosixFileSystem()
        configuration.outageFile = OutageFile(path: DataDirectory(config).outages, in: files)
        let replica = Replica(
            configuration: configuration,
            localID: member.localID, clusterID: member.clusterID,
            snapshot: member.snapshot.metadata, v2State: v2State, v3: member.v3,
            cluster: member.snapshot.cluster, clock: clock, logger: logger)
        let transport = PeerTransport(
            settings: PeerTransport.Settings(
                localID: member.localID, clusterID: member.clusterID,
                localPeerURLs: config.initialAdvertisePeerURLs.map(\.text),
                serverVersion: member.release, programVersion: ProgramVersion.own,
                v2Keys: {
                    let keys = v2State.reportedStatus
                    return V2KeysCopy(lastChange: keys.lastChange, isCurrent: keys.isCurrent)
                }, lineage: { [v3 = member.v3] in v3.lineageID }),
            members: replica.members, client: client, loop: loops.raft.next(),
            probeLoop: loops.peers.next(), clock: clock,
            delegate: PeerInbox(mailboxes: mailboxes, removed: onRemoval),
            snapshots: SnapshotTransfers(
                files: SnapshotDirectory(
                    path: DataDirectory(config).snapshots, fileSystem: files,
                    check: { try SnapshotDatabaseCheck.check($0, index: LogIndex($1), in: files) }),
                background: threads.background), logger: logger)
        return try MemberComponents(
            replica: replica, transport: transport, loops: loops,
            client: client, clock: clock,
            mailboxes: mailboxes, threads: threads, audit: audit, tls: tls, config: config,
            admission: admission, log: log, logger: logger)
    }

    /// Serves the peer and metrics ports, and warns about settings that weaken authentication.
    private func listen(_ parts: MemberComponents) async throws -> MemberListeners {
        let listeners = try await MemberListeners(
            ports, clients: admission.clients, config, handlers: parts.listenerHandlers(),
            loops: loops, tls: tls,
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

    /// Connects to the peers, and hands the files to the roles, whose threads do not run yet.
    func connect(
        _ member: OpenedFiles, _ parts: MemberComponents,
        onEvent: @escaping @Sendable (ReplicaEvent) -> Void
    ) -> RoleWiring {
        let replica = parts.replica
        let transport = parts.transport
        let committed = member.summary.cluster
        // While the WAL is replayed, do not connect to members that a later entry removes. After
        // `--force-new-cluster` on a copied directory, these are the peers of the original member.
        let add: @Sendable (Member) -> Void = {
            if !committed.isRemoved($0.id) { transport.add($0) }
        }
        for peer in member.snapshot.cluster.members { add(peer) }
        if case .existingCluster(_, let known, _) = member.mode {
            for peer in known { transport.add(peer) }
        }
        let directory = DataDirectory(config)
        replica.status.retention.sharesDisk =
            PosixFileSystem().shareSpace(directory.wal, directory.snapshots)
        return RoleWiring(
            replica: replica, mailboxes: parts.mailboxes, opened: member.log.take(),
            database: member.database.take(), clock: clock, seed: SystemEntropy.seed(),
            connectivity: TransportConnectivity(transport: transport), loops: loops.all,
            listeners: RoleRouter.Listeners(
                send: { transport.send($0, databases: replica.databases) },
                background: parts.threads.scans, snapshots: parts.threads.reads,
                syncs: parts.threads.syncs,
                walReads: parts.threads.walReads, files: PosixFileSystem(),
                peers: { change in
                    switch change {
                    case .add(let peer): add(peer)
                    case .update(let peer): transport.update(peer)
                    case .remove(let id): transport.remove(id)
                    case .replaceAll(let members): transport.replaceAll(members)
                    }
                }, event: onEvent))
    }

    /// Throws if the feature gate `InitialCorruptCheck` is enabled, and a peer has different keys
    /// at the same revision.
    func checkCorruption(of member: OpenedFiles, _ parts: MemberComponents) async throws {
        // A member that creates a new cluster has no peers to compare with.
        guard config.featureGates.contains(.initialCorruptCheck),
            member.mode == .restart(forcesNewCluster: false)
        else { return }
        let check = KeyComparison(
            atStartupAmong: member.summary.cluster.members, handler: parts.handler, logger: logger)
        guard let outcome = await parts.procedures.run(check) else { throw CancellationError() }
        guard case .mustNotStart(let reason) = outcome else { return }
        throw BootstrapError(description: reason, situation: .otherData)
    }
}
