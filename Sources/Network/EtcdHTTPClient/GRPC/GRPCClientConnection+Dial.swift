//  Connects to an endpoint for gRPC calls.

import EtcdNet
package import EtcdTLS
package import NIOCore
import NIOPosix

extension GRPCClientConnection {
    /// Dials `origin` (`http://host:port`, `https://…`, `unix://path`, `unixs://path`) and waits
    /// for the server's SETTINGS frame, through the proxy of `settings` if there is one. Fails with
    /// `GRPCStatus` only.
    ///
    /// - Parameter tls: for `https` and `unixs`, which are rejected without it.
    package static func dial(
        _ origin: String, settings: GRPCClientSettings, tls: TLSContext?, on loop: any EventLoop
    ) -> EventLoopFuture<NIOLoopBound<GRPCClientConnection>> {
        let address: HTTPClientAddress
        let proxy: HTTPClientProxy?
        do throws(HTTPClientError) {
            address = try HTTPClientAddress(origin: origin)
            proxy = try settings.proxies.tunnel(to: address)
        } catch {
            return loop.makeFailedFuture(GRPCStatus(.invalidArgument, error.description))
        }
        if address.secureHost != nil, tls == nil {
            let reason = "dial \(address.description): there are no settings for TLS"
            return loop.makeFailedFuture(GRPCStatus(.invalidArgument, reason))
        }
        let ready = loop.makePromise(of: NIOLoopBound<GRPCClientConnection>.self)
        ClientBootstrap.dial(proxy?.address ?? address, on: loop) { bootstrap in
            bootstrap.connectTimeout(settings.dialTimeout)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        let pipeline = channel.pipeline.syncOperations
                        if let proxy { try pipeline.addHandler(ProxyTunnel(proxy, to: address)) }
                        if let host = serverName(of: address), let tls {
                            try tls.addClientHandlers(to: pipeline, for: host)
                        }
                        try pipeline.addHandler(
                            GRPCClientConnection(
                                address, settings, loop: loop,
                                dialDeadline: .now() + settings.dialTimeout,
                                ready: ready))
                    }
                }
        }.whenComplete { result in
            switch result {
            case .failure(let error):
                let subject = proxy == nil ? "" : "\(address.description): HTTPS_PROXY: "
                ready.fail(GRPCStatus(.unavailable, "\(subject)\(error)"))
            case .success(let channel):
                guard let proxy else { return }
                // The connection's own timer starts only when the tunnel exists.
                let timer = loop.scheduleTask(in: settings.dialTimeout) {
                    channel.pipeline.fireErrorCaught(
                        TLSError(
                            "\(HTTPClientError.timeoutText) connecting through proxy "
                                + proxy.address.hostAndPort))
                }
                ready.futureResult.whenComplete { _ in timer.cancel() }
            }
        }
        return ready.futureResult
    }

    /// Returns the host that the server's certificate must name; `nil` without TLS. For a socket,
    /// etcd's client uses the file's name without a port, as in `unixs://localhost:2379`.
    private static func serverName(of address: HTTPClientAddress) -> String? {
        guard case .unix(let path, isSecure: true) = address else { return address.secureHost }
        let name = path.split(separator: "/").last ?? ""
        return String(name[..<(name.lastIndex(of: ":") ?? name.endIndex)])
    }
}
