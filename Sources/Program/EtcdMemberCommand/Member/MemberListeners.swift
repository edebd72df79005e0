//  The listeners of one member, and when they open and close.

import EtcdBackend
import EtcdConfig
import EtcdHTTPServer
import EtcdNet
import EtcdProcessSupport
import EtcdRequestDispatch
import Logging
import RuntimeCore
import RuntimePosix

/// The peer, metrics and client listeners of a member. The client listeners open last.
final class MemberListeners: Sendable {
    /// What the listeners serve.
    struct Handlers: Sendable {
        let peers: any HTTPHandler
        let clients: any HTTPHandler
        let metrics: any HTTPHandler
        /// The dispatchers know the open client streams, and end them when the member stops.
        let dispatchers: ReplyDispatchers
        let budget: MemoryBudget
        let database: BackendViews
    }

    private let peers: Listeners
    /// The client listeners; `nil` until the member can serve requests.
    private let openedClients = Locked<Listeners?>(nil)
    private let waiting: WaitingPorts
    private let openClients: @Sendable () async throws -> Listeners
    private let metrics: Listeners
    private let dispatchers: ReplyDispatchers

    /// Serves the peer and metrics ports. Clients wait until `open` is called.
    init(
        _ ports: ReservedPorts, clients waiting: WaitingPorts, _ config: ServerConfig,
        handlers: Handlers, loops: MemberLoops,
        tls: MemberTLS, logger: Logger
    ) async throws {
        dispatchers = handlers.dispatchers
        let shares = ConnectionShares(descriptors: loops.clients.descriptorsLeft)
        var clientSettings = ListenerSettings(clientsOf: config, maxConnections: shares.clients)
        clientSettings.keepsTooManyPages = { [database = handlers.database] in
            database.keepsTooManyPages()
        }
        var peerSettings = ListenerSettings(maxConnections: shares.peers)
        peerSettings.memoryBytes = clientSettings.memoryBytes
        // Web pages never need the peer port, so it rejects even the origins of `--cors`.
        peerSettings.origins = CORSPolicy(hosts: config.ownHosts)
        peers = try await Listeners.open(
            ports.peers, loops: loops.peers, settings: peerSettings,
            memory: .peers, tls: { tls.forPeers($0) },
            handler: handlers.peers, what: "peer", logger: logger)
        self.waiting = waiting
        try waiting.queueConnections()
        openClients = { [clientSettings] in
            try await Listeners.open(
                waiting.take(), loops: loops.clients, settings: clientSettings,
                memory: .clients(handlers.budget),
                tls: { tls.forClients($0) },
                handler: handlers.clients, what: "client", logger: logger)
        }
        metrics = try await Listeners.open(
            ports.metrics, loops: loops.clients,
            settings: ListenerSettings(config, maxConnections: shares.metrics),
            memory: .metrics,
            tls: { tls.forMetrics($0) },
            handler: handlers.metrics, what: "metrics", logger: logger)
    }

    private var clients: Listeners? { openedClients.withLock { $0 } }
    var acceptsClients: Bool { clients != nil }

    /// Accepts clients. Call it once.
    func open() async throws {
        let clients = try await openClients()
        openedClients.withLock { $0 = clients }
    }

    /// Logs the client addresses and whether they are secure.
    ///
    /// Each address also appears in the words of etcd 3.4, for which older tools wait
    /// (Protocol/operations.md 2.2).
    func logClients(_ logger: Logger) {
        guard let clients else { return }
        for (listener, tls) in zip(clients.all, clients.tls) {
            let metadata: Logger.Metadata = [
                "traffic": "grpc+http", "address": "\(listener.localAddress)",
            ]
            if tls?.acceptsPlainText ?? true {
                logger.info(
                    "serving client traffic insecurely; this is strongly discouraged!",
                    metadata: metadata)
                logger.info("serving insecure client requests on \(listener.localAddress)")
            }
            if tls != nil {
                logger.info("serving client traffic securely", metadata: metadata)
                logger.info("serving client requests on \(listener.localAddress)")
            }
        }
    }

    func stopAcceptingClients() async {
        waiting.close()
        await clients?.stopAccepting()
    }

    /// Waits for client requests to finish. Open streams are ended only after their connections
    /// have sent GOAWAY, so that the clients reconnect to another member.
    func drainClients(graceMilliseconds: UInt64) async {
        clients?.startDraining()
        dispatchers.memberStops()
        await clients?.drain(graceMilliseconds: graceMilliseconds)
        await metrics.drain(graceMilliseconds: 0)
    }

    /// Closes the connections of peers. Call it after the transport has ended their streams.
    func drainPeers() async { await peers.drain(graceMilliseconds: 0) }
}
