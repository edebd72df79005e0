//  The pages of the proxy: health and metrics, of the cluster and of the proxy itself.

import EtcdClient
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import JSON
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// Serves a listener of the proxy. Shared by all its connections.
struct ProxyPages: HTTPHandler {
    /// Serves gRPC; `nil` for a listener with pages only.
    var grpcHandler: (any GRPCServerHandler)?
    private let clusterMetrics: SharedPage
    private let ownMetrics: SharedPage
    private let clusterHealth: SharedPage
    private let ownHealth: SharedPage

    init(_ checks: ProxyChecks, metrics: @escaping @Sendable () -> [UInt8]) {
        clusterMetrics = SharedPage(isLarge: true) { await checks.clusterMetrics() }
        ownMetrics = SharedPage(isLarge: true) { .metrics(ByteBuffer(bytes: metrics())) }
        clusterHealth = SharedPage(isLarge: false) { .health(await checks.clusterFault()) }
        ownHealth = SharedPage(isLarge: false) { .health(await checks.proxyFault()) }
    }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        func respond(_ page: SharedPage.Content) {
            responder.respond(status: page.status, headers: page.headers, body: page.body)
        }
        switch RequestTarget(head.target).rawPath {
        case "/metrics": clusterMetrics.serve(head, responder)
        case "/proxy/metrics": ownMetrics.serve(head, responder)
        case "/health" where head.method == "GET": clusterHealth.serve(head, responder)
        case "/proxy/health" where head.method == "GET": ownHealth.serve(head, responder)
        case "/health", "/proxy/health":
            respond(.error(405, "Method Not Allowed", ["Allow": "GET"]))
        default: respond(.error(404, "404 page not found"))
        }
    }
}

/// The requests to the cluster that the pages need.
struct ProxyChecks: Sendable {
    /// The clients through which the proxy forwards calls, one for each event loop.
    let clients: [Client]
    let watchProbe: Client
    /// Fetches the metrics of a member.
    let requests: HTTPClient
    /// Origins of the members, in random order.
    let origins: [String]

    private static let metricsTimeout = TimeAmount.seconds(10)
    private static let metricsBytesMax = 64 << 20

    /// The metrics of the first member that responds.
    fileprivate func clusterMetrics() async -> SharedPage.Content {
        for origin in origins {
            let response = try? await requests.execute(
                HTTPClientRequest(origin: origin, target: "/metrics"), on: clients[0].loop,
                timeout: Self.metricsTimeout, maximumBody: Self.metricsBytesMax
            ).get()
            if let response { return .metrics(response.body) }
        }
        return .error(500, "Internal server error")
    }

    // MARK: Health

    /// Returns why the clients of some event loop cannot read from the cluster, or `nil`.
    fileprivate func clusterFault() async -> String? {
        await withTaskGroup(of: String?.self) { group in
            for client in clients { group.addTask { await Self.readFault(of: client) } }
            for await fault in group where fault != nil { return fault }
            return nil
        }
    }

    private static func readFault(of client: Client) async -> String? {
        do throws(GRPCStatus) {
            try await client.call(RangeRequest(key: Bytes("a")), timeout: .seconds(1))
            return nil
        } catch {
            // The proxy has no user, so a denial counts as healthy: a member checks permissions
            // only after it has reached a quorum.
            let isRejected =
                error.code == .permissionDenied || error.message == "etcdserver: user name is empty"
            return isRejected ? nil : "GET ERROR:\(error)"
        }
    }

    /// Returns why clients cannot read or watch through the proxy, or `nil`.
    fileprivate func proxyFault() async -> String? {
        if let fault = await clusterFault() { return fault }
        let watch = watchProbe.watch(WatchCreateRequest(key: Bytes("a")))
        let responds = try? await firstToFinish { () throws(GRPCStatus) -> Bool in
            try await watch.next() != nil
        } or: { () throws(GRPCStatus) -> Bool in
            try await (NIODeadline.now() + .seconds(3)).wait()
            return false
        }
        return responds == true ? nil : "WATCH TIMEOUT"
    }
}

extension SharedPage.Content {
    fileprivate static func metrics(_ body: ByteBuffer) -> Self {
        Self(
            status: 200, headers: ["Content-Type": "text/plain; version=0.0.4"], body: body)
    }

    fileprivate static func health(_ fault: String?) -> Self {
        let reason = JSONValue.quoted(fault ?? "")
        let text = "{\"health\":\"\(fault == nil)\",\"reason\":\(reason)}"
        if fault != nil { return .error(503, text) }
        return Self(
            status: 200, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: text))
    }

    fileprivate static func error(
        _ status: Int, _ text: String, _ extra: HTTPHeaders = [:]
    ) -> Self {
        var headers: HTTPHeaders = [
            "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff",
        ]
        headers.add(contentsOf: extra)
        return Self(
            status: status, headers: headers, body: ByteBuffer(string: text + "\n"))
    }
}
