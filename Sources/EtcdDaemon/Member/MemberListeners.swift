//  The listeners of one member, and when they open and close.

import EtcdAuth
import EtcdConfig
import EtcdFrontEnd
import EtcdHTTP
import EtcdNet
import EtcdServer
import EtcdTransport
import Logging
import RuntimeCore
import Synchronization

final class MemberListeners: Sendable {
    private let peers: Listeners
    /// Opened when the member can serve requests.
    private let clients: Listeners
    private let metrics: Listeners
    private let isOpen = Atomic<Bool>(false)

    private init(peers: Listeners, clients: Listeners, metrics: Listeners) {
        self.peers = peers
        self.clients = clients
        self.metrics = metrics
    }

    static func open(
        _ ports: ReservedPorts, _ config: ServerConfig, parts: MemberComponents, tls: MemberTLS,
        logger: Logger
    ) async throws -> MemberListeners {
        let shares = ConnectionShares(descriptors: FileDescriptors.limit)
        var held = ListenerSettings(clientsOf: config, maxConnections: shares.clients)
        held.startsClosed = true
        held.memoryMonitor = parts.memoryMonitor
        var peerSettings = ListenerSettings(maxConnections: shares.peers)
        // No other origin, not even a listed one: members are no web pages.
        peerSettings.origins = CORSPolicy(hosts: config.ownHosts)
        // The loop of the connections that this member opens to peers (MemberService).
        peerSettings.usesFirstLoop = true
        let peers = try await Listeners.open(
            ports.peers, loops: parts.loops, settings: peerSettings,
            heldBytesMax: Listeners.peerHeldBytesMax, tls: { tls.forPeers($0) },
            handler: PeerHTTPHandler(
                transport: parts.transport, versionJSON: { parts.handler.versionJSON() },
                services: ReplicaPeerServices(
                    handler: parts.handler,
                    dispatcher: parts.services.dispatchers.dispatcher(of: parts.loops.next()),
                    relay: parts.relay)),
            what: "peer", logger: logger)
        let clients = try await Listeners.open(
            ports.clients, loops: parts.loops, settings: held,
            heldBytesMax: Listeners.clientHeldBytesMax(requestBytes: config.maxRequestBytes),
            tls: { tls.forClients($0) },
            handler: parts.clientHandler(),
            what: "client", logger: logger)
        let metrics = try await Listeners.open(
            ports.metrics, loops: parts.loops,
            settings: ListenerSettings(config, maxConnections: shares.metrics),
            heldBytesMax: Listeners.metricsHeldBytesMax,
            tls: { tls.forMetrics($0) },
            handler: HTTPRouter(
                settings: parts.routerSettings, surface: .metrics, services: parts.services),
            what: "metrics", logger: logger)
        if parts.handler.v3.auth.isEnabled, let url = config.openPeerURLs.first {
            logger.warning(
                "users are enabled, but the peer port needs no certificate",
                metadata: ["peer-url": "\(url)", "risk": "\(ServerConfig.peerPortPower)"])
        }
        return MemberListeners(peers: peers, clients: clients, metrics: metrics)
    }

    var acceptsClients: Bool { isOpen.load(ordering: .acquiring) }

    /// Accepts clients. Returns false if they are already accepted.
    func open() -> Bool {
        guard !isOpen.exchange(true, ordering: .sequentiallyConsistent) else { return false }
        clients.startAccepting()
        return true
    }

    /// Logs the client addresses and whether they are secure.
    func logClients(_ logger: Logger) {
        for (listener, manners) in zip(clients.all, clients.manners) {
            let metadata: Logger.Metadata = [
                "traffic": "grpc+http", "address": "\(listener.localAddress)",
            ]
            if manners.speaksPlainText {
                logger.info(
                    "serving client traffic insecurely; this is strongly discouraged!",
                    metadata: metadata)
            }
            if manners.speaksTLS {
                logger.info("serving client traffic securely", metadata: metadata)
            }
        }
    }

    func stopAcceptingClients() async { await clients.stopAccepting() }

    /// Waits for requests to finish.
    ///
    /// - Parameter dispatchers: end open streams after the connections have announced their end,
    ///   so that clients reconnect to another member.
    func drainClients(endingStreamsOf dispatchers: ReplyDispatchers, graceMilliseconds: UInt64)
        async
    {
        clients.startDraining()
        dispatchers.memberStops()
        await clients.drain(graceMilliseconds: graceMilliseconds)
        await metrics.drain(graceMilliseconds: 0)
    }

    /// Peer streams never end by themselves.
    func drainPeers() async { await peers.drain(graceMilliseconds: 0) }
}

extension ListenerSettings {
    /// The settings for a listener that the listed web pages may use.
    init(_ config: ServerConfig, maxConnections: Int) {
        self.init(maxConnections: maxConnections)
        origins = CORSPolicy(config.cors, hosts: config.ownHosts)
    }

    /// The settings for connections of clients.
    init(clientsOf config: ServerConfig, maxConnections: Int) {
        self.init(config, maxConnections: maxConnections)
        readBytesMax = 32 << 10
        http2.concurrentStreams = min(http2.concurrentStreams, config.maxConcurrentStreams)
        http2.clientPingMilliseconds = config.keepAliveMinMilliseconds
        // With separate URLs for HTTP, the other ones serve gRPC only.
        http2.limitsPingsOverTLS = !config.listenClientHTTPURLs.isEmpty
        http2.pingMilliseconds = config.keepAliveIntervalMilliseconds
        http2.pingTimeoutMilliseconds = config.keepAliveTimeoutMilliseconds
    }
}

extension ServerConfig {
    /// The names by which browsers may address this process without TLS.
    var ownHosts: [String] {
        let urls = [
            advertiseClientURLs, initialAdvertisePeerURLs, listenClientURLs, listenClientHTTPURLs,
            listenMetricsURLs,
        ]
        return hostWhitelist + urls.joined().map(\.host)
    }
}
