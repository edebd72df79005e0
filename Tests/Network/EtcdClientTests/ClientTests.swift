//  Calls of the v3 client to a scripted server on loopback.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdClient

@Suite("v3 client", .oneAtATime, .timeLimit(.minutes(2)))
struct ClientTests {
    @Test("sends many calls over one connection, with their time limits")
    func unary() async throws {
        let server = try await CallServer([
            range: { call, message in
                let request = try? RangeRequest(decoding: message)
                call.respond(
                    RangeResponse(
                        kvs: [
                            KeyValue(key: request?.key ?? .empty, value: Bytes(call.timeout ?? "-"))
                        ],
                        count: 1))
            }
        ])
        let client = try makeClient(server)
        let big = Bytes([UInt8](repeating: 7, count: 3 << 20))
        for key in [Bytes("a"), Bytes(""), big] {
            let response: RangeResponse = try await client.call(
                RangeRequest(key: key), timeout: .seconds(30))
            #expect(response.kvs.first?.key == key)
            // The time that the call has waited for its connection is deducted.
            let sent = try #require(response.kvs.first?.value.text)
            #expect(sent.hasSuffix("m") && (1...30_000).contains(Int(sent.dropLast()) ?? 0))
        }
        client.close()
        try await server.stop()
    }

    @Test("returns the server's code and message, with percent escapes decoded")
    func statuses() async throws {
        let server = try await CallServer([
            range: { call, _ in call.stream.finish(status: 11, message: "etcdserver: grün 100%") },
            put: { call, _ in
                call.send(PutResponse())
                call.stream.finish(status: 14, message: "late")
            },
        ])
        let client = try makeClient(server)
        let rejected = await failure { () async throws(GRPCStatus) in
            try await client.call(
                RangeRequest(), timeout: .seconds(30))
        }
        #expect(rejected == GRPCStatus(.outOfRange, "etcdserver: grün 100%"))
        let late = await failure { () async throws(GRPCStatus) in
            try await client.call(PutRequest(), timeout: .seconds(30))
        }
        #expect(late == GRPCStatus(.unavailable, "late"))
        let unknown = await failure { () async throws(GRPCStatus) in
            let _: PutResponse = try await client.call(
                RemoteMethod("x.Y", "Z"), PutRequest(), options: CallOptions())
        }
        #expect(unknown == GRPCStatus(.unimplemented, "unknown method /x.Y/Z"))
        client.close()
        try await server.stop()
    }

    @Test("a call ends after its time limit, and the server is notified")
    func deadline() async throws {
        let server = try await CallServer([range: { _, _ in }])
        let client = try makeClient(server)
        let status = await failure { () async throws(GRPCStatus) in
            try await client.call(
                RangeRequest(), timeout: .seconds(1))
        }
        #expect(status == .deadlineExceeded)
        try await server.wait(for: "closed")
        client.close()
        try await server.stop()
    }

    @Test("a slow reader of a long stream delays the server, without any loss")
    func backPressure() async throws {
        let parts = 3_000
        let server = try await CallServer([
            range: { call, _ in call.respond(RangeResponse()) },
            snapshot: { call, _ in
                var sent = 0
                func sendMore() {
                    while sent < parts, call.stream.isWritable {
                        sent += 1
                        call.send(
                            SnapshotResponse(
                                remainingBytes: UInt64(parts - sent),
                                blob: Bytes([UInt8](repeating: UInt8(sent & 255), count: 32_768))))
                    }
                    if sent == parts {
                        call.onWritable = nil
                        call.stream.finish()
                        call.stream.receiver = nil
                    }
                }
                call.onWritable = sendMore
                sendMore()
            },
        ])
        let client = try makeClient(server)
        let stream = client.snapshot(until: nil)
        var seen = 0
        while let part = try await stream.next() {
            seen += 1
            #expect(part.blob.count == 32_768 && part.blob[0] == UInt8(seen & 255))
            if seen == 1 {
                // The flow-control windows limit what the server can send in the meantime.
                try await Task.sleep(for: .milliseconds(50))
                // They do not hold up the other calls of the connection.
                try await client.call(RangeRequest(), timeout: .seconds(60))
                #expect(part.remainingBytes == UInt64(parts - 1))
            }
        }
        #expect(seen == parts)
        client.close()
        try await server.stop()
    }

