//  Resolves the host names of all outgoing connections.

import EtcdNet
package import NIOCore
package import NIOPosix
import RuntimePosix

package enum HostLookup {
    static let shared = SharedLookups<String, Result<[String], HostAddresses.Failure>>()

    /// Returns a text for error messages if the latest DNS lookup of the host in `origin` has
    /// failed, or if a lookup is still in progress. Otherwise returns `nil`.
    package static func problem(of origin: String) -> String? {
        guard let host = host(of: origin), let entry = shared[host] else { return nil }
        if case .failure(let failure)? = entry.latest { return failure.description }
        return entry.waiting.isEmpty ? nil : "DNS lookup of \(host): no response yet"
    }

    /// Returns whether the latest DNS lookup of the host in `origin` has failed.
    package static func hasFailed(_ origin: String) -> Bool {
        if case .failure? = host(of: origin).flatMap({ shared[$0] })?.latest { true } else { false }
    }

    private static func host(of origin: String) -> String? {
        if case .tcp(let host, _, _)? = try? HTTPClientAddress(origin: origin) { host } else { nil }
    }
}

/// Passes the result of a lookup to NIO as one list, which it tries in the system's order.
private struct Resolved: Resolver, Sendable {
    let found: EventLoopFuture<[String]>

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { list in list.compactMap { try? SocketAddress(ipAddress: $0, port: port) } }
    }

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { _ in [] }
    }

    func cancelQueries() {}
}

extension ClientBootstrap {
    /// Sets the options and handlers of a new bootstrap. Called on any thread.
    package typealias Setup = @Sendable (ClientBootstrap) -> ClientBootstrap

    /// Connects by TCP, and fails with `HTTPClientError` only. The connect timeout begins after the
    /// DNS lookup, because a lookup may need seconds to skip a name server that is down.
    package static func dial(
        _ host: String, port: Int, on loop: any EventLoop, setup: @escaping Setup
    ) -> EventLoopFuture<any Channel> {
        dial(.tcp(host: host, port: port, isSecure: false), on: loop, setup: setup)
    }

    static func dial(_ address: HTTPClientAddress, on loop: any EventLoop, setup: @escaping Setup)
        -> EventLoopFuture<any Channel>
    {
        let connected: EventLoopFuture<any Channel>
        switch address {
        case .tcp(let host, let port, _) where IPText.bytes(host) != nil:
            connected = loop.makeCompletedFuture { try SocketAddress(ipAddress: host, port: port) }
                .flatMap { setup(ClientBootstrap(group: loop)).withTCPOptions().connect(to: $0) }
        case .tcp(let host, let port, _):
            let found = HostLookup.shared.result(for: host, on: loop) { HostAddresses.lookUp(host) }
                .flatMapResult { $0 }
            connected = found.flatMap { _ in
                setup(ClientBootstrap(group: loop)).withTCPOptions()
                    .resolver(Resolved(found: found)).connect(host: host, port: port)
            }
        case .unix(let path, _):
            connected = setup(ClientBootstrap(group: loop)).connect(unixDomainSocketPath: path)
        case .proxied: preconditionFailure("the address to dial is that of the proxy")
        }
        return connected.flatMapErrorThrowing { throw HTTPClientPool.dialError($0, address) }
    }
}
