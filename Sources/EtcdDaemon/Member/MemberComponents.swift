//  The shared components of a running member.

import EtcdBackend
import EtcdBackup
import EtcdConfig
import EtcdFrontEnd
import EtcdGRPC
import EtcdGRPCProxy
import EtcdHTTP
import EtcdMembership
import EtcdNet
import EtcdServer
import EtcdTransport
import Logging
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

struct MemberComponents: Sendable {
    let replica: Replica
    let transport: PeerTransport
    let loops: EventLoops
    let client: HTTPClient
    let queries: ClusterQueries
    let clock: SystemClock
    let mailboxes: RoleMailboxes
    let background: BackgroundThreads
    // Separate threads for slow work: sending or backing up a database must not delay the other
    // kinds.
    let passwords = BackgroundThreads()
    /// Also for defragmentation.
    let scans = BackgroundThreads(count: 1)
    let reads = BackgroundThreads()
    /// Encodes long responses. Apart from `reads`, whose work may take seconds. Only these threads
    /// yield, because the others hold the lock of the key index, for which all roles may wait.
    let responses = BackgroundThreads(startsLater: true, yields: true)
    /// More threads than processors, because they wait for the disk.
    let coldReads = BackgroundThreads(count: 16, startsLater: true)
    /// For syncs of the database, one per commit.
    let syncs = BackgroundThreads(count: 1)
    let handler: RequestHandler
    let relay: PeerRelay
    let health = HealthService()
    let statistics: TransportStatistics
    let services: HTTPServices
    let v3Methods: MethodRegistry
    let audit: AuditLog?
    /// A thread of its own, so that no client can delay the audit log by slow work.
    let auditWriter: BackgroundThreads
    /// `nil` without scheduled backups.
    let backupMetrics: BackupMetrics?
    /// `nil` without distributed tracing.
    let traces: TraceExporter?
    let routerSettings: HTTPRouter.Settings
    let memoryMonitor: ClientMemoryMonitor

    var members: MemberDirectory { replica.members }