    @Test("an open stream accepts further requests, and ends when it is released")
    func duplex() async throws {
        let server = try await CallServer([
            watch: { call, message in
                let request = try? WatchRequest(decoding: message)
                guard case .create(let create)? = request?.request else { return }
                call.send(WatchResponse(watchID: create.watchID, created: true))
            }
        ])
        let client = try makeClient(server)
        func create(_ id: Int64) -> WatchRequest {
            var request = WatchCreateRequest()
            request.watchID = id
            return WatchRequest(request: .create(request))
        }
        var stream: ClientStream<WatchResponse>? = client.open(.watch, create(1))
        #expect(try await stream?.next()?.watchID == 1)
        stream?.send(create(2))
        #expect(try await stream?.next()?.watchID == 2)
        stream = nil
        try await server.wait(for: "closed")
        let held: ClientStream<WatchResponse> = client.open(.watch, create(3))
        #expect(try await held.next()?.watchID == 3)
        let reader = Task { try await held.next() }
        reader.cancel()
        await #expect(throws: GRPCStatus.canceled) { try await reader.value }
        try await server.wait(for: "closed", count: 2)
        client.close()
        try await server.stop()
    }

    @Test("skips endpoints that reject connections, and names all of them if none accepts")
    func endpoints() async throws {
        let server = try await CallServer([range: { call, _ in call.respond(RangeResponse()) }])
        let stopped = try await CallServer([:])
        let dead = stopped.endpoint
        try await stopped.stop()
        let client = try makeClient(server, others: [dead, "http://\(dead)"])
        try await client.call(RangeRequest(), timeout: .seconds(30))
        client.close()
        let lost = try Client(
            ClientSettings(endpoints: [dead, "ftp://x", "127.0.0.1"]), loop: clientLoops.next())
        let status = try #require(
            await failure { () async throws(GRPCStatus) in
                try await lost.call(
                    RangeRequest(), timeout: .seconds(30))
            })
        #expect(status.code == .unavailable)
        #expect(status.message.contains("dial \(dead): "))
        #expect(status.message.contains("bad address \"ftp://x\": unknown scheme"))
        #expect(status.message.ranges(of: "the endpoint has no port").count == 1)
        try await server.stop()
    }

    @Test(
        "names the default port of an endpoint that has none",
        arguments: [
            ("http://a", 80), ("https://[::1]/", 443), ("http://a:80", nil),
            ("https://[::1]:443/", nil), ("unix://a", nil),
        ] as [(String, Int?)])
    func missingPort(origin: String, port: Int?) {
        let hint = missingPortHint(for: origin)
        #expect(port.map { hint.contains("port \($0) was used") } ?? hint.isEmpty)
    }

    @Test(
        "disconnects from a server that stops sending, before its SETTINGS or during a call")
    func silence() async throws {
        let loops = EventLoops(count: 1)
        // An empty SETTINGS frame.
        let greeting: [UInt8] = [0, 0, 0, 4, 0, 0, 0, 0, 0]
        for (words, expected) in [
            ([], "timeout waiting for HTTP/2 SETTINGS"),
            (greeting, "keepalive ping failed to receive ACK within timeout"),
            (Array("HTTP/1.1 400 Bad Request\r\n\r\n".utf8), "does not speak HTTP/2"),
        ] as [([UInt8], String)] {
            let server = try await MuteServer(saying: words, on: loops.next())
            var settings = ClientSettings(endpoints: ["http://127.0.0.1:\(server.port)"])
            settings.connection.dialTimeout = .milliseconds(words == [] ? 100 : 30_000)
            settings.connection.keepAlive = .milliseconds(50)
            settings.connection.keepAliveTimeout = .milliseconds(50)
            // The ping interval starts after the dial timeout.
            if words == greeting { settings.connection.dialTimeout = .seconds(1) }
            let client = try Client(settings, loop: clientLoops.next())
            let status = await failure { () async throws(GRPCStatus) in
                try await client.call(
                    RangeRequest(), timeout: .seconds(60))
            }
            #expect(status?.code == .unavailable)
            #expect(status?.message.contains(expected) == true, "\(status as Any)")
            client.close()
            try await server.stop()
        }
        try await loops.shutdown()
    }
}
