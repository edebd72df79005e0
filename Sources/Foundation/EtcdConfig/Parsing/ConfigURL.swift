//  A URL in a setting, validated as in etcd. Its text is kept, because member IDs are computed from
//  it.

package import CommandLineParser
import Glibc
import RuntimeCore

/// A listen or advertise URL, such as `https://10.0.0.1:2380` or `unix://PATH`.
package struct ConfigURL: Sendable, Hashable, Comparable, CustomStringConvertible {
    package enum Scheme: String, Sendable, Hashable {
        case http, https, unix, unixs

        package var isSecure: Bool { self == .https || self == .unixs }
        package var isUnix: Bool { self == .unix || self == .unixs }
    }

    /// The text as given, with the scheme in lower case. Other members compare and hash it.
    package let text: String
    package let scheme: Scheme
    /// The host name or IP address, without the brackets of an IPv6 address.
    package let host: String
    /// The port; 0 for a `unix` URL without one.
    package let port: UInt16
    /// The file of a `unix` URL; empty for others.
    package let path: String

    package var description: String { text }

    package static func < (left: ConfigURL, right: ConfigURL) -> Bool {
        left.text.utf8.lexicographicallyPrecedes(right.text.utf8)
    }

    /// Parses a URL.
    ///
    /// - Throws: an error with etcd's message.
    package init(_ given: String) throws(ValueError) {
        let text = given.trimmingBlanks
        let parts = URLParts(text)
        let scheme = try ConfigURL.checkSyntax(of: text, parts)
        let normalized = parts.scheme + text.dropFirst(parts.scheme.count)
        if scheme.isUnix {
            // `unix://name:1` is a file path like `unix:///dir/name`, including the port.
            self.path = String(parts.hostAndPort) + parts.path
            guard !self.path.isEmpty else {
                throw ValueError("URL address does not have the form \"host:port\": \(normalized)")
            }
            self.port = parts.port.flatMap { UInt16($0) } ?? 0
        } else {
            guard parts.host != nil, let portText = parts.port else {
                throw ValueError("URL address does not have the form \"host:port\": \(normalized)")
            }
            guard parts.path.isEmpty else {
                throw ValueError("URL must not contain a path: \(normalized)")
            }
            guard let port = portText.isEmpty ? 0 : UInt16(portText) else {
                throw ValueError("address \(portText): invalid port: \(normalized)")
            }
            self.port = port
            self.path = ""
        }
        self.scheme = scheme
        self.host = parts.host ?? ""
        self.text = normalized
    }

    /// Parses a list of URLs. Ignores surrounding blanks, removes duplicates and sorts.
    package static func list(_ text: String) throws(ValueError) -> [ConfigURL] {
        var urls: Set<ConfigURL> = []
        for item in text.split(separator: ",", omittingEmptySubsequences: false) {
            urls.insert(try ConfigURL(String(item)))
        }
        return urls.sorted()
    }

    /// Returns the text of the same URL with another host or port.
    package func replacing(host: String? = nil, port: UInt16? = nil) -> String {
        let host = host ?? self.host
        let shown = host.contains(":") ? "[\(host)]" : host
        return "\(scheme.rawValue)://\(shown):\(port ?? self.port)"
    }

    /// The text of the same URL without TLS.
    var withoutTLS: String {
        switch scheme {
        case .https: "http" + text.dropFirst("https".count)
        case .unixs: "unix" + text.dropFirst("unixs".count)
        case .http, .unix: text
        }
    }

    /// `host:port`, with an IPv6 host in brackets.
    package var address: String { "\(shownHost):\(port)" }
    private var shownHost: String { host.contains(":") ? "[\(host)]" : host }

    package var hostIsIP: Bool { ConfigURL.isIP(host) }
    /// Whether the host is `0.0.0.0` or `::`. Such an address listens on all interfaces, but other
    /// members cannot connect to it.
    package var hostIsWildcard: Bool { host == "0.0.0.0" || host == "::" }
    package var hostIsLoopback: Bool {
        host == "localhost" || host == "::1" || (host.hasPrefix("127.") && hostIsIP)
    }

    /// Whether the URLs have equal texts or the same address.
    ///
    /// - Parameter resolve: returns the addresses of a host name; called only if the texts differ.
    package func isSamePlace(as other: ConfigURL, resolve: (_ host: String) -> [String]) -> Bool {
        if text == other.text { return true }
        guard scheme == other.scheme, port == other.port, !scheme.isUnix else { return false }
        if host == other.host { return true }
        func addresses(_ url: ConfigURL) -> Set<String> {
            let hosts = url.hostNeedsAddress ? resolve(url.host) : [url.host]
            return Set(hosts.map(ConfigURL.canonicalHost))
        }
        return !addresses(self).isDisjoint(with: addresses(other))
    }

    /// Whether the host is a name that must be resolved. As in etcd, `localhost` is not resolved.
    package var hostNeedsAddress: Bool { !scheme.isUnix && !hostIsIP && host != "localhost" }

    /// Returns the shortest text of an IPv6 address, or the IPv4 text of a mapped one; other hosts
    /// unchanged.
    static func canonicalHost(_ host: String) -> String {
        var address = in6_addr()
        guard inet_pton(AF_INET6, host, &address) == 1 else { return host }
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        guard inet_ntop(AF_INET6, &address, &text, socklen_t(text.count)) != nil else {
            return host
        }
        let shortest = String(
            decoding: text.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
        let isMapped = shortest.hasPrefix("::ffff:") && shortest.contains(".")
        return isMapped ? String(shortest.dropFirst(7)) : shortest
    }

    package static func isIP(_ text: String) -> Bool {
        var v4 = in_addr()
        var v6 = in6_addr()
        return inet_pton(AF_INET, text, &v4) == 1 || inet_pton(AF_INET6, text, &v6) == 1
    }
}

extension ConfigURL {
    /// Returns the scheme, or throws the first error in the order in which etcd finds them.
    private static func checkSyntax(of text: String, _ parts: URLParts) throws(ValueError) -> Scheme
    {
        func unparsable(_ reason: String) -> ValueError {
            ValueError("parse \"\(text)\": \(reason)")
        }
        let wrongScheme = ValueError("URL scheme must be http, https, unix, or unixs: \(text)")
        if let reason = parts.schemeError { throw unparsable(reason) }
        let scheme = Scheme(rawValue: parts.scheme)
        // `unix:/path` needs no `//`.
        guard parts.hasAuthority || scheme?.isUnix == true && parts.path.hasPrefix("/") else {
            throw wrongScheme
        }
        // An unescaped character such as `/` is in the password. The errors below would quote parts
        // of that password.
        let shown = Secrets.hidden(in: text)
        if parts.user == nil, shown != text {
            throw ValueError("parse \"\(shown)\": \(Secrets.encodingRule)")
        }
        let authority = "\(parts.user ?? "")\(parts.hostAndPort)"
        if let bad = authority.first(where: { " <>\"".contains($0) }) {
            throw unparsable("invalid character \"\(bad)\" in host name")
        }
        if let reason = parts.hostError { throw unparsable(reason) }
        guard let scheme else { throw wrongScheme }
        return scheme
    }
}

extension StringProtocol {
    package var withoutQuotes: String { String(filter { $0 != "\"" && $0 != "'" }) }
}
