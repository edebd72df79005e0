//  Binds all addresses of a member or proxy before the startup writes files or registers with a
//  discovery service. If a port is in use, the startup then leaves nothing behind that would
//  override the corrected settings.

package import EtcdConfig
import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdNet
package import Logging
package import Systemd

/// The bound sockets for peers, clients and metrics, before they have listeners.
package struct ReservedPorts: Sendable {
    package struct Port: Sendable {
        let socket: BoundSocket
        /// The schemes of the URLs that share the socket.
        let schemes: [ConfigURL.Scheme]

        package init(socket: BoundSocket, schemes: [ConfigURL.Scheme]) {
            self.socket = socket
            self.schemes = schemes
        }

        /// Returns a port with a duplicate of the socket. A temporary listener can close it, and
        /// the address stays bound.
        package func duplicate() throws -> Port {
            Port(socket: try socket.duplicate(), schemes: schemes)
        }
    }

    package private(set) var peers: [Port] = []
    package private(set) var clients: [Port] = []
    package private(set) var metrics: [Port] = []
    /// The sockets that were not inherited from systemd.
    private var own: [BoundSocket] = []

    /// Binds all addresses or none. Sockets of systemd replace the configured addresses of their
    /// kind: `client`, `peer` or `metrics`. That is their name, or else the kind of the URL that
    /// has their port, because systemd 219 passes no names.
    ///
    /// - Parameter servesPeers: false for a proxy.
    package init(
        _ config: ServerConfig, servesPeers: Bool = true,
        inherited: [InheritedSocket], logger: Logger
    ) throws(ListenError) {
        let urls = [
            "peer": config.listenPeerURLs, "metrics": config.listenMetricsURLs,
            "client": config.listenClientURLs + config.listenClientHTTPURLs,
        ]
        var given: [String: [Port]] = [:]
        for each in inherited {
            let socket = BoundSocket(inherited: each.descriptor)
            let kinds = urls[each.name] != nil ? [each.name] : urls.keys.sorted()
            let matches = [true, false].flatMap { comparesHost in
                kinds.map { kind in
                    let own = urls[kind, default: []].filter {
                        socket.isBound(to: Self.address(of: $0), comparesHost: comparesHost)
                    }
                    return (kind: kind, urls: own)
                }
            }
            guard
                let match = matches.first(where: { !$0.urls.isEmpty })
                    ?? urls[each.name].map({ (each.name, $0) })
            else {
                logger.warning(
                    "ignored an inherited socket: no listen URL has its port",
                    metadata: ["name": "\(each.name)"])
                continue
            }
            given[match.kind, default: []].append(
                Port(socket: socket, schemes: match.urls.map(\.scheme)))
        }
        do throws(ListenError) {
            if servesPeers { peers = try bind(config.listenPeerURLs, unless: given["peer"]) }
            clients = try bind(urls["client", default: []], unless: given["client"])
            metrics = try bind(config.listenMetricsURLs, unless: given["metrics"])
        } catch {
            release()
            throw error
        }
    }

    private static func address(of url: ConfigURL) -> ListenAddress {
        url.scheme.isUnix ? .unix(path: url.path) : .tcp(host: url.host, port: Int(url.port))
    }

    private mutating func bind(_ urls: [ConfigURL], unless given: [Port]?) throws(ListenError)
        -> [Port]
    {
        // Use duplicates. The inherited sockets must stay open in case the process restarts itself.
        if let given {
            return try given.map { port throws(ListenError) in
                Port(socket: try port.socket.duplicate(), schemes: port.schemes)
            }
        }
        var ports: [Port] = []
        for (address, schemes) in Self.schemesByAddress(urls) {
            let socket = try BoundSocket(address)
            own.append(socket)
            ports.append(Port(socket: socket, schemes: schemes))
        }
        return ports
    }

    /// Groups the URLs by address. URLs that differ only in their scheme share a socket, whose
    /// listener detects TLS. Each URL with port 0 gets its own socket.
    private static func schemesByAddress(_ urls: [ConfigURL]) -> [(
        ListenAddress, [ConfigURL.Scheme]
    )] {
        var groups: [(ListenAddress, [ConfigURL.Scheme])] = []
        for url in urls {
            let address = address(of: url)
            let isFixed = url.scheme.isUnix || url.port != 0
            if isFixed, let index = groups.firstIndex(where: { $0.0 == address }) {
                groups[index].1.append(url.scheme)
            } else {
                groups.append((address, [url.scheme]))
            }
        }
        return groups
    }

    /// Starts listening, which fails if another process has bound the same address.
    package func listen() throws(ListenError) {
        for socket in own { try socket.listen() }
    }

    /// Lets the connections of peers wait in the kernel's accept queue.
    package func listenForPeers() throws(ListenError) {
        for port in peers { try port.socket.listen() }
    }

    /// Closes the sockets after a failed startup.
    package func release() {
        for socket in own { socket.close() }
    }
}
