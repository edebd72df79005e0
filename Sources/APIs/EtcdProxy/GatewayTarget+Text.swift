//  The addresses of the gateway, as its command line has them.

package import CommandLineParser

extension GatewayTarget {
    /// Parses `host:port`. Scheme and path of a URL are ignored.
    ///
    /// - Throws: an error with etcd's text and the reason.
    package init(endpoint: String) throws(ValueError) {
        var place = endpoint[...]
        if let scheme = place.firstRange(of: "://") {
            place = place[scheme.upperBound...].prefix { $0 != "/" }
        }
        guard let (host, port) = GatewayTarget.split(place), let number = UInt16(port) else {
            throw ValueError(
                "error parsing endpoint \"\(endpoint)\": it must be HOST:PORT, with a port from 0 "
                    + "to 65535")
        }
        self.init(host: host, port: number)
    }

    /// The parts of an address to listen on.
    package static func listenAddress(
        _ text: String
    ) throws(ValueError) -> (host: String, port: UInt16) {
        guard let (host, port) = split(text), let number = UInt16(port) else {
            throw ValueError(
                "failed to validate listen address: \(text) (it must be HOST:PORT, with a port "
                    + "from 0 to 65535)")
        }
        return (host, number)
    }

    /// The parts of `host:port`, without brackets around an IPv6 address.
    private static func split(_ place: some StringProtocol) -> (host: String, port: String)? {
        guard let colon = place.lastIndex(of: ":") else { return nil }
        var host = place[..<colon]
        let port = place[place.index(after: colon)...]
        if host.hasPrefix("[") {
            guard host.hasSuffix("]") else { return nil }
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        return (String(host), String(port))
    }
}
