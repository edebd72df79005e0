//  A running proxy of the v2 API: creates its components, starts them and stops them.

import EtcdAdmissionIO
package import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
package import EtcdProcessSupport
import EtcdProxy
import EtcdTLS
import EtcdTransport
import Glibc
package import Logging
import NIOCore
import RuntimeCore
import RuntimePosix

/// A running proxy of the v2 API, which forwards client requests to the members of a cluster.
package final class ProxyService: Sendable {
    /// How long a shutdown waits for responses in progress. It cannot wait for all of them, because
    /// a long poll ends only when its client disconnects.
    private static let drainMilliseconds: UInt64 = 2_000
    /// The number of idle connections per member, which the event loops share equally.
    private static let idleConnectionsMax = 256
    /// The timeout of a request for the member list, not counting the time to connect.
    private static let responseMilliseconds: UInt64 = 2_000
    /// The maximum size of a form in a request body. A member has the same limit, which comes from
    /// Go.
    private static let formBytesMax = 10 << 20

    private let membership: ProxyMembership
    private let clients: Listeners
    private let metrics: Listeners
    private let loops: EventLoops
    private let connections: [HTTPClient]
    private let tls: MemberTLS
    private let forwardingTLS: TLSContext
    private let systemd: ServiceManager
    private let logger: Logger

    // MARK: Start

    /// Loads the TLS files of a proxy.
    package static func loadTLS(_ config: ServerConfig, logger: Logger) throws -> MemberTLS {
        _ = try MemberTLS.optionsAsClient(config).map {
            try MemberTLS.context($0, "client", logger)
        }
        return try MemberTLS(config, directory: "\(config.dataDirectory)/proxy", logger: logger)
    }

    /// Starts the proxy. It serves clients when this returns.
    ///
    /// - Parameter peerURLs: the peer URLs of the members, if the caller knows them. Otherwise they
    ///   come from the settings or the discovery service. The URLs that an earlier run has saved
    ///   take precedence over both.
    package init(
        starting config: ServerConfig, peerURLs: [String]? = nil, tls: MemberTLS,
        systemd: ServiceManager,
        logger: Logger
    ) async throws {
        self.systemd = systemd
        self.logger = logger
        logger.info("proxy: this proxy supports v2 API only!")
        let ports = try ReservedPorts(
            config, servesPeers: false, inherited: systemd.inheritedSockets, logger: logger)
        let files = PosixFileSystem()
        let file = ProxyClusterFile(directory: "\(config.dataDirectory)/proxy")
        try DirectoryAccess.create(
            DataDirectory(root: config.dataDirectory, walDirectory: ""), in: files, logger: logger)
        try files.createDirectory(file.directory, permissions: 0o700)
        let tls = try tls.completed(logger: logger)
        forwardingTLS = try MemberTLS.asClient(config, peer: tls.peer, logger: logger)
        if forwardingTLS !== tls.peer { tls.watch.add(forwardingTLS, side: "client") }
        loops = EventLoops(count: EventLoops.suitableCount)
        let discovery = ClusterDiscovery(
            config: config, loop: loops.next(), systemd: systemd, logger: logger)
        let known = try await Self.knownPeers(discovery, peerURLs, file, files, logger)
        let listing = HTTPClient(loops: loops, tls: tls.peer)
        let forwarding = HTTPClient(
            loops: loops, tls: forwardingTLS,
            idleConnectionsMax: Self.idleConnectionsMax / loops.all.count)
        let times = config.proxy
        let director = ProxyDirector(
            failureWait: Self.time(times.failureWaitMilliseconds) ?? .nanoseconds(0),
            timers: loops.next(), logger: logger)
        let queries = ClusterQueries(client: listing, loop: loops.next())
        let listTimeout =
            Self.time(Self.dialMilliseconds(times) + Self.responseMilliseconds) ?? .minutes(1)
        membership = ProxyMembership(
            director: director, peerURLs: known, intervalMilliseconds: times.refreshMilliseconds,
            servesTLS: config.listenClientURLs.contains(where: \.scheme.isSecure), logger: logger,
            fetch: { await queries.members(from: $0, timeout: listTimeout)?.members },
            remember: { try file.write($0, in: PosixFileSystem()) })
        await membership.refresh()
        AvailableMemory.current.log(to: logger)
        let counters = ProxyMetrics()
        let page = Self.metricsPage(counters, tls.watch)
        let shares = ConnectionShares(descriptors: loops.descriptorsLeft)
        // Each client request may need another connection to a member.
        let room = max(1, shares.clients / 2)
        let handler = ProxyHandler(
            settings: Self.handlerSettings(config, exchangesMax: room), director: director,
            metrics: counters,
            client: forwarding, logger: logger, metricsPage: page)
        clients = try await Listeners.open(
            ports.clients, loops: loops,
            settings: ListenerSettings(config, maxConnections: room),
            memory: .clients(MemoryBudget(AvailableMemory.shares())),
            tls: { tls.forClients($0) },
            handler: handler, what: "client", logger: logger)
        metrics = try await Listeners.open(
            ports.metrics, loops: loops,
            settings: ListenerSettings(config, maxConnections: shares.metrics),
            memory: .metrics,
            tls: { tls.forMetrics($0) },
            handler: ProxyMetricsHandler(page: page), what: "metrics", logger: logger)
        for listener in clients.all {
            logger.info(
                "v2 proxy started listening on client requests",
                metadata: ["host": "\(listener.localAddress)"])
        }
        systemd.ready(status: "v2 proxy (\(config.proxy.mode.rawValue))")
        self.tls = tls
        connections = [listing, forwarding]
    }

    /// Returns the peer URLs for the first request for the member list.
    private static func knownPeers(
        _ discovery: ClusterDiscovery, _ discovered: [String]?, _ file: ProxyClusterFile,
        _ files: PosixFileSystem, _ logger: Logger
    ) async throws -> [String] {
        if let urls = try file.read(in: files) {
            logger.info(
                "proxy: using peer urls from cluster file",
                metadata: [
                    "peer-urls": .array(urls.map { .string($0) }), "cluster-file": "\(file.path)",
                ])
            return urls
        }
        let urls: [String]
        if let discovered {
            urls = discovered
        } else {
            urls = try await discovery.observe().map(\.url.text).sorted()
        }
        logger.info(
            "proxy: using peer urls", metadata: ["peer-urls": .array(urls.map { .string($0) })])
        return urls
    }

    private static func handlerSettings(_ config: ServerConfig, exchangesMax: Int)
        -> ProxyHandler.Settings
    {
        // A v3 request in JSON is up to a third larger than its content.
        let requestBytes = Int(clamping: config.maxRequestBytes) * 2
        return ProxyHandler.Settings(
            isReadOnly: config.proxy.mode == .readonly, crossOrigins: config.cors,
            bodyBytesMax: max(formBytesMax, requestBytes), exchangesMax: exchangesMax,
            limits: HTTPClientRelayLimits(
                dial: time(dialMilliseconds(config.proxy)) ?? .minutes(2),
                write: time(config.proxy.writeMilliseconds),
                read: time(config.proxy.readMilliseconds)))
    }

    /// Returns the timeout for connecting. It is at most two minutes, after which the kernel gives
    /// up anyway.
    private static func dialMilliseconds(_ times: ProxySettings) -> UInt64 {
        let limit: UInt64 = 120_000
        return times.dialMilliseconds == 0 ? limit : min(times.dialMilliseconds, limit)
    }

    /// Converts milliseconds to a time amount. Returns `nil` for 0, which means no limit.
    private static func time(_ milliseconds: UInt64) -> TimeAmount? {
        milliseconds == 0 ? nil : .milliseconds(Int64(min(milliseconds, 1 << 40)))
    }

    private static func metricsPage(_ counters: ProxyMetrics, _ tls: TLSWatch)
        -> @Sendable () -> [UInt8]
    {
        {
            var text = MetricsText()
            counters.write(into: &text)
            text.family(
                "etcd_server_version",
                "Which version is running. 1 for 'server_version' label "
                    + "with current version.", type: "gauge",
                [("server_version=\"\(ProgramVersion.etcd)\"", 1)])
            text.family(
                "etcd_swift_version", "Which etcd-swift is running.", type: "gauge",
                [("version=\"\(ProgramVersion.own)\"", 1)])
            tls.write(into: &text)
            ProcessStatistics.write(into: &text)
            return text.bytes
        }
    }

    // MARK: Run

    /// Serves until it receives a signal, then shuts down gracefully.
    ///
    /// - Returns: the exit code.
    package func runUntilStopped() async -> Int32 {
        let refreshing = Task { await membership.run() }
        await systemd.serveUntilSignal(logger: logger) { [tls, forwardingTLS] in
            tls.reload()
            forwardingTLS.reload()
        }
        refreshing.cancel()
        await refreshing.value
        await clients.drain(graceMilliseconds: ProxyService.drainMilliseconds)
        await metrics.drain(graceMilliseconds: 0)
        for client in connections { client.shutdown() }
        try? await loops.shutdown()
        logger.info("closed the proxy")
        return 0
    }
}
