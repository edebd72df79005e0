//  The HTTP client with valid, invalid and disappearing servers.

import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOPosix
import TestSupport
import Testing

@testable import EtcdHTTPClient
@testable import EtcdNet

private func ok(_ body: String, _ headers: String = "") -> String {
    "HTTP/1.1 200 OK\r\n\(headers)Content-Length: \(body.utf8.count)\r\n\r\n\(body)"
}

@Suite("HTTP client", .oneAtATime, .timeLimit(.minutes(1)))
struct HTTPClientTests {
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let client: HTTPClient

    init() { client = HTTPClient(loops: loop) }

    func get(
        _ server: RawServer, method: String = "GET", body: String = "", limit: Int = 1_000,
        timeout: TimeAmount = .seconds(20), isRepeatable: Bool? = nil
    ) async throws -> HTTPClientResponse {
        try await client.execute(
            HTTPClientRequest(
                method: method, origin: server.origin, target: "/x?y=1",
                headers: ["X-Test": "1"], body: ByteBuffer(string: body),
                isRepeatable: isRepeatable),
            on: loop, timeout: timeout, maximumBody: limit
        ).get()
    }

    func failure(_ server: RawServer, method: String = "GET", body: String = "") async
        -> HTTPClientError?
    {
        do {
            _ = try await get(server, method: method, body: body)
            return nil
        } catch {
            return error as? HTTPClientError
        }
    }

    @Test("a long body is written in parts, and no request follows one that is incomplete")
    func longBody() throws {
        let channel = EmbeddedChannel()
        let connection = HTTPClientConnection(
            address: try HTTPClientAddress(origin: "http://127.0.0.1:1"), channel: channel)
        final class Stall: ChannelOutboundHandler {
            typealias OutboundIn = HTTPClientRequestPart
            var bytes = 0
            var promises: [EventLoopPromise<Void>] = []

            func write(
                context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?
            ) {
                if case .body(let part) = unwrapOutboundIn(data) { bytes += part.readableBytes }
                if let promise { promises.append(promise) }
            }
        }
        final class Silent: HTTPClientExchange {
            func head(_ head: HTTPResponseHead) {}
            func body(_ part: ByteBuffer) {}
            func ended() {}
            func failed(_ error: HTTPClientError, nothingReceived: Bool) {}
        }
        let stall = Stall()
        try channel.pipeline.syncOperations.addHandlers(stall, connection)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        connection.onIdle = { _ in Issue.record("the connection must not be reused") }
        let body = ByteBuffer(repeating: 7, count: 5 << 20)
        connection.send(
            HTTPClientRequest(method: "PUT", origin: "", target: "/", body: body), for: Silent())
        #expect(stall.bytes == 256 << 10)
        stall.promises.removeFirst().succeed()
        #expect(stall.bytes == 512 << 10)
        let head = HTTPResponseHead(version: .http1_1, status: .forbidden)
        try channel.writeInbound(HTTPClientResponsePart.head(head))
        try channel.writeInbound(HTTPClientResponsePart.end(nil))
        #expect(!channel.isActive)
        stall.promises.removeFirst().fail(ChannelError.ioOnClosedChannel)
        #expect(stall.bytes == 512 << 10)
    }

    @Test("requests have the form of HTTP/1.1")
    func request() async throws {
        let server = try await RawServer { _, _, text in .send(ok(text)) }
        let text = String(buffer: try await get(server).body)
        #expect(text.hasPrefix("GET /x?y=1 HTTP/1.1\r\n"))
        #expect(text.contains("\r\nHost: 127.0.0.1:\(server.port)\r\n"))
        #expect(text.contains("\r\nX-Test: 1\r\n") && !text.contains("Content-Length"))
        let post = String(
            buffer: try await get(server, method: "POST", body: "hello<end>").body)
        #expect(post.contains("\r\nContent-Length: 10\r\n") && post.hasSuffix("hello<end>"))
        let empty = String(buffer: try await get(server, method: "POST").body)
        #expect(empty.contains("\r\nContent-Length: 0\r\n"))
        try await server.stop()
    }

