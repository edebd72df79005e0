//  A proxy in front of members with scripted responses, on loopback.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore
import TestSupport

@testable import EtcdProxy

/// A member that records its requests and the clients that disconnected.
final class FakeMember: EtcdHTTPServer.HTTPHandler {
    let seen = Locked<[String]>([])
    let left = Locked(0)
    /// Bytes written of an endless response.
    let poured = Locked(0)
    var grpcHandler: (any GRPCServerHandler)? { nil }

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .collect(maximum: 1 << 20)
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let fields = head.headers.map { "\($0.name): \($0.value)" }.sorted()
        let text = "\(head.method) \(head.target) \(fields) \(String(buffer: body))"
        seen.withLock { $0.append(text) }
        responder.onClose = { self.left.withLock { $0 += 1 } }
        let path = String(RequestTarget(head.target).rawPath)
        switch path {
        case "/drip":
            responder.start(status: 200, headers: ["X-Kind": "drip"])
            drip(responder, 0)
        case "/wait": responder.start(status: 200, headers: [:])
        case "/break":
            responder.start(status: 200, headers: [:])
            responder.write(ByteBuffer(string: "half"))
            responder.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(20)) {
                responder.abort()
            }
        case "/pour":
            responder.start(status: 200, headers: [:])
            responder.onWritable = { self.pour(responder) }
            pour(responder)
        case "/long":
            responder.start(
                status: 200, headers: ["Content-Length": "100000"])
            responder.write(ByteBuffer(repeating: 0x61, count: 100_000))
            responder.finish()
        default:
            responder.respond(
                status: path == "/none" ? 404 : 200, headers: ["X-Kind": "short"],
                body: ByteBuffer(string: text))
        }
    }

    private func drip(_ responder: any HTTPResponder, _ count: Int) {
        guard count < 3 else { return responder.finish() }
        responder.write(ByteBuffer(string: "drop\(count) "))
        responder.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(20)) {
            self.drip(responder, count + 1)
        }
    }

    /// Writes while the transport accepts it.
    private func pour(_ responder: any HTTPResponder) {
        let part = ByteBuffer(repeating: 0x62, count: 64 << 10)
        while responder.isOpen, responder.isWritable {
            responder.write(part)
            poured.withLock { $0 += part.readableBytes }
            if poured.withLock({ $0 }) > 1 << 30 { return responder.finish() }
        }
    }
}

/// A proxy for `members`.
struct ProxyHarness {
    let loops: EventLoops
    let director: ProxyDirector
    let metrics = ProxyMetrics()
    let proxy: Listener
    let client: HTTPClient
    let forwarding: HTTPClient
    private let listeners: [Listener]

    var origin: String { "http://\(proxy.localAddress)" }

    init(
        _ members: [FakeMember], others: [String] = [], isReadOnly: Bool = false,
        exchangesMax: Int = 100, read: TimeAmount? = nil
    ) async throws {
        loops = EventLoops(count: 2)
        var listeners: [Listener] = []
        for member in members {
            listeners.append(
                try await Listener.bind(
                    .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: member))
        }
        self.listeners = listeners
        director = ProxyDirector(failureWait: .minutes(1), timers: loops.next(), logger: .silent)
        director.replace(listeners.map { "http://\($0.localAddress)" } + others)
        forwarding = HTTPClient(loops: loops, idleConnectionsMax: 128)
        client = HTTPClient(loops: loops)
        var settings = ListenerSettings()
        settings.origins = CORSPolicy(["http://ok"])
        proxy = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, settings: settings,
            handler: ProxyHandler(
                settings: ProxyHandler.Settings(
                    isReadOnly: isReadOnly, crossOrigins: ["http://ok"], bodyBytesMax: 1_000,
                    exchangesMax: exchangesMax,
                    limits: HTTPClientRelayLimits(
                        dial: .seconds(10), write: .seconds(10), read: read)),
                director: director, metrics: metrics, client: forwarding, logger: .silent,
                metricsPage: { Array("page".utf8) }))
    }

    func exchange(
        _ method: String = "GET", _ target: String, headers: HTTPHeaders = [:], body: String = ""
    ) async throws -> HTTPClientResponse {
        try await client.execute(
            HTTPClientRequest(
                method: method, origin: origin, target: target, headers: headers,
                body: ByteBuffer(string: body)),
            on: loops.next(), timeout: .seconds(20), maximumBody: 1 << 20
        ).get()
    }

    func close() async throws {
        await proxy.drain(graceMilliseconds: 0)
        for listener in listeners { await listener.drain(graceMilliseconds: 0) }
        forwarding.shutdown()
        client.shutdown()
        try await loops.shutdown()
    }
}
