//  Routes the requests of a proxy: serves some itself, and forwards the others to members.

package import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdNet
import JSON
package import Logging
package import NIOCore
import RuntimeCore
import Synchronization

import struct NIOHTTP1.HTTPHeaders

/// The handler of one proxy's listeners. Shared by all their connections.
package final class ProxyHandler: HTTPHandler {
    package struct Settings: Sendable {
        /// Whether all methods but GET are rejected.
        package var isReadOnly: Bool
        /// Web origins that receive CORS headers; `*` for all.
        package var crossOrigins: [String]
        /// Maximum size of a request's body, which is held in memory until a member has responded.
        package var bodyBytesMax: Int
        /// Maximum number of concurrent requests. Each may need its own connection to a member, and
        /// a client can send many over one connection.
        package var exchangesMax: Int
        package var limits: HTTPClientRelayLimits

        package init(
            isReadOnly: Bool, crossOrigins: [String], bodyBytesMax: Int, exchangesMax: Int,
            limits: HTTPClientRelayLimits
        ) {
            self.isReadOnly = isReadOnly
            self.crossOrigins = crossOrigins
            self.bodyBytesMax = bodyBytesMax
            self.exchangesMax = exchangesMax
            self.limits = limits
        }
    }

    let settings: Settings
    let director: ProxyDirector
    let metrics: ProxyMetrics
    let client: HTTPClient
    let logger: Logger
    private let crossOrigins: CORSPolicy
    private let metricsPage: SharedPage
    private let exchanges = Atomic<Int>(0)
    private let lastWarningAt = Locked<NIODeadline?>(nil)

    /// - Parameter metricsPage: the complete page, including `metrics`.
    package init(
        settings: Settings, director: ProxyDirector, metrics: ProxyMetrics, client: HTTPClient,
        logger: Logger, metricsPage: @escaping @Sendable () -> [UInt8]
    ) {
        self.settings = settings
        self.director = director
        self.metrics = metrics
        self.client = client
        self.logger = logger
        self.metricsPage = SharedPage(metrics: metricsPage)
        crossOrigins = CORSPolicy(settings.crossOrigins)
    }

    package func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        isForwarded(head) ? .collect(maximum: settings.bodyBytesMax) : .ignore
    }

    package func handle(
        _ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        if isRejected(head) {
            return responder.respond(status: 501, headers: [:], body: ByteBuffer())
        }
        switch path(of: head) {
        case "/metrics": metricsPage.serve(head, responder)
        case "/v2/config/local/proxy" where head.method != "OPTIONS":
            respondEndpoints(head, responder)
        default:
            if head.method == "OPTIONS" {
                responder.respond(
                    status: 200, headers: HTTPHeaders(corsFields(for: head)), body: ByteBuffer())
            } else if head.method == "CONNECT" {
                ProxyHandler.respondNotFound(responder)
            } else if isGRPC(head) {
                rejectCall(responder)
            } else if !namesResource(head) {
                ProxyHandler.respondPlain(400, "400 Bad Request", to: responder)
            } else {
                ProxyExchange(self, head: head, body: body, responder: responder).start()
            }
        }
    }

    // MARK: Classification

    private func isForwarded(_ head: HTTPRequestHead) -> Bool {
        if isRejected(head) || ["OPTIONS", "CONNECT"].contains(head.method) || isGRPC(head)
            || !namesResource(head)
        {
            return false
        }
        let path = path(of: head)
        return path != "/metrics" && path != "/v2/config/local/proxy"
    }

    private func isRejected(_ head: HTTPRequestHead) -> Bool {
        settings.isReadOnly && head.method != "GET" && path(of: head) != "/metrics"
    }

    private func isGRPC(_ head: HTTPRequestHead) -> Bool {
        head.version == .http2
            && head.headers.first(name: "content-type")?.hasPrefix("application/grpc") == true
    }

    /// Returns false for the request target `*`. It cannot be forwarded, and the failed attempts
    /// would mark every endpoint as unavailable.
    private func namesResource(_ head: HTTPRequestHead) -> Bool { head.target.hasPrefix("/") }

    private func path(of head: HTTPRequestHead) -> String {
        let target = RequestTarget(head.target)
        return (try? target.decodedPath().text) ?? String(target.rawPath)
    }

    func corsFields(for head: HTTPRequestHead) -> [(String, String)] {
        crossOrigins.fields(for: head)
    }

    // MARK: Own responses

    private func respondEndpoints(_ head: HTTPRequestHead, _ responder: any HTTPResponder) {
        let corsFields = corsFields(for: head)
        guard head.method == "GET" else {
            let fields = [
                ("Allow", "GET"), ("Content-Type", "text/plain; charset=utf-8"),
                ("X-Content-Type-Options", "nosniff"),
            ]
            return responder.respond(
                status: 405, headers: HTTPHeaders(corsFields + fields),
                body: ByteBuffer(string: "Method Not Allowed\n"))
        }
        var text = Array("{\"endpoints\":".utf8)
        JSONValue.writeStrings(director.available.map(\.origin), into: &text)
        text += Array("}\n".utf8)
        responder.respond(
            status: 200, headers: HTTPHeaders(corsFields), body: ByteBuffer(bytes: text))
    }

    static func respondNotFound(_ responder: any HTTPResponder) {
        respondPlain(404, "404 page not found", to: responder)
    }

    private static func respondPlain(_ status: Int, _ text: String, to responder: any HTTPResponder)
    {
        responder.respond(
            status: status,
            headers: [
                "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff",
            ], body: ByteBuffer(string: text + "\n"))
    }

    /// The gRPC status code UNIMPLEMENTED.
    private static let unimplemented = 12

    private func rejectCall(_ responder: any HTTPResponder) {
        responder.respond(
            status: 200,
            headers: [
                "Content-Type": "application/grpc",
                "Grpc-Status": "\(ProxyHandler.unimplemented)",
                "Grpc-Message": "proxy: this proxy supports v2 API only; for v3 use gateway start",
            ], body: ByteBuffer())
    }

    // MARK: Limits

    /// Returns false if there are too many exchanges. Otherwise `exchangeEnded` must follow.
    func exchangeBegins() -> Bool {
        let count = exchanges.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
        if count <= settings.exchangesMax { return true }
        exchangeEnded()
        return false
    }

    func exchangeEnded() { exchanges.wrappingSubtract(1, ordering: .sequentiallyConsistent) }

    /// Logs a failure that may affect every request, at most once per second.
    func noteFailure(_ message: Logger.Message, _ metadata: Logger.Metadata = [:]) {
        let now = NIODeadline.now()
        let isDue = lastWarningAt.withLock { last in
            if let last, now - last < .seconds(1) { return false }
            last = now
            return true
        }
        if isDue { logger.warning(message, metadata: metadata) }
    }
}

/// Serves a listener that has only metrics.
package struct ProxyMetricsHandler: HTTPHandler {
    private let page: SharedPage

    package init(page: @escaping @Sendable () -> [UInt8]) { self.page = SharedPage(metrics: page) }

    package func handle(
        _ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        if RequestTarget(head.target).rawPath == "/metrics" {
            page.serve(head, responder)
        } else {
            ProxyHandler.respondNotFound(responder)
        }
    }
}

extension SharedPage {
    fileprivate convenience init(metrics: @escaping @Sendable () -> [UInt8]) {
        self.init(isLarge: true) {
            Content(
                headers: ["Content-Type": "text/plain; version=0.0.4; charset=utf-8"],
                body: ByteBuffer(bytes: metrics()))
        }
    }
}