    @Test(
        "response bodies have a length, chunks or the end of the connection",
        arguments: [
            RawReaction.send(ok("hello")),
            .sendAndClose("HTTP/1.1 200 OK\r\n\r\nhello"),
            .sendAndClose("HTTP/1.0 200 OK\r\n\r\nhello"),
            .sendParts([
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chun", "ked\r\n\r\n2\r\nhe\r\n3", "\r\nllo",
                "\r\n0\r\n\r\n",
            ]),
        ])
    func bodies(reaction: RawReaction) async throws {
        let server = try await RawServer { _, _, _ in reaction }
        let response = try await get(server)
        #expect(response.status == 200)
        #expect(String(buffer: response.body) == "hello")
        try await server.stop()
    }

    @Test("connections come from the given local address")
    func localAddress() async throws {
        let (addresses, found) = AsyncStream.makeStream(of: String?.self)
        let server = try await ServerBootstrap(group: loop)
            .childChannelInitializer { channel in
                found.yield(channel.remoteAddress?.ipAddress)
                return channel.close()
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(server.localAddress?.port)
        let client = HTTPClient(
            loops: loop, localAddress: try SocketAddress(ipAddress: "127.0.0.2", port: 0))
        let request = HTTPClientRequest(origin: "http://127.0.0.1:\(port)", target: "/")
        await #expect(throws: HTTPClientError.self) {
            try await client.execute(request, on: loop, timeout: .seconds(20), maximumBody: 1).get()
        }
        found.finish()
        #expect(await addresses.reduce(into: []) { $0.append($1) } == ["127.0.0.2"])
        try await server.close()
    }

    @Test("a connection is reused, unless the server closes it")
    func keepAlive() async throws {
        let server = try await RawServer { connection, request, _ in
            .send(ok("\(connection).\(request)", request == 1 ? "Connection: close\r\n" : ""))
        }
        var seen: [String] = []
        for _ in 0..<4 { seen.append(String(buffer: try await get(server).body)) }
        #expect(seen == ["0.0", "0.1", "1.0", "1.1"])
        try await server.stop()
    }

    @Test("if a reused connection fails, requests that are safe to retry are retried once")
    func stale() async throws {
        let server = try await RawServer { connection, request, _ in
            request == 0 ? .send(ok("\(connection)")) : .close
        }
        #expect(String(buffer: try await get(server).body) == "0")
        #expect(String(buffer: try await get(server).body) == "1")
        #expect(await failure(server, method: "POST", body: "<end>")?.kind == .closed)
        try await server.stop()
    }

    @Test(
        "a request's own retry setting has precedence over its method",
        arguments: [("PUT", nil, true), ("PUT", false, false), ("POST", true, true)]
            as [(String, Bool?, Bool)])
    func retrySetting(method: String, isRepeatable: Bool?, arrives: Bool) async throws {
        let server = try await RawServer { connection, request, _ in
            request == 0 ? .send(ok("\(connection)")) : .close
        }
        #expect(String(buffer: try await get(server).body) == "0")
        let response = try? await get(
            server, method: method, body: "<end>", isRepeatable: isRepeatable)
        #expect((response != nil) == arrives)
        try await server.stop()
    }

    @Test(
        "an invalid response is an error",
        arguments: [
            (RawReaction.close, HTTPClientError.Kind.closed),
            (.send("nonsense\r\n\r\n"), .malformed),
            (.sendAndClose("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort"), .malformed),
            (.send("HTTP/1.1 200 OK\r\nContent-Length: 2000\r\n\r\n"), .tooLarge),
            (
                .send(
                    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n7d0\r\n"
                        + String(repeating: "x", count: 2_000)), .tooLarge
            ),
        ] as [(RawReaction, HTTPClientError.Kind)])
    func errors(reaction: RawReaction, kind: HTTPClientError.Kind) async throws {
        let server = try await RawServer { _, _, _ in reaction }
        #expect(await failure(server)?.kind == kind)
        try await server.stop()
    }

