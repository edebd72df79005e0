//  The idle outgoing connections of one event loop.

import EtcdNet
import EtcdTLS
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix

/// Dials connections and keeps idle ones. Use on `loop` only.
final class HTTPClientPool {
    /// The default maximum of idle connections to each address. It is enough for one event loop's
    /// concurrent POST requests to a peer, plus its requests to the leader.
    static let defaultIdleMax = 200
    /// Maximum idle time, less than the five minutes after which Go's peer server closes a
    /// connection.
    static let idleTimeout = TimeAmount.seconds(60)

    private struct Idle {
        let connection: HTTPClientConnection
        let expiry: Scheduled<Void>
    }

    let loop: any EventLoop
    let tls: TLSContext?
    /// The address from which to connect; `nil` for the system's choice.
    private let localAddress: SocketAddress?
    private let idleMax: Int
    private var idle: [HTTPClientAddress: [Idle]] = [:]
    private var isClosed = false

    init(
        loop: any EventLoop, tls: TLSContext?, localAddress: SocketAddress?,
        idleMax: Int = HTTPClientPool.defaultIdleMax
    ) {
        self.loop = loop
        self.tls = tls
        self.localAddress = localAddress
        self.idleMax = idleMax
    }

    /// Removes and returns the most recently used idle connection. A connection is closed instead
    /// if the host name no longer resolves to its IP address, because another member may have that
    /// address now.
    func take(_ address: HTTPClientAddress) -> HTTPClientConnection? {
        while let entry = idle[address]?.popLast() {
            entry.expiry.cancel()
            if idle[address]?.isEmpty == true { idle[address] = nil }
            if case .tcp(let host, _, _) = address.dialled,
                case .success(let current)? = HostLookup.shared[host]?.latest,
                !current.contains(entry.connection.channel.remoteAddress?.ipAddress ?? "")
            {
                entry.connection.discard()
            } else if entry.connection.isActive {
                return entry.connection
            }
        }
        return nil
    }

    /// Dials `address` and calls `done` on the loop.
    func connect(
        _ address: HTTPClientAddress, timeout: TimeAmount,
        done: @escaping (Result<HTTPClientConnection, HTTPClientError>) -> Void
    ) {
        loop.preconditionInEventLoop()
        let dialled = address.dialled
        if address.secureHost != nil || dialled.secureHost != nil, tls == nil {
            let reason = "dial \(address.description): there are no settings for TLS"
            return done(.failure(HTTPClientError(.badAddress, reason)))
        }
        let done = NIOLoopBound(done, eventLoop: loop)
        ClientBootstrap.dial(dialled, on: loop) { [tls, localAddress] bootstrap in
            let bootstrap = bootstrap.connectTimeout(timeout).channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if case .proxied(let proxy, let server) = address {
                        if let host = proxy.address.secureHost, let tls {
                            try tls.addClientHandlers(to: pipeline, for: host)
                        }
                        if server.secureHost != nil {
                            try pipeline.addHandler(ProxyTunnel(proxy, to: server))
                        }
                    }
                    if let host = address.secureHost, let tls {
                        try tls.addClientHandlers(to: pipeline, for: host)
                    }
                    try pipeline.addHTTPClientHandlers(leftOverBytesStrategy: .dropBytes)
                    try pipeline.addHandler(
                        HTTPClientConnection(address: address, channel: channel))
                }
            }
            guard case .tcp = dialled, let localAddress else { return bootstrap }
            return bootstrap.bind(to: localAddress)
        }.flatMapThrowing { channel in
            let handler = try channel.pipeline.syncOperations.handler(
                type: HTTPClientConnection.self)
            return NIOLoopBound(handler, eventLoop: channel.eventLoop)
        }.hop(to: loop).whenComplete { result in
            done.value(
                result.map(\.value).mapError {
                    $0 as? HTTPClientError ?? Self.dialError($0, dialled)
                })
        }
    }

    static func dialError(_ error: any Error, _ address: HTTPClientAddress) -> HTTPClientError {
        if case .connectTimeout? = error as? ChannelError {
            return HTTPClientError(
                .timeout, "dial \(address.description): \(HTTPClientError.timeoutText)")
        }
        let causes = (error as? NIOConnectionError)?.connectionErrors.map(\.error) ?? [error]
        let text = causes.map(Self.text(of:)).joined(separator: "; ")
        let isRefusal =
            !causes.isEmpty && causes.allSatisfy { ($0 as? IOError)?.errnoCode == ECONNREFUSED }
        return HTTPClientError(
            .connect, "dial \(address.description): \(text)", isRefusal: isRefusal)
    }

    private static func text(of error: any Error) -> String {
        guard let error = error as? IOError else { return "\(error)" }
        return String(cString: strerror(error.errnoCode)).lowercased()
    }

    /// Keeps an idle connection, or closes it if there are enough.
    func keep(_ connection: HTTPClientConnection) {
        let address = connection.address
        if isClosed || idle[address, default: []].count >= idleMax {
            connection.discard()
            return
        }
        let bound = NIOLoopBound((self, connection), eventLoop: loop)
        let expiry = loop.scheduleTask(in: Self.idleTimeout) {
            let (pool, connection) = bound.value
            pool.removeConnection(connection)
            connection.discard()
        }
        connection.onIdleClose = { [weak self] in self?.removeConnection($0) }
        idle[address, default: []].append(Idle(connection: connection, expiry: expiry))
    }

    private func removeConnection(_ connection: HTTPClientConnection) {
        let address = connection.address
        guard let place = idle[address]?.firstIndex(where: { $0.connection === connection })
        else { return }
        idle[address]?.remove(at: place).expiry.cancel()
        if idle[address]?.isEmpty == true { idle[address] = nil }
    }

    /// Closes the idle connections to an address.
    func discardIdle(_ address: HTTPClientAddress) {
        for entry in idle.removeValue(forKey: address) ?? [] {
            entry.expiry.cancel()
            entry.connection.discard()
        }
    }

    /// Closes idle connections, and from now on those that become idle.
    func close() {
        isClosed = true
        for address in Array(idle.keys) { discardIdle(address) }
    }
}
