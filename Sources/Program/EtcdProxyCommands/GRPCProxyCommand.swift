//  `grpc-proxy start`: serves the v3 API in front of a cluster.

package import CommandLineParser
import EtcdClient
import EtcdConfig
import EtcdGRPCProxy
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdLogging
import EtcdNet
import EtcdProcessSupport
import EtcdProxy
import EtcdTLS
import Glibc
import Logging
import NIOCore
import RuntimeCore
import RuntimePosix

package enum GRPCProxyCommand {
    package static let entry = ToolCommand(
        use: "grpc-proxy", short: "Run the gRPC proxy.", subcommands: [startEntry])

    private static let startEntry = ToolCommand(
        use: "start [options]",
        short: "Run a proxy for the v3 API. It shares watches and keep-alives among "
            + "clients, caches serializable reads, and can add a prefix to all keys.",
        example: """
              # Serve clients on 127.0.0.1:23790, in front of three members
              etcd-swift grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
            """,
        flags: GRPCProxyOptions.flags)

    /// How long a shutdown waits for responses in progress.
    private static let drainMilliseconds: UInt64 = 2_000

    /// Runs the proxy until the process receives a signal to stop.
    ///
    /// - Parameter arguments: the arguments after `grpc-proxy`.
    /// - Returns: the exit code.
    package static func run(arguments: [String]) async -> Int32 {
        signal(SIGPIPE, SIG_IGN)
        StartSignals.trap()
        switch GRPCProxyOptions.parse(arguments) {
        case .help(let text):
            FileDescriptors.write(text, to: STDOUT_FILENO)
            return 0
        case .failure(let text):
            QueuedLog.reportFailure(text)
            return 1
        case .start(let options, let listener, let notices):
            let logger = Logger.forCommands(level: options.isDebugging ? .debug : .info)
            StartSignals.report(logger)
            for notice in notices { logger.log(notice) }
            do {
                try await serve(options, listener, logger)
                return 0
            } catch {
                QueuedLog.reportFailure("\(error)\n")
                return 1
            }
        }
    }

    private static func serve(
        _ options: GRPCProxyOptions, _ listener: ServerConfig, _ logger: Logger
    ) async throws {
        if options.wantsProfiles {
            logger.warning("--enable-pprof has no effect here: this program has no Go profiles")
        }
        FileDescriptors.raiseLimit()
        let (host, port) = try GatewayTarget.listenAddress(options.listenAddress)
        let watch = TLSWatch(logger: logger)
        let tls = try listenerTLS(options, listener, host: host, watch, logger)
        let scheme: ConfigURL.Scheme = tls == nil ? .http : .https
        let ports = [
            ReservedPorts.Port(
                socket: try BoundSocket(.tcp(host: host, port: Int(port))), schemes: [scheme])
        ]
        let metricsPorts = try options.metricsURL.map { url in
            ReservedPorts.Port(
                socket: try BoundSocket(.tcp(host: url.host, port: Int(url.port))),
                schemes: [url.scheme])
        }
        AvailableMemory.current.log(to: logger)
        let budget = MemoryBudget(AvailableMemory.shares())
        var cluster = try await self.cluster(options, logger)
        cluster.connection.budget = budget
        let clusterTLS = try MemberTLS.context(cluster.diallingTLS, "cluster", logger)
        watch.add(clusterTLS, side: "cluster")
        let loops = EventLoops(count: EventLoops.suitableCount)
        var pageTLS = cluster.tls
        pageTLS.dials = true
        let requests = HTTPClient(loops: loops, tls: try TLSContext(pageTLS))
        let proxy = GRPCProxy(
            GRPCProxy.Settings(options), cluster: cluster, tls: clusterTLS, requests: requests,
            loops: loops, logger: logger,
            statistics: { text in
                watch.write(into: &text)
                ProcessStatistics.write(into: &text)
            })
        await proxy.prepare()
        let shares = ConnectionShares(descriptors: loops.descriptorsLeft)
        var clientSettings = ListenerSettings(clientsOf: listener, maxConnections: shares.clients)
        clientSettings.origins.followsCORSFlag = false
        let clients = try await Listeners.open(
            ports, loops: loops, settings: clientSettings,
            memory: .clients(budget),
            tls: { _ in tls }, handler: proxy.clientHandler, what: "gRPC proxy client",
            logger: logger)
        let metrics = try await Listeners.open(
            metricsPorts.map { [$0] } ?? [], loops: loops,
            settings: ListenerSettings(maxConnections: shares.metrics),
            memory: .metrics,
            tls: { $0.contains(where: \.isSecure) ? tls : nil }, handler: proxy.pageHandler,
            what: "gRPC proxy metrics", logger: logger)
        let background = Task { await proxy.run() }
        logger.info("started gRPC proxy", metadata: ["address": "\(options.listenAddress)"])
        let systemd = ServiceManager()
        systemd.ready(status: "gRPC proxy on \(options.listenAddress)")
        await systemd.serveUntilSignal(logger: logger) {
            tls?.context.reload()
            clusterTLS.reload()
        }
        background.cancel()
        await background.value
        clients.startDraining()
        proxy.endCalls()
        await clients.drain(graceMilliseconds: drainMilliseconds)
        await metrics.drain(graceMilliseconds: 0)
        proxy.close()
        requests.shutdown()
        try await loops.shutdown()
        logger.info(
            "stop listening gRPC proxy client requests",
            metadata: ["address": "\(options.listenAddress)"])
    }

    /// Returns the TLS settings for connections from clients; `nil` if they do not use TLS.
    private static func listenerTLS(
        _ options: GRPCProxyOptions, _ listener: ServerConfig, host: String, _ watch: TLSWatch,
        _ logger: Logger
    ) throws -> ListenerTLS? {
        var settings = listener.clientTLS
        if settings.isGenerated {
            let generator = GeneratedCertificate(
                dataDirectory: options.dataDirectory, years: listener.selfSignedCertYears,
                logger: logger)
            try generator.provide(&settings, "proxy", hosts: [host])
        }
        if settings.isEmpty {
            if settings.trustedCAFile.isEmpty { return nil }
            throw ValueError("--trusted-ca-file needs --cert-file and --key-file, or --auto-tls")
        }
        MemberTLS.logSettings("gRPC proxy server", settings, logger)
        let context = try MemberTLS.context(TLSOptions(settings), "client", logger)
        watch.add(context, side: "client")
        return ListenerTLS(context: context) { watch.rejections.note($0, side: "client") }
    }

    /// Returns the endpoints of the members, and the settings for connections to them.
    private static func cluster(
        _ options: GRPCProxyOptions, _ logger: Logger
    ) async throws -> ClientSettings {
        let discovery = EndpointDiscovery(
            domain: options.discoveryDomain, name: options.discoveryName,
            isInsecure: options.isDiscoveryInsecure, trustedCAFile: options.authoritiesFile)
        let found = try await discovery.find(logger).map { target, isSecure in
            "\(isSecure ? "https" : "http")://\(target.address)"
        }
        let secure = found.filter(TLSRequirement.isSecure)
        let endpoints = [secure, found, options.endpoints].first { !$0.isEmpty } ?? []
        if endpoints.isEmpty { throw ValueError("no endpoints found") }
        var settings = ClientSettings(endpoints: endpoints)
        settings.tls.clientCertificateFile = options.certificateFile
        settings.tls.clientKeyFile = options.keyFile
        settings.tls.trustedCAFile = options.authoritiesFile
        settings.tls.trustsAnyServer = options.trustsAnyServer
        settings.tls.rejectsOwnCommonName = true
        settings.prefersTLS =
            options.trustsAnyServer
            || ![options.certificateFile, options.keyFile, options.authoritiesFile]
                .allSatisfy(\.isEmpty)
        settings.requestBytesMax = options.sendBytesMax > 0 ? options.sendBytesMax : Int(Int32.max)
        settings.connection.dialTimeout = .seconds(5)
        settings.connection.messageBytesMax =
            options.receiveBytesMax > 0 ? options.receiveBytesMax : Int(Int32.max)
        if options.pingNanoseconds > 0 {
            settings.connection.keepAlive = .nanoseconds(options.pingNanoseconds)
            settings.connection.keepAliveTimeout = .nanoseconds(options.pingTimeoutNanoseconds)
            settings.connection.pingsWithoutCalls = options.pingsWithoutCalls
        }
        return settings
    }
}

extension GRPCProxy.Settings {
    fileprivate init(_ options: GRPCProxyOptions) {
        self.init(
            directory: ProxyDirectory.Settings(
                address: options.advertisedAddress, prefix: options.resolverPrefix,
                seconds: Int64(options.resolverSeconds)))
        namespace = options.namespace
        isOrdered = options.isOrdered
        leasingPrefix = options.leasingPrefix
        logsMessages = options.logsMessages
        if options.syncNanoseconds > 0 { syncInterval = .nanoseconds(options.syncNanoseconds) }
    }
}
