//  Selects the HTTP proxy for a connection by the usual environment variables, with Go's rules.

import EtcdNet
import FoundationEssentials
import RuntimeCore

/// Chooses a proxy by the variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY, or their lower-case
/// forms. Connections to loopback addresses never use a proxy.
package struct HTTPProxyChoice: Sendable {
    package static let ofProcess = HTTPProxyChoice(
        environment: ProcessInfo.processInfo.environment)

    private let environment: [String: String]

    package init(environment: [String: String]) { self.environment = environment }

    /// Returns the proxy for HTTP requests to `origin`, or `nil` for none. HTTPS_PROXY applies to
    /// an origin with TLS, and HTTP_PROXY to one without.
    package func proxy(for origin: String) throws(HTTPClientError) -> HTTPClientProxy? {
        let server = try HTTPClientAddress(origin: origin)
        let name = server.secureHost == nil ? "HTTP_PROXY" : "HTTPS_PROXY"
        guard let text = value(name), isProxied(server) else { return nil }
        return try Self.parse(text, from: name)
    }

    /// Returns the proxy for a gRPC connection. As in gRPC's Go library, HTTPS_PROXY applies with
    /// and without TLS. The scheme of its URL is ignored: the proxy is dialled without TLS, and on
    /// port 443 by default.
    ///
    /// - Throws: if the URL is invalid, or if it is an https URL with a password, because the
    ///   password would be sent in plain text.
    func tunnel(to server: HTTPClientAddress) throws(HTTPClientError) -> HTTPClientProxy? {
        guard let text = value("HTTPS_PROXY"), isProxied(server) else { return nil }
        let rest = text.firstRange(of: "://").map { text[$0.upperBound...] } ?? text[...]
        let proxy = try Self.parse("https://\(rest)", from: "HTTPS_PROXY")
        guard proxy.authorization == nil || !TLSRequirement.isSecure(text) else {
            throw HTTPClientError(
                .badAddress,
                "HTTPS_PROXY has a password and an https URL, but gRPC uses its proxy without "
                    + "TLS; to send the password unencrypted, change the scheme to http")
        }
        return try HTTPClientProxy(
            origin: "http://\(proxy.address.hostAndPort)", authorization: proxy.authorization)
    }

    private func value(_ name: String) -> String? {
        [name, name.lowercased()].compactMap { environment[$0] }.first { !$0.isEmpty }
    }

    /// Parses the URL of a proxy, in which `http://` is optional.
    ///
    /// - Parameter source: the name of the variable or setting, for the error.
    package static func parse(_ text: String, from source: String) throws(HTTPClientError)
        -> HTTPClientProxy
    {
        var scheme = "http"
        var rest = Substring(text)
        if let end = text.firstRange(of: "://") {
            scheme = text[..<end.lowerBound].lowercased()
            rest = text[end.upperBound...]
        }
        rest = rest.prefix { !"/?#".contains($0) }
        var authorization: String?
        if let at = rest.lastIndex(of: "@") {
            authorization = basic(String(rest[..<at]))
            rest = rest[rest.index(after: at)...]
        }
        guard
            let proxy = try? HTTPClientProxy(
                origin: "\(scheme)://\(rest)", authorization: authorization)
        else {
            // If the password contains a slash, `rest` ends inside it and must not be shown.
            let shown = text.lastIndex(of: "@").map { text[$0...].dropFirst() } ?? rest
            throw HTTPClientError(
                .badAddress,
                "invalid proxy address \"\(shown)\" (\(source)): it must be "
                    + "http://host:port or https://host:port")
        }
        return proxy
    }

    /// Returns the Authorization value for `user:password`, after percent-decoding it.
    package static func basic(_ user: String) -> String {
        // The password may have any bytes.
        let plain =
            (try? PercentCoding.decode(Bytes(user), plusIsSpace: false).array) ?? Array(user.utf8)
        let colon = UInt8(ascii: ":")
        return "Basic "
            + Data(plain.contains(colon) ? plain : plain + [colon]).base64EncodedString()
    }

    /// Returns whether connections to `server` may use a proxy. They may not for unix sockets,
    /// loopback addresses and the hosts in NO_PROXY.
    private func isProxied(_ server: HTTPClientAddress) -> Bool {
        guard case .tcp(let host, let port, _) = server else { return false }
        let entries = "localhost,127.0.0.0/8,::1," + (value("NO_PROXY") ?? "")
        return !entries.lowercased().split(separator: ",").contains { entry in
            Self.matches(entry.filter { !$0.isWhitespace }, host.lowercased(), port)
        }
    }

    /// Returns whether an entry of NO_PROXY matches a host and port. An entry is one of:
    /// - `*`, which matches everything;
    /// - a network, such as `10.0.0.0/8`;
    /// - an IP address;
    /// - a domain, which includes its subdomains;
    /// - `.domain` or `*.domain`, which match only the subdomains.
    ///
    /// The last three may have a port.
    private static func matches(_ entry: String, _ host: String, _ port: Int) -> Bool {
        if entry == "*" { return true }
        let address = IPText.bytes(host)
        if let slash = entry.firstIndex(of: "/") {
            guard let address, let network = IPText.bytes(String(entry[..<slash])),
                network.count == address.count, let bits = Int(entry[slash...].dropFirst()),
                (0...network.count * 8).contains(bits)
            else { return false }
            return (0..<bits).allSatisfy { bit in
                let difference: UInt8 = address[bit / 8] ^ network[bit / 8]
                return difference & (UInt8(0x80) >> UInt8(bit % 8)) == 0
            }
        }
        var name = entry
        if IPText.bytes(entry) == nil, let colon = entry.lastIndex(of: ":") {
            guard entry[colon...] == ":\(port)" else { return false }
            name = String(entry[..<colon]).filter { $0 != "[" && $0 != "]" }
        }
        if let address { return IPText.bytes(name) == address }
        if name.hasPrefix("*.") { name.removeFirst() }
        if name.isEmpty { return false }
        return host == name || host.hasSuffix(name.hasPrefix(".") ? name : "." + name)
    }
}
