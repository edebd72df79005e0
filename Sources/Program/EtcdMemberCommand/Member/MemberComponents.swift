//  The shared components of a running member.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdAudit
import EtcdAuth
import EtcdBackend
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdGRPC
import EtcdGRPCProxy
import EtcdHTTP
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdMVCC
import EtcdMembership
import EtcdNet
import EtcdPeerServices
import EtcdProcessSupport
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdTLS
import EtcdTransport
import EtcdUsage
import Logging
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

/// Connects a replica to the APIs for clients and peers. `MemberStart` creates it, and
/// `MemberService` runs and ends it.
struct MemberComponents: Sendable {
    let replica: Replica
    let transport: PeerTransport
    let loops: MemberLoops
    let queries: ClusterQueries
    let mailboxes: RoleMailboxes
    let threads: MemberThreads
    let handler: RequestHandler
    let procedures: ProcedureRunner
    let dispatchers: ReplyDispatchers
    let health = HealthService()
    let statistics: TransportStatistics
    let recorder: TimelineRecorder
    let admission: AdmissionDriver
    /// `nil` without scheduled backups.
    let backups: MemberBackups?
    /// `nil` without distributed tracing.
    let traces: TraceExporter?
    let timeline: Timeline
    let fileChecks: FileChecks
    let handshakeCheck: PeerHandshakeCheck
    /// `--require-auth`. A member from `setup` that lacks the setting keeps its protection.
    let requiresAuth: Bool
    private let clock: SystemClock
    private let tls: MemberTLS
    private let audit: MemberAudit?
    private let relay: PeerRelay
    private let peerUsage: PeerUsage
    private let services: HTTPServices
    private let routerSettings: HTTPRouter.Settings

