//  Keeps a client that was given an https URL from continuing without TLS.

/// Decides which URLs from a member list, a redirect or DNS a client may use.
package struct TLSRequirement: Sendable {
    private let given: [String]
    private let isActive: Bool

    /// - Parameter given: the URLs that the operator has configured, with their schemes.
    package init(given: [String]) {
        self.given = given
        isActive = given.contains(where: Self.isSecure)
    }

    /// Returns whether the client may use `url`. If any configured URL has TLS, an http URL is
    /// permitted only if the operator has configured that URL, too.
    package func permits(_ url: String) -> Bool {
        !isActive || !url.lowercased().hasPrefix("http://") || given.contains(url)
    }

    package static func isSecure(_ url: String) -> Bool {
        ["https://", "unixs://"].contains { url.lowercased().hasPrefix($0) }
    }

    /// Returns the text for errors and log messages that explains why `urls` are not used.
    package static func reason(_ urls: [String]) -> String {
        "not moving from https to \(urls.joined(separator: ",")), which has no TLS"
    }
}