    init(
        replica: Replica, transport: PeerTransport, loops: EventLoops, client: HTTPClient,
        queries: ClusterQueries, clock: SystemClock, mailboxes: RoleMailboxes,
        background: BackgroundThreads, audit: AuditLog?, auditWriter: BackgroundThreads,
        tls: MemberTLS, config: ServerConfig, log: LogSink, logger: Logger
    ) throws {
        self.replica = replica
        self.transport = transport
        self.loops = loops
        self.client = client
        self.queries = queries
        self.clock = clock
        self.mailboxes = mailboxes
        self.background = background
        handler = replica.makeRequestHandler(
            consensus: mailboxes.consensusPort, apply: mailboxes.applyPort,
            pools: BlockingWorkPools(
                passwords: passwords, scans: scans, reads: reads, coldReads: coldReads),
            connectivity: TransportConnectivity(transport: transport))
        statistics = TransportStatistics(
            transport: transport, status: replica.status, clock: clock)
        let httpMetrics = HTTPMetrics()
        let memoryMonitor = ClientMemoryMonitor { client, kind in
            logger.warning(
                "client exceeds its share of memory; serving it more slowly",
                metadata: [
                    "remote-addr": "\(client)", "kind": "\(kind.rawValue)",
                    "limit-bytes": "\(kind.bytesMax)",
                ])
        }
        self.memoryMonitor = memoryMonitor
        let dispatchers = ReplyDispatchers(loops.all)
        relay = PeerRelay(queries: queries, transport: transport, handler: handler, loops: loops)
        self.audit = audit
        self.auditWriter = auditWriter
        if config.featureGates.contains(.stopGRPCServiceOnDefrag) {
            health.followDefragmentation(of: handler, logger: logger)
        }
        let backupMetrics = config.backup.map {
            BackupMetrics(intervalNanoseconds: $0.intervalNanoseconds)
        }
        self.backupMetrics = backupMetrics
        let tracer = config.tracing.map {
            Tracer(samplesPerMillion: $0.samplesPerMillion, clock: clock)
        }
        if let tracer, let settings = config.tracing {
            traces = try TraceExporter(tracer, settings, loop: loops.next(), logger: logger)
        } else {
            traces = nil
        }
        let limits = RequestLimits(config, now: clock.monotonic())
        let methods = MethodRegistry(
            V3Services.methods(
                handler, relay: relay, background: background, health: health),
            memberStatus: handler,
            dispatchers: dispatchers,
            measuresDurations: config.metrics == .extensive,
            supervision: AuditInterceptor(trail: audit, limits: limits, handler: handler),
            slowCalls: SlowCallLog(
                limitNanoseconds: config.warningUnaryNanoseconds, handler: handler,
                logger: logger, reportsAll: { log.isDebugging },
                timeText: TimestampText.microseconds),
            background: responses, tracer: tracer)
        v3Methods = methods
        var services = HTTPServices(
            handler: handler, dispatchers: dispatchers, ownStatistics: statistics,
            leaderStatistics: statistics,
            metrics: MemberComponents.metricsPage(
                replica, transport, httpMetrics, methods, backupMetrics, memoryMonitor,
                audit: audit, tls: tls, enabled: config.featureGates),
            httpMetrics: httpMetrics,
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
        if config.console != .off {
            services.console = ConsoleSettings(
                allowsChanges: config.console == .readWrite, peers: relay)
        }
        self.services = services
        routerSettings = HTTPRouter.Settings(
            hostWhitelist: config.hostWhitelist, crossOrigins: config.cors,
            servesV2: config.enableV2, isV2Open: config.isV2Open)
    }

    /// Returns the handler of the client listeners.
    func clientHandler() -> any HTTPHandler {
        let router = HTTPRouter(settings: routerSettings, surface: .clients, services: services)
        guard let audit else { return router }
        return AuditedHandler(router, trail: audit, handler: handler)
    }

    private static func metricsPage(
        _ replica: Replica, _ transport: PeerTransport, _ http: HTTPMetrics,
        _ methods: MethodRegistry, _ backups: BackupMetrics?, _ memory: ClientMemoryMonitor,
        audit: AuditLog?, tls: MemberTLS, enabled: Set<FeatureGate>
    ) -> MetricsPage {
        MetricsPage([
            { text in
                replica.metrics.write(
                    into: &text, status: replica.status, members: replica.members,
                    pending: replica.registry.count,
                    serverVersion: replica.configuration.serverVersion)
                text.family(
                    "etcd_swift_version", "Which etcd-swift is running.", type: "gauge",
                    [("version=\"\(ProgramVersion.own)\"", 1)])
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
                            enabled.contains(gate) ? 1 : 0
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
            { text in http.write(into: &text) },
            { text in methods.write(into: &text) },
            { text in text.write(memory) },
            { text in audit?.write(into: &text) },
            { text in tls.write(into: &text) },
            { text in backups?.write(into: &text) },
            { text in ProcessStatistics.write(into: &text) },
            { text in ProxyCounters().write(into: &text, cachedResponses: 0) },
        ])
    }

    func memberQueries() -> MemberQueries { MemberQueries(handler: handler, loop: loops.next()) }

    /// Reads the database into the page cache, since a start reads little of it. Returns early if
    /// the task is cancelled.
    func preloadDatabase() async {
        let views = replica.v3.backend
        var next: Int? = 0
        while let offset = next, !Task.isCancelled {
            next = try? await background.pool.runIfActive { views.preload(from: offset) }
        }
    }

    /// Whether the thread of the roles makes progress.
    func isConsensusAlive() -> Bool {
        Liveness.isAlive(
            lastTick: replica.status.lastTickAt, waiting: mailboxes.consensus.count,
            now: clock.monotonic())
    }
}