    init(
        replica: Replica, transport: PeerTransport, loops: MemberLoops,
        client: HTTPClient,
        clock: SystemClock, mailboxes: RoleMailboxes, threads: MemberThreads, audit: MemberAudit?,
        tls: MemberTLS, config: ServerConfig, admission: AdmissionDriver, log: LogSink,
        logger: Logger
    ) throws {
        self.replica = replica
        self.transport = transport
        self.loops = loops
        queries = ClusterQueries(client: client, loop: loops.peers.next())
        self.clock = clock
        self.mailboxes = mailboxes
        self.threads = threads
        self.tls = tls
        self.audit = audit
        self.admission = admission
        let auth = replica.v3.auth
        let isFromSetup =
            tls.memberUser != nil
            || auth.isEnabled && auth.userNames.contains { $0.hasPrefix(SetupUser.memberPrefix) }
        requiresAuth = config.admitsRoot && (config.requiresAuth ?? isFromSetup)
        var settings = config.sharedSettings
        if requiresAuth, config.requiresAuth == nil {
            logger.warning("\(MemberTLS.impliedAuthWarning)")
            settings["require-auth"] = ServerConfig.impliedValue
        }
        handler = RequestHandler(
            replica, consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(
                passwords: threads.passwords, scans: threads.scans, reads: threads.reads,
                coldReads: threads.coldReads),
            connectivity: TransportConnectivity(transport: transport),
            needsKnownUser: requiresAuth)
        statistics = TransportStatistics(
            transport: transport, status: replica.status, clock: clock)
        let httpMetrics = HTTPMetrics()
        dispatchers = ReplyDispatchers(loops.clients.all + loops.peers.all)
        relay = PeerRelay(
            queries: queries, transport: transport, handler: handler,
            clientOptions: MemberTLS.optionsForClientPorts(config))
        procedures = ProcedureRunner(
            handler: handler, dispatcher: dispatchers.dispatcher(of: loops.peers.next()),
            relay: relay)
        if config.featureGates.contains(.stopGRPCServiceOnDefrag) {
            health.followDefragmentation(of: handler, logger: logger)
        }
        if let settings = config.backup {
            let metrics = BackupMetrics(
                intervalNanoseconds: settings.intervalNanoseconds,
                recipients: settings.recipients.map(\.bytes))
            backups = MemberBackups(
                settings: settings, metrics: metrics,
                archive: replica.configuration.archive.map {
                    ArchiveStatus(
                        $0, intervalNanoseconds: settings.archiveNanoseconds ?? 0, backups: metrics)
                },
                directory: DataDirectory(config), bootstrapID: config.bootstrapID.rawValue,
                advertisedURLs: (config.initialAdvertisePeerURLs + config.advertiseClientURLs).map(
                    \.text),
                enablesAuth: config.rootPassword != nil || requiresAuth,
                replica: replica, transport: transport, handler: handler,
                loop: loops.clients.next(),
                clock: clock, logger: logger)
        } else {
            backups = nil
        }
        let tracer = config.tracing.map {
            Tracer(
                samplesPerMillion: $0.samplesPerMillion, clock: clock,
                memory: AvailableMemory.shares())
        }
        if let tracer, let settings = config.tracing {
            let service = TracedService(
                name: settings.serviceName, instance: settings.instanceID,
                version: ProgramVersion.own)
            traces = try TraceExporter(
                tracer, service: service, collector: settings.collector.text,
                loop: loops.clients.next(),
                logger: logger)
        } else {
            traces = nil
        }
        timeline = Timeline(
            path: DataDirectory(config).times, in: PosixFileSystem(),
            memory: AvailableMemory.shares())
        recorder = TimelineRecorder(
            timeline, handler: handler, loop: loops.clients.next(), background: threads.background,
            logger: logger)
        let limits = RequestLimits(config, now: clock.monotonic())
        let usage = UsageSurvey(
            handler, loops: loops.clients.all, bytesMax: AvailableMemory.shares().usageBytes)
        peerUsage = PeerUsage(
            usage, handler: handler, queries: queries,
            peers: TransportConnectivity(transport: transport))
        let methods = MethodRegistry(
            V3Services.methods(
                handler, relay: relay, background: threads.background, health: health)
                + HistoryService.methods(handler, timeline)
                + UsageService(handler, survey: usage, peers: peerUsage).methods,
            memberStatus: handler,
            dispatchers: dispatchers,
            measuresDurations: config.metrics == .extensive,
            supervision: AuditInterceptor(trail: audit?.log, limits: limits, handler: handler),
            slowCalls: SlowCallLog(
                limitNanoseconds: config.warningUnaryNanoseconds, handler: handler,
                logger: logger, reportsAll: { log.isDebugging },
                timeText: TimestampText.microseconds),
            background: threads.responses, tracer: tracer,
            accounts: CallAccounts(usage.ledgers, handler: handler))
        fileChecks = FileChecks(config: config, handler: handler)
        handshakeCheck = PeerHandshakeCheck(
            handler: handler, transport: transport, queries: admission.queries, logger: logger)
        var services = HTTPServices(
            handler: handler, dispatchers: dispatchers, ownStatistics: statistics,
            leaderStatistics: statistics,
            metrics: MemberComponents.metricsPage(
                replica, transport, httpMetrics, methods, backups, fileChecks,
                handshakeCheck, audit: audit?.log, tls: tls, local: admission.local,
                handler: handler, config: config, settings: settings),
            httpMetrics: httpMetrics, background: threads.responses,
            grpcHandler: GRPCServer(
                table: methods, dispatchers: dispatchers,
                settings: GRPCServer.Settings(
                    maxRequestBytes: Int(clamping: config.maxRequestBytes))),
            gateway: config.enableGateway
                ? GatewayHandler(
                    table: methods, dispatchers: dispatchers,
                    maxRequestBytes: Int(clamping: config.maxRequestBytes),
                    maxCalls: config.maxConcurrentStreams) : nil)
        services.logLevel = log
        services.processDetails = {
            var info = ProcessDetails.current()
            info.commandLine = Setting.shown(commandLine: info.commandLine)
            return info
        }
        services.limits = limits
        services.peers = relay
        services.ledgers = usage.ledgers
        if config.console != .off {
            services.console = ConsoleSettings(
                allowsChanges: config.console == .readWrite, peers: relay,
                findings: ConsoleFindings(
                    handler: handler, peers: relay, usage: usage, peerUsage: peerUsage,
                    metrics: services.metrics,
                    config: config,
                    background: threads.background))
        }
        self.services = services
        routerSettings = HTTPRouter.Settings(
            hostWhitelist: config.hostWhitelist, crossOrigins: config.cors,
            servesV2: config.enableV2)
        admission.localSockets.serveHealth(
            with: HTTPRouter(settings: routerSettings, surface: .metrics, services: services))
    }

    /// Returns the HTTP handlers for the peer, client and metrics listeners.
    func listenerHandlers() -> MemberListeners.Handlers {
        let router = HTTPRouter(settings: routerSettings, surface: .clients, services: services)
        var clients: any HTTPHandler = router
        if let audit { clients = AuditedHandler(router, trail: audit.log, handler: handler) }
        let peers = PeerHTTPHandler(
            transport: transport, versionJSON: { [handler] in handler.versions.versionJSON() },
            services: ReplicaPeerServices(
                handler: handler, dispatcher: procedures.dispatcher,
                relay: relay, background: threads.reads))
        let metrics = StartProbes(
            status: replica.status,
            next: HTTPRouter(settings: routerSettings, surface: .metrics, services: services))
        return MemberListeners.Handlers(
            peers: AdmissionHandler(
                admission, next: PeerUsageHandler(peerUsage, next: peers),
                running: (transport, handler)),
            clients: clients, metrics: metrics,
            dispatchers: dispatchers, budget: replica.v3.reader.budget,
            database: replica.v3.backend)
    }

