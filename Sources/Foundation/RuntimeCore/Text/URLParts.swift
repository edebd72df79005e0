//  Splits a URL into its parts, as Go's `net/url` does.

/// The parts of `scheme://user@host:port/path?query#fragment`, still percent-encoded.
///
/// Any text can be split. What is allowed differs between settings, peer URLs and discovery tokens,
/// so each caller checks the parts, `schemeError` and `hostError`.
package struct URLParts {
    /// The scheme in lower case; empty if there is none.
    package let scheme: String
    /// Whether `//` follows the scheme. Otherwise the rest is a path, and the host is empty.
    package let hasAuthority: Bool
    /// The part before the `@`, which is a name or `name:password`; `nil` without an `@`.
    package let user: Substring?
    /// The host and the port as written, such as `[::1]:2380`.
    package let hostAndPort: Substring
    /// The path, without query and fragment.
    package let path: Substring
    /// Go's error text if the part before the first colon is not a valid scheme; otherwise `nil`.
    package let schemeError: String?

    package init(_ text: String) {
        var rest = text.prefix { $0 != "?" && $0 != "#" }
        if let colon = rest.prefix(while: { $0 != "/" }).firstIndex(of: ":") {
            scheme = rest[..<colon].lowercased()
            schemeError = Self.error(ofScheme: rest[..<colon])
            rest = rest[colon...].dropFirst()
            hasAuthority = rest.hasPrefix("//")
        } else {
            scheme = ""
            schemeError = nil
            hasAuthority = false
        }
        let authority = hasAuthority ? rest.dropFirst(2).prefix { $0 != "/" } : rest.prefix(0)
        let at = authority.lastIndex(of: "@")
        user = at.map { authority[..<$0] }
        hostAndPort = at.map { authority[$0...].dropFirst() } ?? authority
        path = rest[authority.endIndex...]
    }

    /// The host, without the brackets of an IPv6 address; `nil` if such brackets are missing or
    /// misplaced.
    package var host: String? {
        let written = hostAndPort[..<hostEnd]
        guard written.hasPrefix("[") else { return written.contains(":") ? nil : String(written) }
        let address = written.dropFirst().dropLast()
        return address.contains("]") ? nil : String(address)
    }

    /// The text after the colon that follows the host, which may be empty; `nil` without a colon.
    package var port: Substring? {
        hostAndPort[hostEnd...].hasPrefix(":") ? hostAndPort[hostEnd...].dropFirst() : nil
    }

    /// Go's error text if a bracket is not closed, or if anything but a port follows the host;
    /// otherwise `nil`.
    package var hostError: String? {
        if hostAndPort.hasPrefix("["), !hostAndPort.contains("]") { return "missing ']' in host" }
        let suffix = hostAndPort[hostEnd...]
        let hasPort = port?.allSatisfy { $0.isASCII && $0.isNumber } == true
        return suffix.isEmpty || hasPort ? nil : "invalid port \"\(suffix)\" after host"
    }

    private var hostEnd: Substring.Index {
        if hostAndPort.hasPrefix("["), let bracket = hostAndPort.lastIndex(of: "]") {
            return hostAndPort.index(after: bracket)
        }
        return hostAndPort.lastIndex(of: ":") ?? hostAndPort.endIndex
    }

    private static func error(ofScheme scheme: Substring) -> String? {
        guard let first = scheme.first else { return "missing protocol scheme" }
        let isValid = scheme.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0))
        }
        return isValid && first.isLetter ? nil : "first path segment in URL cannot contain colon"
    }
}
