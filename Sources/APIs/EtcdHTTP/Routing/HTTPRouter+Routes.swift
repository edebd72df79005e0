//  The routes of client and metrics listeners.

import EtcdDataDirectory
import EtcdHTTPServer
import EtcdRequests
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

extension HTTPRouter {
    private static let authPath = Bytes("/v2/auth")
    static let keysPath = Bytes("/v2/keys")

    /// Finds the handler of a request that has passed `HostAndCORSCheck`.
    func route(
        _ head: HTTPRequestHead, _ client: ClientResponder, _ body: ByteBuffer
    ) {
        func exchange(_ path: Bytes, _ query: Bytes) -> Exchange {
            Exchange(
                head: head, path: path, query: query, client: client)
        }
        switch RequestPath.resolve(head.target, redirects: head.method != "CONNECT") {
        case .clean(let path, let query):
            let arrived = exchange(path, query)
            if admission.admits(arrived) { serve(arrived, body) } else { countIfV2(arrived) }
        case .redirect(let location, let link):
            redirect(exchange(.empty, .empty), to: location, link: link)
        case .malformed:
            exchange(.empty, .empty).respondPlain(status: 400, text: "400 Bad Request")
        }
    }

    private func serve(_ exchange: Exchange, _ body: ByteBuffer) {
        let path = exchange.path
        if surface == .clients, settings.servesV2, path.prefix(8) == HTTPRouter.keysPath,
            path.count == 8 || path[8] == UInt8(ascii: "/")
        {
            serveKeys(exchange, body)
            return
        }
        countIfV2(exchange)
        if surface == .clients, settings.servesV2, path.prefix(8) == HTTPRouter.authPath,
            path.count > 8, path[8] == UInt8(ascii: "/"),
            auth.serve(exchange, path: path.dropFirst(8), body: bytes(of: body))
        {
            return
        }
        let text = path.text
        if let page = page(at: text, for: exchange, body) {
            return access.require(page.requirement, exchange) { page.serve(exchange) }
        }
        if surface == .clients, let console, let name = text.dropping("/console/") {
            return console.serve(exchange, name: name)
        }
        if surface == .clients, settings.servesV2,
            let name = text == "/v2/members" ? "" : text.dropping("/v2/members/")
        {
            return members.serve(exchange, name: name, body: bytes(of: body))
        }
        exchange.respondNotFound()
    }

    /// Counts a request for its client, unless it reaches `V2KeysHandler`, which knows more.
    private func countIfV2(_ exchange: Exchange) {
        guard surface == .clients, exchange.path.prefix(4) == Bytes("/v2/") else { return }
        keys.count(exchange)
    }

    private func serveKeys(_ exchange: Exchange, _ body: ByteBuffer) {
        let key = exchange.path.dropFirst(HTTPRouter.keysPath.count)
        var form = Bytes.empty
        if exchange.method == "PUT" || exchange.method == "POST" {
            switch MediaType.formReading(of: exchange.head.headers.first(name: "content-type")) {
            case .isForm where body.readableBytes > HTTPRouter.formBytesMax:
                keys.reject(exchange, form: "http: POST too large")
                return
            case .isForm: form = bytes(of: body)
            case .isNone: break
            case .malformed:
                keys.reject(exchange, form: "the Content-Type is not a valid media type")
                return
            }
        }
        keys.serve(exchange, key: key, form: form)
    }

    /// A path that needs the same of its caller for every method.
    private struct Page {
        let requirement: Requirement
        let serve: (Exchange) -> Void

        init(_ requirement: Requirement, _ serve: @escaping (Exchange) -> Void) {
            self.requirement = requirement
            self.serve = serve
        }
    }

    private func page(at path: String, for exchange: Exchange, _ body: ByteBuffer) -> Page? {
        if let page = monitoringPage(at: path) { return page }
        guard surface == .clients else { return nil }
        return operationsPage(at: path, isForBrowser: isFromBrowser(exchange))
            ?? (settings.servesV2 ? v2Page(at: path, body) : nil)
    }

    /// Returns one of the pages that every listener has.
    private func monitoringPage(at path: String) -> Page? {
        if path == "/metrics" { return Page(.nothing, operations.serveMetrics) }
        if path == "/health" { return Page(.nothing, health.serveHealth) }
        for (page, all) in [("/livez", HealthCheck.liveness), ("/readyz", HealthCheck.readiness)] {
            let checks = path == page ? all : all.filter { path == "\(page)/\($0.rawValue)" }
            if checks.isEmpty { continue }
            return Page(.nothing) {
                self.health.serve($0, page: String(page.dropFirst()), checks: checks)
            }
        }
        return nil
    }

    private func operationsPage(at path: String, isForBrowser: Bool) -> Page? {
        func toConsole(_ status: Int) -> Page {
            Page(.nothing) { $0.respondEmpty(status: status, extra: [("Location", "console/")]) }
        }
        return switch path {
        case "/version": Page(.nothing, operations.serveVersion)
        case "/debug/vars": Page(.nothing, operations.serveVariables)
        case LockedOutClients.path: Page(.administrator, operations.serveLockouts)
        case MemberWait.relayPath: waitingPeers.map { Page(.nothing, $0.serve) }
        case "/" where console != nil && isForBrowser: toConsole(302)
        case "/console" where console != nil: toConsole(301)
        default: nil
        }
    }

    private func v2Page(at path: String, _ body: ByteBuffer) -> Page? {
        switch path {
        case "/v2/machines": Page(.v2Status, members.serveMachines)
        case "/v2/stats/self": Page(.v2Status, stats.serveSelf)
        case "/v2/stats/leader": Page(.v2Status, stats.serveLeader)
        case "/v2/stats/store": Page(.v2Status, stats.serveStore)
        case "/config/local/log":
            Page(.v2Administrator) {
                self.operations.changeLogLevel($0, body: self.bytes(of: body))
            }
        default: nil
        }
    }

    /// Returns whether the request comes from a browser. Only browsers are redirected from `/` to
    /// the console. Other clients get etcd's 404, which health checks may expect.
    private func isFromBrowser(_ exchange: Exchange) -> Bool {
        ["GET", "HEAD"].contains(exchange.method)
            && exchange.head.headers.listItems("accept").contains { $0.hasPrefix("text/html") }
    }

    private func redirect(_ exchange: Exchange, to location: String, link: String) {
        switch exchange.method {
        case "GET":
            exchange.respond(
                status: 301, contentType: ContentType.html,
                body: Array("<a href=\"\(link)\">Moved Permanently</a>.\n\n".utf8),
                extra: [("Location", location)])
        case "HEAD":
            exchange.respond(
                status: 301, contentType: ContentType.html, body: [],
                extra: [("Location", location)])
        default: exchange.respondEmpty(status: 301, extra: [("Location", location)])
        }
    }

    private func bytes(of body: ByteBuffer) -> Bytes {
        body.readableBytes == 0 ? .empty : Bytes(Array(body.readableBytesView))
    }
}

extension String {
    /// Returns the text after `prefix`; `nil` if it has no such prefix.
    fileprivate func dropping(_ prefix: String) -> String? {
        hasPrefix(prefix) ? String(dropFirst(prefix.count)) : nil
    }
}