    private static func metricsPage(
        _ replica: Replica, _ transport: PeerTransport, _ http: HTTPMetrics,
        _ methods: MethodRegistry, _ backups: MemberBackups?,
        _ files: FileChecks, _ handshakes: PeerHandshakeCheck, audit: AuditLog?, tls: MemberTLS,
        local: LocalMember, handler: RequestHandler, config: ServerConfig,
        settings: [String: String]
    ) -> MetricsPage {
        let settings = settings.sorted { $0.key < $1.key }.map {
            (labels: "name=\"\($0)\",value=\"\($1)\"", value: 1.0)
        }
        return MetricsPage([
            { text in
                replica.metrics.write(
                    into: &text, status: replica.status, members: replica.members,
                    pending: replica.registry.proposalCount,
                    serverVersion: replica.configuration.serverVersion)
                text.family(
                    "etcd_swift_version", "Which etcd-swift is running.", type: "gauge",
                    [("version=\"\(ProgramVersion.own)\"", 1)])
                text.family(
                    ServerConfig.settingMetric, "The settings in which all members should agree.",
                    type: "gauge", settings)
                text.gauge(
                    "etcd_swift_force_new_cluster",
                    "1 if this member was started with --force-new-cluster.",
                    config.forceNewCluster ? 1 : 0)
                text.family(
                    "etcd_server_go_version",
                    "Which Go version server is running with. 1 for 'server_go_version' label "
                        + "with current version.",
                    type: "gauge",
                    [("server_go_version=\"\(ProgramVersion.compiler)\"", 1)])
                text.family(
                    "etcd_server_feature_enabled",
                    "Whether or not a feature is enabled. 1 is enabled, 0 is not.", type: "gauge",
                    FeatureGate.allCases.map { gate in
                        (
                            "name=\"\(gate.rawValue)\",stage=\"\(gate.stage.rawValue)\"",
                            config.featureGates.contains(gate) ? 1 : 0
                        )
                    })
            },
            { text in replica.metrics.write(into: &text, replica.v2State) },
            { text in
                replica.v3.writeMetrics(into: &text)
            },
            { text in
                PeerMetrics.write(
                    transport, local: replica.members.localID, replica.members.snapshot,
                    into: &text)
            },
            { text in
                text.gauge(
                    "etcd_swift_v2_keys_open",
                    "1 if the v2 keys need no credentials, although v3 authentication is enabled.",
                    handler.access.leavesV2KeysOpen ? 1 : 0)
                text.gauge(
                    "etcd_swift_auth_missing",
                    "1 if authentication is disabled, although --require-auth is set.",
                    config.requiresAuth == true && !replica.v3.auth.isEnabled ? 1 : 0)
                handler.authLog.lockedOut.write(into: &text)
            },
            { text in http.write(into: &text) },
            { text in methods.write(into: &text) },
            { text in replica.v3.reader.budget.write(into: &text) },
            { text in audit?.write(into: &text) },
            { text in tls.watch.write(into: &text) },
            { text in AdmissionMetrics(of: local).write(into: &text) },
            { text in files.write(into: &text) },
            { text in handshakes.write(into: &text) },
            { text in backups?.writeMetrics(into: &text) },
            { text in ProcessStatistics.write(into: &text) },
            { text in ProxyCounters().write(into: &text, cachedResponses: 0) },
        ])
    }

    /// Reads the whole database into the page cache, because the startup itself reads little of it.
    /// Returns early if the task is cancelled.
    func preloadDatabase() async {
        let views = replica.v3.backend
        var next: Int? = 0
        while let offset = next, !Task.isCancelled {
            next = try? await threads.background.runIfActive { views.preload(from: offset) }
        }
    }

    /// Transfers the leadership if this member has it. Returns when another member leads, or after
    /// the request timeout.
    func transferLeadership(logger: Logger) async {
        let heartbeat = replica.configuration.heartbeatMilliseconds
        await procedures.run(
            LeadershipTransfer(handler: handler, heartbeatMilliseconds: heartbeat, logger: logger))
    }

    /// Returns whether the consensus, apply and WAL roles all make progress.
    func areRolesAlive() -> Bool {
        Liveness.isAlive(
            lastProgress: replica.status.lastProgressAt, waiting: mailboxes.consensus.count,
            now: clock.monotonic())
    }

    /// Reloads the TLS files, and reopens the audit log.
    func reloadFiles() {
        tls.reload()
        audit?.log.reopen()
    }

    /// Closes the connections to peers, and ends the worker threads. Also ends the event loops,
    /// unless a worker thread is still busy. Call it after the roles have stopped and the listeners
    /// have closed.
    func shutdown() async {
        queries.client.shutdown()
        if await threads.shutdown() { await loops.shutdown() }
        await audit?.finish()
    }
}

extension LogSink: LogLevelControl {}
