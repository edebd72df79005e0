//  The JSON gateway of a single member, compared with etcd.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdRequests
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Protobuf
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite(.oneAtATime) struct GatewayTests {
    private static let header =
        "{\"cluster_id\":\"193\",\"member_id\":\"42\",\"revision\":\"REV\",\"raft_term\":\"2\"}"

    private func header(_ revision: Int) -> String {
        Self.header.split(separator: "REV").joined(separator: String(revision))
    }

    private let putFoo = "{\"key\":\"Zm9v\",\"value\":\"YmFy\"}"

    @Test("a unary call receives one JSON object", arguments: ["/v3", "/v3beta", "/v3alpha"])
    func returnsUnaryCalls(prefix: String) throws {
        let fixture = try GatewayFixture()
        let put = fixture.post(prefix + "/kv/put", putFoo)
        #expect(put.status == 200)
        #expect(put.body == "{\"header\":\(header(2))}")
        #expect(put.headers["Content-Type"] == ["application/json"])
        #expect(put.headers["Grpc-Metadata-Content-Type"] == ["application/grpc"])
        let range = fixture.post(prefix + "/kv/r%61nge?x=y", "{\"key\":\"Zm9v\"} rest")
        #expect(
            range.body == "{\"header\":\(header(2)),\"kvs\":[{\"key\":\"Zm9v\","
                + "\"create_revision\":\"2\",\"mod_revision\":\"2\",\"version\":\"1\","
                + "\"value\":\"YmFy\"}],\"count\":\"1\"}")
    }

    @Test("a long response is encoded in the background", arguments: [false, true])
    func longResponse(isClosed: Bool) throws {
        let pool = ManualPool()
        let fixture = try GatewayFixture(background: pool)
        let value = String(repeating: "QUJD", count: 200_000)
        fixture.post("/v3/kv/put", "{\"key\":\"YQ==\",\"value\":\"\(value)\"}")
        let range = fixture.post("/v3/kv/range", "{\"key\":\"YQ==\"}")
        #expect(range.body.isEmpty && pool.count == 1)
        if isClosed { range.close() }
        while pool.count > 0 {
            pool.runFirst()
            fixture.member.run()
        }
        #expect(range.parts.allSatisfy { $0.utf8.count <= 256 << 10 })
        #expect(range.isFinished == !isClosed)
        #expect(range.body.contains("\"value\":\"\(value)\"}],\"count\":\"1\"}") == !isClosed)
    }

    @Test(
        "errors have etcd's JSON",
        arguments: [
            ("/v3/kv/range", "", 400, 3, "etcdserver: key is not provided"),
            ("/v3/kv/range", "  ", 400, 3, "etcdserver: key is not provided"),
            (
                "/v3/kv/range", "{\"key\":\"YQ==\",\"revision\":99}", 400, 11,
                "etcdserver: mvcc: required revision is a future revision"
            ),
            ("/v3/kv/range", "{\"key\":", 400, 3, "bad JSON at byte 7: a value is missing"),
            ("/v3/election/leader", "{\"name\":\"bm9uZQ==\"}", 500, 2, "election: no leader"),
            ("/v3/watch", "xx", 500, 2, "bad JSON: not a value"),
        ])
    func formatsErrors(
        path: String, body: String, status: Int, code: Int, message: String
    ) throws {
        for release in [SemanticVersion.etcd35, .etcd36] {
            let response = try GatewayFixture(serverVersion: release).post(path, body)
            #expect(response.status == status)
            #expect(response.body == GatewayFixture.error(code, message, of: release))
            #expect(response.headers["Content-Type"] == ["application/json"])
            #expect(!response.headers.contains(name: "Grpc-Metadata-Content-Type"))
        }
    }

    @Test(
        "requests are decoded as in the emulated release",
        arguments: [
            (.etcd35, "[]", 400, "the request must be an object"),
            (.etcd36, " \n[]", 400, "the request must be an object"),
            (.etcd35, "null", 400, "etcdserver: key is not provided"),
            (.etcd36, "null", 400, "the request must be an object"),
            (
                .etcd35, "{\"key\":\"YQ\"}", 400,
                "the field key must be a string in standard base64 with padding"
            ),
            (.etcd36, "{\"key\":\"YQ\"}", 200, nil),
        ] as [(SemanticVersion, String, Int, String?)])
    func decodes(release: SemanticVersion, body: String, status: Int, message: String?) throws {
        let response = try GatewayFixture(serverVersion: release).post("/v3/kv/range", body)
        #expect(response.status == status)
        guard let message else { return }
        #expect(response.body == GatewayFixture.error(3, message, of: release))
    }

    @Test("the response to missing credentials has its own header field from etcd 3.6 on")
    func requiresCredentials() throws {
        for (release, fields) in [(SemanticVersion.etcd35, []), (.etcd36, ["invalid token"])] {
            let fixture = try GatewayFixture(
                [
                    .unary("test.Auth", "Reject", gateway: "/v3/reject") {
                        (_: PutRequest, call: ServerCall<PutResponse>) in
                        call.fail(GRPCStatus(.unauthenticated, "invalid token"))
                    }
                ], serverVersion: release)
            let response = fixture.post("/v3/reject", "{}")
            #expect(response.status == 401)
            #expect(response.headers["WWW-Authenticate"] == fields)
        }
    }

    @Test("unknown paths and other methods than POST are rejected")
    func knowsPaths() throws {
        let fixture = try GatewayFixture()
        for (path, isServed) in [
            ("/v3/kv/range", true), ("/v3beta/x", true), ("/v3alpha/", true), ("/v3", true),
            ("/v3gamma/kv/range", false), ("/v2/keys", false), ("/version", false),
        ] {
            #expect(fixture.gateway.serves(path: path) == isServed, "\(path)")
        }
        let unknown = fixture.post("/v3/kv/nosuch", "{}")
        #expect(unknown.status == 404)
        #expect(unknown.body == GatewayFixture.error(5, "Not Found"))
        #expect(fixture.post("/v3/kv/range/", "{}").status == 404)
        let get = fixture.post("/v3/kv/range", "", method: "GET")
        #expect(get.status == 501)
        #expect(get.body == GatewayFixture.error(12, "Method Not Allowed"))
        #expect(fixture.post("/v3/nosuch", "", method: "GET").status == 404)
        #expect(fixture.post("/v3gamma", "{}").body == "404 page not found\n")
        let unclean = fixture.post("/v3/kv//range", "{}")
        #expect(unclean.status == 301)
        #expect(unclean.headers["Location"] == ["/v3/kv/range"])
        #expect(unclean.body == "")
        let bare = fixture.post("/v3?a=b&c", "", method: "GET")
        #expect(bare.status == 301)
        #expect(bare.headers["Location"] == ["/v3/?a=b&c"])
        #expect(bare.body == "<a href=\"/v3/?a=b&amp;c\">Moved Permanently</a>.\n\n")
    }

    @Test("errors about paths and methods are plain text before etcd 3.6")
    func knowsPathsAsEtcd35() throws {
        let fixture = try GatewayFixture(serverVersion: .etcd35)
        let unknown = fixture.post("/v3/kv/nosuch", "{}")
        #expect(unknown.status == 404 && unknown.body == "Not Found\n")
        #expect(unknown.headers["X-Content-Type-Options"] == ["nosniff"])
        let get = fixture.post("/v3/kv/range", "", method: "GET")
        #expect(get.status == 405 && get.body == "Method Not Allowed\n")
    }

    @Test("the header fields of a call are used")
    func readsFields() throws {
        func metadata(_ fields: [(String, String)]) throws(GRPCStatus) -> CallMetadata {
            try CallMetadata(gateway: GatewayFixture.head("POST", "/v3/kv/range", fields))
        }
        let plain = try metadata([])
        #expect(plain.token == nil)
        #expect(plain.isFromGateway)
        #expect(plain.timeoutMilliseconds == nil)
        let named = CallMetadata(
            isFromGateway: true,
            connection: ConnectionInfo(
                remoteAddress: "127.0.0.1:1", localAddress: "127.0.0.1:2379", commonName: "root"))
        #expect(named.context.commonName == nil)
        let full = try metadata([
            ("Authorization", "Bearer abc"), ("Grpc-Metadata-Hasleader", "true"),
            ("Grpc-Timeout", "5S"), ("grpc-metadata-client-api-version", "3.5"),
        ])
        #expect(full.token == "abc")
        #expect(full.requiresLeader)
        #expect(full.timeoutMilliseconds == 5_000)
        #expect(full.clientAPIVersion == "3.5")
        #expect(
            try metadata([("Authorization", "a"), ("Grpc-Metadata-Token", "b")]).token == "b")
    }

    @Test(
        "time limits are parsed",
        arguments: [
            ("5S", 5_000), ("1H", 3_600_000), ("2M", 120_000), ("7m", 7), ("7000u", 7),
            ("1n", 0), ("-5S", 0), ("0S", nil), ("+1S", 1_000), ("9223372036854775807H", nil),
        ] as [(String, UInt64?)])
    func readsTimeLimits(text: String, milliseconds: UInt64?) throws {
        #expect(try GatewayTimeout.milliseconds(text) == milliseconds)
    }

    @Test("invalid time limits are rejected", arguments: ["x", "S", "", "5", "1.5S"])
    func rejectsTimeLimits(text: String) throws {
        let response = try GatewayFixture().post(
            "/v3/kv/range", "{\"key\":\"YQ==\"}", [("Grpc-Timeout", text)])
        #expect(response.status == 400)
        #expect(response.body == GatewayFixture.error(3, "invalid grpc-timeout: \(text)"))
        #expect(
            try GatewayFixture().post("/v3/watch", "", [("Grpc-Timeout", text)]).status == 400)
    }

    @Test(
        "calls end after their time limit",
        arguments: [
            (
                SemanticVersion.etcd35,
                "{\"grpc_code\":4,\"http_code\":504,\"message\":\"context deadline exceeded\","
                    + "\"http_status\":\"Gateway Timeout\"}}"
            ), (.etcd36, "{\"code\":4,\"message\":\"context deadline exceeded\"}}\n"),
        ])
    func endsLateCalls(release: SemanticVersion, error: String) throws {
        let fixture = try GatewayFixture(serverVersion: release)
        let late = fixture.post("/v3/kv/put", putFoo, [("Grpc-Timeout", "1n")])
        #expect(late.status == 504)
        #expect(fixture.member.revision == 1)
        let watch = fixture.post(
            "/v3/watch", "{\"create_request\":{\"key\":\"Zm9v\"}}", [("Grpc-Timeout", "200m")])
        #expect(watch.body.hasSuffix("\"created\":true}}\n"))
        fixture.member.loop.advanceTime(by: .seconds(1))
        #expect(watch.body.hasSuffix("\n{\"error\":" + error))
        #expect(watch.isFinished)
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
    }

    @Test("watch events are sent while requests arrive")
    func streamsWatches() throws {
        let fixture = try GatewayFixture()
        let (responder, sink) = try #require(fixture.open("/v3/watch"))
        _ = sink.receive(ByteBuffer(string: " {\"create_request\":{\"ke"))
        fixture.member.run()
        #expect(responder.status == nil)
        _ = sink.receive(ByteBuffer(string: "y\":\"Zm9v\"}}"))
        fixture.member.run()
        #expect(responder.body == "{\"result\":{\"header\":\(header(1)),\"created\":true}}\n")
        #expect(responder.headers["Grpc-Metadata-Content-Type"] == ["application/grpc"])
        fixture.post("/v3/kv/put", putFoo)
        #expect(responder.body.hasSuffix("\"value\":\"YmFy\"}}]}}\n"))
        _ = sink.receive(
            ByteBuffer(
                string: "{\"cancel_request\":{}} {\"create_request\":{\"key\":\"Zm9v\"}} nonsense"))
        sink.complete()
        fixture.member.run()
        #expect(responder.body.contains("\"canceled\":true}}\n"))
        #expect(responder.body.hasSuffix("\"watch_id\":\"1\",\"created\":true}}\n"))
        #expect(!responder.isFinished)
        #expect(fixture.member.openStreams == 1)
        responder.close()
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
    }

    @Test("calls beyond the limit wait until another one ends")
    func limitsCalls() throws {
        let fixture = try GatewayFixture(maxCalls: 1)
        let create = "{\"create_request\":{\"key\":\"Zm9v\"}}"
        let first = fixture.post("/v3/watch", create)
        let second = fixture.post("/v3/watch", create)
        let disconnected = fixture.post("/v3/kv/put", putFoo)
        let put = fixture.post("/v3/kv/put", putFoo)
        #expect(first.status == 200 && second.status == nil && put.status == nil)
        disconnected.close()
        first.close()
        fixture.member.run()
        #expect(second.body == "{\"result\":{\"header\":\(header(1)),\"created\":true}}\n")
        #expect(put.status == nil)
        second.close()
        fixture.member.run()
        #expect(put.body == "{\"header\":\(header(2))}")
        #expect(fixture.post("/v3/kv/put", putFoo).status == 200)
    }

    @Test("a stream waits for a slow reader")
    func waitsForSlowReaders() throws {
        let fixture = try GatewayFixture()
        let watch = fixture.post("/v3/watch", "{\"create_request\":{\"key\":\"Zm9v\"}}")
        let before = watch.body
        watch.isWritable = false
        for _ in 0..<3 { fixture.post("/v3/kv/put", putFoo) }
        #expect(watch.body == before)
        watch.becomeWritable()
        #expect(watch.body.split(separator: "\n").count == 4)
    }

    @Test("a truncated body ends the call")
    func endsWithBrokenBody() throws {
        let fixture = try GatewayFixture()
        let (responder, sink) = try #require(fixture.open("/v3/watch"))
        _ = sink.receive(ByteBuffer(string: "{\"create_request\":{\"key\":\"Zm9v\"}}"))
        fixture.member.run()
        #expect(fixture.member.openStreams == 1)
        sink.fail(ChannelError.eof)
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
        #expect(responder.onClose == nil)
    }

    @Test("requests are delivered one at a time if the service requires it")
    func holdsRequests() throws {
        let echo = SlowEcho()
        let fixture = try GatewayFixture([echo.method])
        let (responder, sink) = try #require(fixture.open("/v3/echo"))
        let accepted = sink.receive(
            ByteBuffer(string: "{\"name\":\"YQ==\"}{\"name\":\"Yg==\"}"))
        let isAccepted = NIOLoopBoundBox(false, eventLoop: fixture.member.loop)
        accepted.whenComplete { _ in isAccepted.value = true }
        sink.complete()
        #expect(echo.received == ["a"])
        #expect(!isAccepted.value)
        echo.respond()
        #expect(echo.received == ["a", "b"])
        #expect(!isAccepted.value)
        #expect(!responder.isFinished)
        echo.respond()
        fixture.member.run()
        #expect(isAccepted.value)
        #expect(
            responder.body
                == "{\"result\":{\"key\":\"YQ==\"}}\n{\"result\":{\"key\":\"Yg==\"}}\n")
        #expect(responder.isFinished)
    }

    @Test("a large number of watch requests is served without waiting for a timer")
    func manyWatches() throws {
        let fixture = try GatewayFixture()
        let (responder, sink) = try #require(fixture.open("/v3/watch"))
        let requests = String(repeating: "{\"create_request\":{\"key\":\"YQ==\"}}{}", count: 1_000)
        let isAccepted = NIOLoopBoundBox(false, eventLoop: fixture.member.loop)
        sink.receive(ByteBuffer(string: requests)).whenComplete { _ in isAccepted.value = true }
        fixture.member.run()
        #expect(responder.body.count { $0 == "\n" } == 1_000)
        #expect(isAccepted.value)
        sink.fail(HTTPBodyError.connectionClosed)
    }

    @Test("a stream without messages is an empty response")
    func endsEmptyStreams() throws {
        let response = try GatewayFixture([SlowEcho().method]).post("/v3/echo", "")
        #expect(response.status == 200)
        #expect(response.body == "")
        #expect(response.isFinished)
        #expect(!response.headers.contains(name: "Grpc-Metadata-Content-Type"))
    }
}

/// Returns the name in a request when the test says so, and only then accepts the next request.
private final class SlowEcho: Sendable {
    // Everything runs on the test's thread.
    nonisolated(unsafe) private(set) var received: [String] = []
    nonisolated(unsafe) private var call: ServerCall<LockResponse>?
    nonisolated(unsafe) private var pending: LockRequest?

    var method: MethodDescriptor {
        .stream("test.Echo", "Echo", gateway: "/v3/echo") { call in
            self.call = call
            return Receiver(echo: self)
        }
    }

    func respond() {
        guard let request = pending else { return }
        pending = nil
        call?.send(LockResponse(key: request.name))
        call?.resumeRequests()
    }

    private final class Receiver: RequestStreamHandler {
        private let echo: SlowEcho

        init(echo: SlowEcho) { self.echo = echo }

        func receive(_ request: LockRequest) {
            echo.received.append(request.name.text)
            echo.pending = request
            echo.call?.holdRequests()
        }

        func requestsEnded() { echo.call?.finish() }
        func closed() {}
    }
}
