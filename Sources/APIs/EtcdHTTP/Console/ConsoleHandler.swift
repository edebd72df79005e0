//  The page at /console/, and the status of the cluster that it shows.

import EtcdConsole
import EtcdHTTPServer
import EtcdRequestDispatch
import EtcdRequests
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// What the console needs to know of its member.
package struct ConsoleSettings: Sendable {
    /// Whether the page shows the controls that change keys. This is no access control: only
    /// permissions decide what a user may change.
    package var allowsChanges: Bool
    package var peers: any PeerStatusSource
    package var findings: any FindingsSource

    package init(allowsChanges: Bool, peers: any PeerStatusSource, findings: any FindingsSource) {
        self.allowsChanges = allowsChanges
        self.peers = peers
        self.findings = findings
    }
}

/// Serves the paths below `/console/`. Every client may load the files of the page. The status and
/// the findings need credentials if authentication is enabled.
struct ConsoleHandler: Sendable {
    /// The security headers. With them the page loads nothing from other servers, and no other page
    /// can embed it.
    private static let protection = [
        (
            "Content-Security-Policy",
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
                + "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        ),
        ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"),
        ("Cross-Origin-Resource-Policy", "same-origin"),
    ]

    let cluster: ClusterStatus
    let handler: RequestHandler
    let access: HTTPAccess

    /// Serves a file of the page, the status or the findings. `name` is the part of the path after
    /// `/console/`.
    func serve(_ exchange: Exchange, name: String) {
        guard exchange.allows(["GET", "HEAD"]) else { return }
        if name == "status" { return serveAfterLogin(exchange, cluster.json) }
        if name == "findings" { return serveAfterLogin(exchange, cluster.findings) }
        guard let file = ConsoleFile.named(name) else { return exchange.respondNotFound() }
        var fields = ConsoleHandler.protection
        // A browser asks every time whether its copy is current, so that an upgrade takes effect.
        fields += [("Cache-Control", "no-cache"), ("ETag", file.tag), ("Vary", "Accept-Encoding")]
        let headers = exchange.head.headers
        if headers.listItems("if-none-match").contains(Substring(file.tag)) {
            return exchange.respondEmpty(status: 304, extra: fields)
        }
        let isCompressed = exchange.head.acceptsGzip
        if isCompressed { fields.append(("Content-Encoding", "gzip")) }
        exchange.respond(
            status: 200, contentType: file.contentType,
            body: isCompressed ? file.compressed : file.content, extra: fields)
    }

    private func serveAfterLogin(
        _ exchange: Exchange, _ document: @escaping (any EventLoop) -> EventLoopFuture<[UInt8]>
    ) {
        let fields = ConsoleHandler.protection + [("Cache-Control", "no-store")]
        access.check(exchange, .console) { caller in
            if caller == nil {
                let api = handler.access.hasOnlyV2Users ? "v2" : "v3"
                return exchange.respond(
                    status: 401, contentType: ContentType.json,
                    body: Array("{\"login\":\"\(api)\"}".utf8), extra: fields)
            }
            document(exchange.eventLoop).assumeIsolated().whenComplete { result in
                guard case .success(let body) = result else {
                    return exchange.respondPlain(status: 503, text: "the member is stopping")
                }
                exchange.respond(
                    status: 200, contentType: ContentType.json, body: body, extra: fields)
            }
        }
    }
}
