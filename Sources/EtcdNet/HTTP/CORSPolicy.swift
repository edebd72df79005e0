//  Decides which web pages may use a listener, and adds the CORS response headers for those of
//  other origins.
//
//  CORS headers alone protect nothing: browsers send forms, POST requests with plain text and
//  WebSocket handshakes to any server without a preflight request. So the connections reject the
//  requests of other origins before any handler receives them.

import NIOCore

package import struct NIOHTTP1.HTTPHeaders

/// The allowed origins and their response headers.
package struct CORSPolicy: Sendable {
    private let allowsAll: Bool
    private let origins: Set<String>
    /// Names of this server, in lower case; `*` stands for all.
    private let hosts: Set<String>

    /// The names of the response headers, in order.
    package static let names = [
        "Access-Control-Allow-Headers", "Access-Control-Allow-Methods",
        "Access-Control-Allow-Origin",
    ]
    private static let fieldsForAll = fields(allowing: "*")
    /// Sent by the console, whose origin behind a reverse proxy may be unknown here. A page of
    /// another origin cannot send it, because its preflight request fails.
    private static let consoleField = "x-etcd-console"
    /// Domains in which a stranger on the internet cannot have a name.
    private static let privateDomains = [".localhost", ".local", ".internal", ".svc"]

    /// - Parameters:
    ///   - origins: the allowed origins besides the server's own; `*` allows all.
    ///   - hosts: the names by which browsers may address the server without TLS; `*` allows all.
    package init(_ origins: [String] = [], hosts: [String] = []) {
        allowsAll = origins.contains("*")
        self.origins = Set(origins.map(Self.normalized))
        self.hosts = Set(hosts.map { $0.lowercased() })
    }

    /// Returns the headers to add to any response to this request; none if its origin is not
    /// listed.
    package func fields(for head: HTTPRequestHead) -> [(String, String)] {
        if allowsAll { return Self.fieldsForAll }
        guard let origin = head.headers.first(name: "origin"), lists(origin) else { return [] }
        return Self.fields(allowing: origin)
    }

    private static func fields(allowing origin: String) -> [(String, String)] {
        [
            (names[0], "accept, content-type, authorization"),
            (names[1], "POST, GET, OPTIONS, PUT, DELETE"),
            (names[2], origin),
        ]
    }

    /// Changes the header fields that a proxy forwards, so that the next server does not decide
    /// again, with other origins and names than those of the proxy.
    package static func markAdmitted(_ fields: inout HTTPHeaders) {
        guard fields.contains(name: "origin") || isOfBrowser(fields) else { return }
        fields.remove(name: "origin")
        fields.replaceOrAdd(name: "Sec-Fetch-Site", value: "none")
    }

    // MARK: Admission

    /// Responds with 403 and returns false if the request is from a page that is not allowed.
    func admits(_ head: HTTPRequestHead, to handler: any HTTPHandler, responder: any HTTPResponder)
        -> Bool
    {
        guard let reason = rejection(of: head) else { return true }
        handler.noteRejection(of: head, status: 403)
        responder.respond(
            status: 403,
            headers: [
                "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff",
            ], body: ByteBuffer(string: reason + "\n"))
        return false
    }

    /// Returns why the request is rejected, or `nil`.
    func rejection(of head: HTTPRequestHead) -> String? {
        if allowsAll { return nil }
        let origin = head.headers.first(name: "origin")
        if let origin, lists(origin) { return nil }
        // Pages cannot set this field. Browsers send it to https and localhost only.
        switch head.headers.first(name: "sec-fetch-site") {
        case nil: break
        case "same-origin"?, "none"?: return nil
        default:
            let isLink =
                head.method == "GET" && head.headers.first(name: "sec-fetch-mode") == "navigate"
                && head.headers.first(name: "sec-fetch-dest") ?? "document" == "document"
            return isLink ? nil : Self.foreignText
        }
        if let origin, !Self.isOwn(origin, head.headers) { return Self.foreignText }
        // WebSocket libraries send an origin, too. A page cannot change the User-Agent of a
        // handshake.
        let isPage = origin != nil && !head.requestsWebSocket || Self.isOfBrowser(head.headers)
        return isPage ? rebindingRejection(of: head) : nil
    }

    private static let foreignText =
        "requests of web pages from other origins are not allowed; list the origin in --cors"

    private func lists(_ origin: String) -> Bool { origins.contains(Self.normalized(origin)) }

    /// The scheme is ignored: a reverse proxy may end TLS, and WebSocket libraries send any.
    private static func isOwn(_ origin: String, _ fields: HTTPHeaders) -> Bool {
        if fields.contains(name: consoleField) { return true }
        let text = normalized(origin)
        let start = text.firstRange(of: "://")?.upperBound ?? text.startIndex
        let scheme = String(text[..<start])
        let addressed = fields["host"] + fields[canonicalForm: "x-forwarded-host"].map(String.init)
        return text != "null" && addressed.contains { normalized(scheme + $0) == text }
    }

    /// In lower case, without a final slash and the default port.
    private static func normalized(_ origin: String) -> String {
        var text = origin.lowercased()
        if text.hasSuffix("/") { text.removeLast() }
        let port = text.hasPrefix("https:") || text.hasPrefix("wss:") ? ":443" : ":80"
        if text.hasSuffix(port) { text.removeLast(port.count) }
        return text
    }

    private static func isOfBrowser(_ fields: HTTPHeaders) -> Bool {
        guard let agent = fields.first(name: "user-agent"), agent.hasPrefix("Mozilla/") else {
            return false
        }
        return agent.contains("AppleWebKit/") || agent.contains("Gecko/")
    }

    /// Detects DNS rebinding: a page whose name now resolves to this server has the server's own
    /// origin. Its requests have a public name that is unknown here, the port of the listener,
    /// unlike those through a reverse proxy, and no TLS, for which it has no certificate.
    private func rebindingRejection(of head: HTTPRequestHead) -> String? {
        guard !head.connection.isTLS, !hosts.contains("*"),
            let host = head.headers.first(name: "host")?.lowercased(), !host.hasPrefix("[")
        else { return nil }
        let parts = host.split(separator: ":")
        let name = String(parts.first ?? "")
        let port = parts.count > 1 ? parts[1] : "80"
        guard head.connection.localAddress.hasSuffix(":\(port)"), name.contains("."),
            !hosts.contains(name), IPText.bytes(name) == nil,
            !Self.privateDomains.contains(where: { name.hasSuffix($0) })
        else { return nil }
        return "browsers may not use this host name, which could be a DNS rebinding attack; "
            + "use an advertised URL, an IP address or TLS, or list the name in --host-whitelist"
    }
}