    @Test("the kernel checks idle connections")
    func probes() async throws {
        let server = try await RawServer { _, _, _ in .silence }
        let address = try HTTPClientAddress(origin: server.origin)
        let options = loop.makePromise(of: [SocketOptionValue].self)
        loop.execute { [loop] in
            let pool = HTTPClientPool(loop: loop, tls: nil, localAddress: nil)
            pool.connect(address, timeout: .seconds(20)) { result in
                options.completeWith(
                    Result {
                        let channel = try result.get().channel
                        defer { channel.close(promise: nil) }
                        return try TCPOptions.all.compactMap {
                            try channel.syncOptions?.getOption($0.option)
                        }
                    })
                pool.close()
            }
        }
        #expect(try await options.futureResult.get() == [1, 1, 30, 30])
        try await server.stop()
    }

    @Test("a server that does not respond causes a timeout")
    func timeout() async throws {
        let server = try await RawServer { _, _, _ in .silence }
        let error = await #expect(throws: HTTPClientError.self) {
            _ = try await get(server, timeout: .milliseconds(50))
        }
        #expect(error?.kind == .timeout)
        try await server.stop()
    }

    @Test("the timeout starts again if much of either body has passed", arguments: [true, false])
    func progress(isUpload: Bool) async throws {
        let part = String(repeating: "x", count: 100_000)
        let server = try await RawServer { _, _, _ in
            isUpload ? .silence : .send("HTTP/1.1 200 OK\r\nContent-Length: 200000\r\n\r\n" + part)
        }
        let start = NIODeadline.now()
        let error = await #expect(throws: HTTPClientError.self) {
            _ = try await get(
                server, method: "POST", body: isUpload ? part : "", limit: 1 << 20,
                timeout: .seconds(1))
        }
        #expect(error?.kind == .timeout && NIODeadline.now() - start >= .seconds(2))
        try await server.stop()
    }

    @Test("after a timeout on a reused connection, the other idle ones are not used")
    func idleConnectionsAfterTimeout() async throws {
        let server = try await RawServer { connection, request, _ in
            request == 0 ? .send(ok("\(connection)")) : .silence
        }
        let request = HTTPClientRequest(origin: server.origin, target: "/")
        // Both begin before either has a connection.
        _ = try await loop.flatSubmit { [client, loop] in
            let calls = (0..<2).map { _ in
                client.execute(request, on: loop, timeout: .seconds(20), maximumBody: 9)
            }
            return EventLoopFuture.whenAllSucceed(calls, on: loop)
        }.get()
        await #expect(throws: HTTPClientError.self) {
            _ = try await get(server, timeout: .milliseconds(50))
        }
        #expect(String(buffer: try await get(server).body) == "2")
        try await server.stop()
    }

    @Test("a closed port is a connection error")
    func rejected() async throws {
        let server = try await RawServer { _, _, _ in .silence }
        try await server.stop()
        #expect(await failure(server)?.kind == .connect)
    }

    @Test(
        "bad addresses are rejected",
        arguments: [
            "", "localhost:80", "ftp://localhost:80", "https://", "http://", "http://:80",
            "http://a:0",
            "http://a:65536", "http://a:+80", "http://a:b", "http://a/b", "http://u@a:80",
            "http://[::1",
            "http://[::1]80", "http://a b:80", "unix://", "http://a:80\r\nX: y",
        ])
    func badAddresses(origin: String) {
        #expect(throws: HTTPClientError.self) { try HTTPClientAddress(origin: origin) }
    }

    @Test(
        "good addresses are parsed",
        arguments: [
            ("http://a:80", "a"), ("http://a", "a"), ("http://a:2380/", "a:2380"),
            ("http://[::1]:2380", "[::1]:2380"), ("unix:///run/x", "localhost"),
            ("https://a", "a"), ("https://a:443", "a"), ("https://a:80", "a:80"),
            ("unixs:///run/x", "localhost"),
        ])
    func goodAddresses(origin: String, host: String) throws {
        #expect(try HTTPClientAddress(origin: origin).hostHeader == host)
    }

    @Test("targets with spaces or line ends are rejected")
    func badTarget() async throws {
        for target in ["", "x", "/a b", "/a\r\nX: y"] {
            let error = await #expect(throws: HTTPClientError.self) {
                _ = try await client.execute(
                    HTTPClientRequest(origin: "http://127.0.0.1:1", target: target), on: loop,
                    timeout: .seconds(1), maximumBody: 0
                ).get()
            }
            #expect(error?.kind == .badAddress)
        }
    }
}
