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

    /// Binds all addresses or none. Sockets of systemd units named `client`, `peer` or `metrics`
    /// replace the configured addresses.
    ///
    /// - Parameter servesPeers: false for a proxy.
    package init(
        _ config: ServerConfig, servesPeers: Bool = true,
        inherited: [InheritedSocket], logger: Logger
    ) throws(ListenError) {
        for socket in inherited where !["client", "peer", "metrics"].contains(socket.name) {
            logger.warning(
                """
                ignored an inherited socket: its FileDescriptorName must be client, peer or \
                metrics
                """, metadata: ["name": "\(socket.name)"])
        }
        do throws(ListenError) {
            if servesPeers { peers = try bind(config.listenPeerURLs, "peer", inherited) }
            clients = try bind(
                config.listenClientURLs + config.listenClientHTTPURLs, "client", inherited)
            metrics = try bind(config.listenMetricsURLs, "metrics", inherited)
        } catch {
            release()
            throw error
        }
    }

    private mutating func bind(
        _ urls: [ConfigURL], _ kind: String, _ inherited: [InheritedSocket]
    ) throws(ListenError) -> [Port] {
        let given = inherited.filter { $0.name == kind }
        if !given.isEmpty {
            // Use duplicates. The inherited sockets must stay open in case the process restarts
            // itself.
            return try given.map { socket throws(ListenError) in
                Port(
                    socket: try BoundSocket(inherited: socket.descriptor).duplicate(),
                    schemes: urls.map(\.scheme))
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
            let address: ListenAddress =
                url.scheme.isUnix
                ? .unix(path: url.path) : .tcp(host: url.host, port: Int(url.port))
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
