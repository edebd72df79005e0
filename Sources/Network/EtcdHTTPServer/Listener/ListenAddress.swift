//  The addresses of listeners.

import Glibc
import NIOCore
import RuntimePosix

package enum ListenAddress: Sendable, Hashable, CustomStringConvertible {
    case tcp(host: String, port: Int)
    case unix(path: String)

    /// Creates an address from the parts of a URL, or returns `nil` for an unknown scheme. `http`
    /// and `https` listen on TCP, and `unix` and `unixs` on a socket file. As in etcd, the name of
    /// the file consists of host, port and `path`: `unix://localhost:2379` is the file
    /// `localhost:2379`.
    package init?(scheme: String, host: String, port: Int?, path: String = "") {
        switch scheme {
        case "http", "https":
            self = .tcp(host: host, port: port ?? (scheme == "http" ? 80 : 443))
        case "unix", "unixs":
            self = .unix(path: host + (port.map { ":\($0)" } ?? "") + path)
        default:
            return nil
        }
    }

    /// The path of a socket file; `nil` for TCP.
    var path: String? {
        if case .unix(let path) = self { path } else { nil }
    }

    package var description: String {
        switch self {
        case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix(let path): path
        }
    }

    /// The address to bind to. Blocks while resolving a host name.
    ///
    /// As in Go, a wildcard address includes IPv4 and IPv6 if the kernel supports both, and a host
    /// name stands for its first IPv4 address if it has one.
    func resolved() throws -> SocketAddress {
        switch self {
        case .unix(let path):
            return try SocketAddress(unixDomainSocketPath: path)
        case .tcp(let host, let port):
            if host.isEmpty || host == "0.0.0.0" || host == "::" {
                return try SocketAddress(
                    ipAddress: Self.kernelHasIPv6 ? "::" : "0.0.0.0", port: port)
            }
            if let literal = try? SocketAddress(ipAddress: host, port: port) { return literal }
            let found = try HostAddresses.lookUp(host).get()
            let first = found.first { !$0.contains(":") } ?? found.first ?? host
            return try SocketAddress(ipAddress: first, port: port)
        }
    }

    private static var kernelHasIPv6: Bool {
        let descriptor = socket(AF_INET6, Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { return false }
        close(descriptor)
        return true
    }
}
