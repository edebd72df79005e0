//  Requests through a proxy: what members receive, and what clients receive.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdProxy

@Suite("Proxy requests", .oneAtATime, .timeLimit(.minutes(2)))
struct ProxyHandlerTests {
    @Test("method, target, fields and body are forwarded unchanged, and so is the response")
    func forwarding() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        let reply = try await harness.exchange(
            "PUT", "/v2/keys/a%2Fb?x=%20&y",
            headers: ["Host": "shown:1", "Connection": "X", "X": "1"],
            body: "value=1")
        #expect(reply.status == 200 && reply.headers["X-Kind"] == ["short"])
        let seen = try #require(member.seen.withLock { $0.first })
        #expect(
            seen == "PUT /v2/keys/a%2Fb?x=%20&y "
                + #"["Content-Length: 7", "Host: shown:1", "X-Forwarded-For: 127.0.0.1"] value=1"#)
        #expect(String(buffer: reply.body) == seen)
        #expect(try await harness.exchange("GET", "/none").status == 404)
        let head = try await harness.exchange("HEAD", "/long")
        #expect(head.headers["Content-Length"] == ["100000"] && head.body.readableBytes == 0)
        let long = try await harness.exchange("GET", "/long")
        #expect(long.headers["Content-Length"] == ["100000"])
        #expect(long.body.readableBytes == 100_000)
        try await harness.close()
    }

    @Test("the body of a TRACE request is not taken for another request")
    func traceBody() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        let wire = try await ClientBootstrap(group: harness.loops.next())
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: harness.proxy.port!)).get()
        let inner = "PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n"
        try await wire.writeAndFlush(
            ByteBuffer(
                string: "TRACE /v2/keys/t HTTP/1.1\r\nHost: x\r\nContent-Length: "
                    + "\(inner.utf8.count)\r\n\r\n\(inner)"))
        try await waitUntil { !member.seen.withLock { $0.isEmpty } }
        #expect(try await harness.exchange("GET", "/v2/keys/after").status == 200)
        let seen = member.seen.withLock { $0 }
        #expect(seen.count == 2 && seen[0].hasPrefix("TRACE"), "\(seen)")
        try await wire.close()
        try await harness.close()
    }

    @Test("the proxy itself serves metrics, its configuration, OPTIONS and errors")
    func ownResponses() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        #expect(String(buffer: try await harness.exchange("POST", "/metrics").body) == "page")
        let list = try await harness.exchange("GET", "/v2/config/local/proxy?x")
        let endpoint = try #require(harness.director.available.first).origin
        #expect(String(buffer: list.body) == "{\"endpoints\":[\"\(endpoint)\"]}\n")
        let rejected = try await harness.exchange("PUT", "/v2/config/local/proxy")
        #expect(rejected.status == 405 && rejected.headers["Allow"] == ["GET"])
        let options = try await harness.exchange(
            "OPTIONS", "/v2/keys", headers: ["Origin": "http://ok"])
        #expect(options.status == 200)
        #expect(options.headers["Access-Control-Allow-Origin"] == ["http://ok"])
        let large = try await harness.exchange(
            "PUT", "/v2/keys/a", body: String(repeating: "a", count: 1_001))
        #expect(large.status == 413)
        #expect(member.seen.withLock { $0 }.isEmpty)
        try await harness.close()
    }

    @Test("a request without a path is rejected, and its member stays available")
    func noResource() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        let reply = Response()
        let wire = try await ClientBootstrap(group: harness.loops.next())
            .channelInitializer { $0.pipeline.addHandler(reply) }
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: harness.proxy.port!)).get()
        try await wire.writeAndFlush(
            ByteBuffer(string: "GET * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"))
        try await wire.closeFuture.get()
        let text = reply.text.withLock { $0 }
        #expect(text.hasPrefix("HTTP/1.1 400 Bad Request\r\n"), "\(text)")
        #expect(text.hasSuffix("\r\n\r\n400 Bad Request\n"), "\(text)")
        #expect(harness.director.available.count == 1)
        #expect(try await harness.exchange("GET", "/v2/keys/a").status == 200)
        #expect(member.seen.withLock { $0 }.count == 1)
        try await harness.close()
    }

    @Test("a read-only proxy rejects all methods but GET")
    func readOnly() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member], isReadOnly: true)
        for method in ["PUT", "POST", "DELETE", "HEAD", "OPTIONS"] {
            let reply = try await harness.exchange(method, "/v2/keys/a", body: "x")
            #expect(reply.status == 501 && reply.body.readableBytes == 0, "\(method)")
        }
        let read = try await harness.exchange("GET", "/v2/keys/a")
        #expect(read.status == 200, "\(read)")
        #expect(try await harness.exchange("POST", "/metrics").status == 200)
        #expect(member.seen.withLock { $0 }.count == 1)
        try await harness.close()
    }

    @Test("no endpoints result in 503, and only failing ones in 502")
    func noEndpoints() async throws {
        let empty = try await ProxyHarness([])
        let reply = try await empty.exchange("GET", "/v2/keys/a")
        #expect(reply.status == 503)
        #expect(reply.headers["Content-Type"] == ["application/json"])
        #expect(
            String(buffer: reply.body)
                == #"{"message":"httpproxy: zero endpoints currently available"}"#)
        try await empty.close()
        // No server listens on port 1.
        let dead = try await ProxyHarness([], others: ["http://127.0.0.1:1", "http://127.0.0.2:1"])
        let failed = try await dead.exchange("PUT", "/v2/keys/a", body: "x")
        #expect(failed.status == 502)
        #expect(
            String(buffer: failed.body)
                == #"{"message":"httpproxy: unable to get response from 2 endpoint(s)"}"#)
        #expect(try await dead.exchange("GET", "/v2/keys/a").status == 502)
        try await dead.close()
    }

    @Test("if an endpoint fails, the request is sent to the next one, with its body")
    func nextEndpoint() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness(
            [member], others: ["http://127.0.0.1:1", "http://127.0.0.2:1", "nonsense"])
        for number in 0..<8 {
            let reply = try await harness.exchange("POST", "/v2/keys/q", body: "value=\(number)")
            #expect(reply.status == 200)
            #expect(String(buffer: reply.body).hasSuffix("value=\(number)"))
        }
        #expect(member.seen.withLock { $0 }.count == 8)
        try await harness.close()
    }

    @Test("a response is forwarded while it arrives, and is aborted if the member aborts it")
    func streaming() async throws {
        let harness = try await ProxyHarness([FakeMember()])
        let reply = try await harness.exchange("GET", "/drip")
        #expect(reply.headers["X-Kind"] == ["drip"])
        #expect(String(buffer: reply.body) == "drop0 drop1 drop2 ")
        await #expect(throws: HTTPClientError.self) { try await harness.exchange("GET", "/break") }
        try await harness.close()
    }

    @Test("the request to the member ends when the client disconnects")
    func clientLeaves() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        let stream = try await ClientBootstrap(group: harness.loops.next())
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: harness.proxy.port!)).get()
        try await stream.writeAndFlush(
            ByteBuffer(string: "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n"))
        try await waitUntil { member.seen.withLock { $0.count } == 1 }
        try await stream.close()
        try await waitUntil { member.left.withLock { $0 } == 1 }
        try await harness.close()
    }

    @Test("requests beyond the limit are rejected until others have ended")
    func bound() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member], exchangesMax: 1)
        let wire = try await ClientBootstrap(group: harness.loops.next())
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: harness.proxy.port!)).get()
        try await wire.writeAndFlush(ByteBuffer(string: "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n"))
        try await waitUntil { member.seen.withLock { $0.count } == 1 }
        let rejected = try await harness.exchange("GET", "/v2/keys/a")
        #expect(rejected.status == 503)
        #expect(String(buffer: rejected.body).contains("too many requests in progress"))
        try await wire.close()
        try await waitUntil { member.left.withLock { $0 } == 1 }
        var status = 0
        for _ in 0..<500 where status != 200 {
            status = try await harness.exchange("GET", "/v2/keys/a").status
        }
        #expect(status == 200)
        for _ in 0..<5 { #expect(try await harness.exchange("GET", "/v2/keys/a").status == 200) }
        try await harness.close()
    }

    @Test("a response is not read faster than the client receives it")
    func backPressure() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member])
        let stream = try await ClientBootstrap(group: harness.loops.next())
            .channelOption(.autoRead, value: false)
            .connect(to: SocketAddress(ipAddress: "127.0.0.1", port: harness.proxy.port!)).get()
        try await stream.writeAndFlush(
            ByteBuffer(string: "GET /pour HTTP/1.1\r\nHost: x\r\n\r\n"))
        // Then the buffers of kernel and program are full.
        try await waitUntil { member.poured.withLock { $0 } > 0 }
        #expect(try await settledValue { member.poured.withLock { $0 } } < 200 << 20)
        try await stream.close()
        try await waitUntil { member.left.withLock { $0 } == 1 }
        try await harness.close()
    }

    @Test("a request fails if its member does not respond within the read timeout")
    func readTimeout() async throws {
        let member = FakeMember()
        let harness = try await ProxyHarness([member], read: .milliseconds(50))
        do {
            // The timeout can pass before the response head arrives.
            #expect(try await harness.exchange("GET", "/wait").status == 502)
        } catch {
            #expect(error is HTTPClientError)
        }
        try await waitUntil { member.left.withLock { $0 } == 1 }
        try await harness.close()
    }
}

/// Stores the bytes that arrive on a connection.
private final class Response: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    let text = Locked("")

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let part = String(buffer: unwrapInboundIn(data))
        text.withLock { $0 += part }
    }
}
