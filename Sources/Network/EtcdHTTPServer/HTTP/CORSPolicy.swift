//  Decides which web pages may use a listener, and adds the CORS response headers for pages of
//  other origins.
//
//  CORS headers alone protect nothing: browsers send forms, POST requests with plain text and
//  WebSocket handshakes to any server without a preflight request. Therefore a connection rejects a
//  request from an origin that is not allowed before any handler receives it.

import EtcdNet
import NIOCore

package import struct NIOHTTP1.HTTPHeaders

/// The allowed origins and their response headers.
package struct CORSPolicy: Sendable {
    private let allowsAll: Bool
    private let origins: Set<String>
    /// Names of this server, in lower case; `*` stands for all.
    private let hosts: Set<String>
    /// Whether `--cors` applies to the listener, so that errors may recommend it.
    package var followsCORSFlag = false
    /// Called on event loops for each rejected request.
    package var onRejection: @Sendable (_ reason: String, _ client: String) -> Void = { _, _ in }

    /// The names of the response headers, in order.
    package static let names = [
        "Access-Control-Allow-Headers", "Access-Control-Allow-Methods",
        "Access-Control-Allow-Origin",
    ]
    private static let fieldsForAll = fields(allowing: "*")
    /// A header field that marks requests of the web console, whose origin may be unknown to this
    /// server if there is a reverse proxy. A page of another origin cannot send the field, because
    /// its preflight request fails.
    package static let consoleField = "x-etcd-console"
    /// The paths that a monitor may read with the header fields of a browser. They tell no secret.
    private static let probes: [Substring] = ["/health", "/livez", "/readyz"]
    /// Domains in which an attacker on the internet cannot register a name.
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

    /// Marks the request of a web page that a proxy has admitted. Otherwise the next server would
    /// check the request again, with its own list of origins and host names instead of the proxy's.
    package static func markAdmitted(_ fields: inout HTTPHeaders) {
        fields.remove(name: "origin")
        fields.remove(name: "sec-fetch-site")
        if isBrowser(fields) { fields.add(name: "Sec-Fetch-Site", value: "same-origin") }
    }

    // MARK: Admission

    /// Responds with 403 and returns false if the request is from a page that is not allowed.
    func admits(_ head: HTTPRequestHead, to handler: any HTTPHandler, responder: any HTTPResponder)
        -> Bool
    {
        guard let reason = rejection(of: head) else { return true }
        handler.noteRejection(of: head, status: 403)
        onRejection(reason, head.connection.remoteAddress)
        responder.respond(
            status: 403,
            headers: [
                "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff",
            ], body: ByteBuffer(string: reason + "\n"))
        return false
    }

    /// Returns why the request is rejected and what would permit it, or `nil`.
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
            return isLink ? nil : text(Self.foreignText, head)
        }
        guard let origin else {
            // A browser sends no Origin with a read from the page's own origin.
            let isRebound =
                (head.method == "GET" || head.method == "HEAD") && Self.isBrowser(head.headers)
                && mayBeRebound(head) && !Self.probes.contains(head.target.prefix { $0 != "?" })
            return isRebound ? text(Self.reboundText, head) : nil
        }
        guard Self.isOwn(origin, head) else {
            return text(Self.foreignText, head)
                + ". If a reverse proxy serves the page and this API under one origin, let it pass "
                + "the Host field unchanged; for nginx: proxy_set_header Host $http_host;"
        }
        guard !Self.isLibraryHandshake(head), mayBeRebound(head) else { return nil }
        return text(Self.reboundText, head)
    }

    private static let reboundText =
        "web pages may not use this host name, which could be a DNS rebinding attack; use an "
        + "advertised URL, an IP address or TLS, or list the name in --host-whitelist"
    private static let foreignText = "requests of web pages from other origins are not allowed"

    /// Returns the error text for `problem`, with the request's Origin and Host, and with the value
    /// of `--cors` that would allow the origin.
    private func text(_ problem: String, _ head: HTTPRequestHead) -> String {
        func value(_ name: String) -> String {
            String(decoding: (head.headers.first(name: name) ?? "").utf8.prefix(300), as: UTF8.self)
        }
        let origin = value("origin")
        let facts = "\(problem): Origin is \"\(origin)\", Host is \"\(value("host"))\""
        // The operator may copy the flag into a shell, and any client can send this field.
        let isPlain = origin.allSatisfy { $0.isLetter || $0.isNumber || "-._:/[]".contains($0) }
        guard followsCORSFlag, origin.contains("://"), isPlain else { return facts }
        let list = (origins.sorted() + [Self.normalized(origin)]).joined(separator: ",")
        return "\(facts). If you trust this origin, start with --cors=\(list)"
    }

    private func lists(_ origin: String) -> Bool { origins.contains(Self.normalized(origin)) }

    /// Whether `origin` is the one under which the client addresses this server. The scheme is
    /// ignored: a reverse proxy may end TLS, and WebSocket libraries send any.
    private static func isOwn(_ origin: String, _ head: HTTPRequestHead) -> Bool {
        let fields = head.headers
        if fields.contains(name: consoleField) { return true }
        let text = normalized(origin)
        let start = text.firstRange(of: "://")?.upperBound ?? text.startIndex
        let scheme = String(text[..<start])
        let addressed =
            (fields["host"] + fields.listItems("x-forwarded-host").map(String.init))
            .map { scheme + $0 }
        if text != "null", addressed.contains(where: { normalized($0) == text }) { return true }
        // A reverse proxy may drop the port from Host, as nginx's `$host` does. The page could then
        // come from another port of the same host. So accept only requests that a browser would not
        // send for such a page.
        guard let colon = text.lastIndex(of: ":"), UInt16(text[colon...].dropFirst()) != nil
        else { return false }
        return addressed.contains { $0.lowercased() == text[..<colon] }
            && (needsPreflight(head) || isLibraryHandshake(head))
    }

    /// Whether a page of another origin can send this request only after a preflight request, which
    /// would have been rejected.
    private static func needsPreflight(_ head: HTTPRequestHead) -> Bool {
        let type = head.headers.first(name: "content-type")?.lowercased() ?? ""
        return ["PUT", "DELETE"].contains(head.method) || type.hasPrefix("application/json")
    }

    /// Whether this is a WebSocket handshake from a client library instead of a browser. Both send
    /// an Origin, so a library is recognized by the lack of the fields that the Fetch and WebSocket
    /// standards require of browsers. A web page cannot remove those fields.
    private static func isLibraryHandshake(_ head: HTTPRequestHead) -> Bool {
        head.requestsWebSocket && !head.headers.contains(name: "pragma")
            && !head.headers.contains(name: "sec-websocket-extensions")
    }

    /// Whether a request without TLS comes from a browser. A page may replace the User-Agent, but
    /// cannot remove Accept-Language and keep-alive. Node's `fetch` sends both, too, but also
    /// Sec-Fetch-Mode, which a page cannot add, and a browser sends only to https and localhost.
    private static func isBrowser(_ fields: HTTPHeaders) -> Bool {
        if fields.contains(name: "accept-language"),
            fields.first(name: "connection")?.lowercased() == "keep-alive",
            !fields.contains(name: "sec-fetch-mode")
        {
            return true
        }
        guard let agent = fields.first(name: "user-agent") else { return false }
        // PowerShell and monitors begin with the same word.
        return agent.hasPrefix("Mozilla/") && !agent.contains("PowerShell")
            && !agent.contains("compatible;")
    }

    /// Returns `origin` in lower case, without a final slash and without the default port.
    private static func normalized(_ origin: String) -> String {
        var text = origin.lowercased()
        if text.hasSuffix("/") { text.removeLast() }
        let port = text.hasPrefix("https:") || text.hasPrefix("wss:") ? ":443" : ":80"
        if text.hasSuffix(port) { text.removeLast(port.count) }
        return text
    }

    /// Returns whether the request may come from a DNS rebinding attack. In that attack, the name
    /// of an attacker's page resolves to this server, so the page appears to have the server's own
    /// origin. Such a request has three signs:
    /// - Its Host is a public name that this server does not know.
    /// - Its Host has the port of the listener, or one that may be forwarded to it. Ports 80 and
    ///   443, and pages with https, belong to a reverse proxy.
    /// - It does not use TLS, because this server has no certificate for the attacker's name.
    private func mayBeRebound(_ head: HTTPRequestHead) -> Bool {
        guard !head.connection.isTLS, !hosts.contains("*"),
            let host = head.headers.first(name: "host")?.lowercased(), !host.hasPrefix("[")
        else { return false }
        let parts = host.split(separator: ":")
        let name = String(parts.first ?? "")
        let port = parts.count > 1 ? parts[1] : "80"
        let hasProxy =
            port == "80" || port == "443"
            || head.headers.first(name: "origin")?.hasPrefix("https:") == true
        return (!hasProxy || head.connection.localAddress.hasSuffix(":\(port)"))
            && name.contains(".")
            && !hosts.contains(name) && IPText.bytes(name) == nil
            && !Self.privateDomains.contains { name.hasSuffix($0) }
    }
}
