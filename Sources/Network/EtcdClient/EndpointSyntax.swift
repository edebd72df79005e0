//  The forms of endpoints that etcd's Go client accepts.

import EtcdNet
import Glibc

/// An endpoint, divided into its scheme and its address.
struct EndpointSyntax {
    /// The scheme in lower case; empty if there is none.
    let scheme: String
    /// `host:port`, or the path of a socket. Invalid text is kept as it is, so that the dial
    /// reports it.
    let address: String

    init(_ endpoint: String) {
        // etcdctl reads its list as CSV, whose items may be quoted.
        func isPadding(_ letter: Character) -> Bool { letter.isWhitespace || letter == "\"" }
        var text = endpoint.drop(while: isPadding)
        while let last = text.last, isPadding(last) { text.removeLast() }
        let first = text.prefix { $0 != ":" }
        let rest = text.dropFirst(first.count)
        if rest.hasPrefix("://") {
            scheme = first.lowercased()
            let place = rest.dropFirst(3)
            switch scheme {
            case "http", "https":
                let authority = place.prefix { !"/?#".contains($0) }
                let server = authority.split(separator: "@", omittingEmptySubsequences: false).last
                address = Self.hostAndPort(Self.decoded(server ?? ""))
            case "unix", "unixs":
                // Only an absolute path has the syntax of a URL.
                let path = place.prefix { !"?#".contains($0) }
                address = place.hasPrefix("/") ? Self.decoded(path) : String(place)
            default: address = String(place)
            }
        } else if !rest.isEmpty, first == "unix" || first == "unixs" {
            scheme = String(first)
            address = String(rest.dropFirst())
        } else {
            scheme = ""
            address = Self.hostAndPort(String(text))
        }
    }

    private static func decoded(_ text: Substring) -> String {
        PercentCoding.decoded(String(text)) ?? String(text)
    }

    /// Replaces an empty host by this machine, and the name of a port by its number.
    private static func hostAndPort(_ text: String) -> String {
        guard let colon = text.lastIndex(of: ":"), !text.hasSuffix("]") else { return text }
        let host = String(text[..<colon])
        let port = String(text[colon...].dropFirst())
        guard let number = UInt16(port) ?? self.port(ofService: port.lowercased()) else {
            return text
        }
        // As for Go, the wildcard of IPv6 stands for this machine in both families.
        if host == "[::]" { return "localhost:\(number)" }
        return "\(host.isEmpty || host == "[]" ? "127.0.0.1" : host):\(number)"
    }

    /// Returns the TCP port of a service name. It reads `/etc/services` itself, because
    /// `getservbyname` may load libraries, which a static program cannot do.
    private static func port(ofService name: String) -> UInt16? {
        if let known = (["http": 80, "https": 443] as [String: UInt16])[name] { return known }
        guard let file = fopen("/etc/services", "re") else { return nil }
        defer { fclose(file) }
        var line = [CChar](repeating: 0, count: 1024)
        while fgets(&line, 1024, file) != nil {
            let bytes = line.prefix { $0 != 0 && $0 != 0x23 }.map { UInt8(truncatingIfNeeded: $0) }
            let words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace)
            if words.count > 1, words[1].hasSuffix("/tcp"), words.contains(name[...]) {
                return UInt16(words[1].dropLast(4))
            }
        }
        return nil
    }
}
