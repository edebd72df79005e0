//  Requests that wait in a call count against the memory budget, over gRPC and the JSON gateway.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

/// Pauses after the first request for a moment, and then accepts all.
private final class Pausing: RequestStreamHandler {
    private let call: ServerCall<PutResponse>
    private var count: Int64 = 0

    init(_ call: ServerCall<PutResponse>) { self.call = call }

    func receive(_ request: PutRequest) {
        count += 1
        call.send(PutResponse(prevKV: KeyValue(version: count)))
        call.holdRequests()
        guard count == 1 else { return call.resumeRequests() }
        call.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(1)) {
            self.call.resumeRequests()
        }
    }

    func requestsEnded() { call.finish() }

    func closed() {}
}

@Suite("Unfinished requests", .oneAtATime, .timeLimit(.minutes(1)))
struct HeldRequestTests {
    private static let put = "/etcdserverpb.KV/Put"
    private static let message = ServiceFixture.bytes(
        PutRequest(key: Bytes("k"), value: Bytes([UInt8](repeating: 7, count: 400))))

    /// `printf '\x0a\x03foo' | gzip -9n`
    private static let gzipped: [UInt8] = [
        0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 2, 3, 0xE3, 0x62, 0x4E, 0xCB, 0xCF, 7, 0, 0x61, 0xFC,
        0x15, 0xED, 5, 0, 0, 0,
    ]

    private func connect() throws -> GRPCTestClient {
        try GRPCTestClient(
            [
                .unary("etcdserverpb.KV", "Put") {
                    (request: PutRequest, call: ServerCall<PutResponse>) in
                    call.respond(PutResponse(prevKV: KeyValue(key: request.key)))
                },
                .serverStreaming("etcdserverpb.KV", "Stay") {
                    (_: PutRequest, call: ServerCall<PutResponse>) in
                    call.send(PutResponse())
                },
            ])
    }

    private func begin(
        _ client: GRPCTestClient, _ path: String = HeldRequestTests.put, stream: Int
    ) throws {
        try client.open(path, stream: stream)
        try client.data(GRPCTestClient.framed(Self.message), stream: stream)
    }

    @Test("a request counts until it is complete or its call has ended")
    func calls() throws {
        let size = Self.message.count
        let client = try connect()
        for stream in [1, 3, 5] { try begin(client, stream: stream) }
        #expect(client.heldBytes == 3 * size)
        #expect(try client.responses() == [])
        #expect(try client.call(Self.put, Self.message, stream: 9).last == "grpc-status: 0 end")
        #expect(client.heldBytes == 3 * size)

        try client.data([], stream: 1, ends: true)
        #expect(try client.responses().last == "grpc-status: 0 end")
        #expect(client.heldBytes == 2 * size)
        // A second request ends the call.
        try client.data(GRPCTestClient.framed([]), stream: 3)
        #expect(client.heldBytes == size)
        #expect(try client.responses().last == "reset 0")
        try client.reset(5)
        #expect(client.heldBytes == 0)
    }

    @Test("a complete request is not unfinished, however long its call lasts")
    func served() throws {
        let client = try connect()
        try begin(client, "/etcdserverpb.KV/Stay", stream: 1)
        #expect(client.heldBytes == Self.message.count)
        try client.data([], stream: 1, ends: true)
        #expect(try client.responses().last == "message ")
        #expect(client.heldBytes == 0)
    }

    @Test("waiting requests are delivered before the end of the stream")
    func heldEnd() throws {
        let client = try GRPCTestClient([
            .stream("etcdserverpb.KV", "Pause") { Pausing($0) }
        ])
        try client.open("/etcdserverpb.KV/Pause", stream: 1)
        let requests = (0..<4).flatMap { _ in GRPCTestClient.framed(Self.message) }
        try client.data(requests, stream: 1, ends: true)
        #expect(try client.take(PutResponse.self, stream: 1).count == 1)
        client.loop.advanceTime(by: .milliseconds(1))
        #expect(
            try client.take(PutResponse.self, stream: 1).map { $0.prevKV?.version } == [2, 3, 4])
    }

    @Test("a compressed request counts with its decompressed size")
    func compressed() throws {
        let client = try connect()
        try client.open(Self.put, stream: 1, fields: [("grpc-encoding", "gzip")])
        try client.data(GRPCTestClient.framed(Self.gzipped, flags: 1), stream: 1)
        #expect(client.heldBytes == 5)
    }

    @Test("the requests of waiting calls count until these end")
    func waiting() throws {
        let settings = ListenerSettings()
        let method = MethodDescriptor.unary("etcdserverpb.KV", "Put") {
            (_: PutRequest, call: ServerCall<PutResponse>) in call.lastsUntilStop()
        }
        let client = try GRPCTestClient([method], maxRequestBytes: 1 << 20, settings: settings)
        let request = PutRequest(key: Bytes([UInt8](repeating: 7, count: 100_000)))
        _ = try client.call(Self.put, ServiceFixture.bytes(request))
        #expect((90_000...110_000).contains(settings.budget.usedBytes))
        try client.reset(1)
        #expect(settings.budget.usedBytes == 0)
    }

    @Test("a compressed request fails while the connection's requests exceed their limit")
    func compressedBeyondLimit() throws {
        let client = try GRPCTestClient([
            .unary("etcdserverpb.KV", "Put") { (_: PutRequest, call: ServerCall<PutResponse>) in
                call.metadata.connection.memory.addExecuting(Limits.clientRequestBytesMax + 1)
                call.respond(PutResponse())
            }
        ])
        for (stream, status) in [(1, "grpc-status: 0"), (3, "grpc-status: 14")] {
            try client.open(Self.put, stream: stream, fields: [("grpc-encoding", "gzip")])
            try client.data(
                GRPCTestClient.framed(Self.gzipped, flags: 1), stream: stream, ends: true)
            let responses = try client.responses()
            #expect(responses.contains { $0.contains(status) })
        }
        #expect(try client.call(Self.put, Self.message, stream: 5).last == "grpc-status: 0 end")
    }

    // MARK: the gateway

    @Test("the gateway retains only incomplete messages")
    func gateway() throws {
        let fixture = try GatewayFixture()
        let (responder, sink) = try #require(fixture.open("/v3/watch"))
        let start = "{\"create_request\":{\"ke"
        _ = sink.receive(ByteBuffer(string: start))
        #expect(sink.heldBytes == start.utf8.count)
        _ = sink.receive(ByteBuffer(string: "y\":\"Zm9v\"}} {"))
        #expect(sink.heldBytes == 2)
        // An invalid request ends the requests, but not the call.
        _ = sink.receive(ByteBuffer(string: "nonsense"))
        #expect(sink.heldBytes == 0)
        fixture.member.run()
        #expect(responder.status == 200)
        #expect(!responder.isFinished)
        #expect(fixture.member.openStreams == 1)
        responder.close()
        fixture.member.run()
    }

    @Test("delivered messages are not retained, wherever the body is split")
    func gatewayParts() throws {
        let fixture = try GatewayFixture()
        let (responder, sink) = try #require(fixture.open("/v3/watch"))
        let (head, rest) = ("{\"create_request\":{\"key\":\"Zm9v\"", "}}")
        _ = sink.receive(ByteBuffer(string: head))
        for _ in 0..<20 {
            _ = sink.receive(ByteBuffer(string: rest + head))
            #expect(sink.heldBytes == head.utf8.count)
        }
        fixture.member.run()
        #expect(responder.body.split(separator: "\n").count == 20)
        responder.close()
        fixture.member.run()
    }

    @Test("incomplete messages count over HTTP/2")
    func gatewayConnection() throws {
        let fixture = try GatewayFixture()
        let key = [UInt8](repeating: UInt8(ascii: "A"), count: 400)
        let part = Array("{\"create_request\":{\"key\":\"".utf8) + key
        let client = try GRPCTestClient(
            serving: fixture.gateway, table: fixture.table, loop: fixture.member.loop,
            settings: ListenerSettings())
        func post(stream: Int) throws {
            try client.open("/v3/watch", stream: stream, type: "application/json")
            try client.data(part, stream: stream)
        }
        for stream in [1, 3] { try post(stream: stream) }
        #expect(client.heldBytes == 2 * part.count)
        #expect(try client.responses() == [])

        try client.data(Array("\"}}".utf8), stream: 1)
        #expect(client.heldBytes == part.count)
        fixture.member.run()
        #expect(try client.responses().first?.hasPrefix(":status: 200") == true)
        #expect(fixture.member.openStreams == 2)
        try client.reset(3)
        #expect(client.heldBytes == 0)
        try client.channel.close().wait()
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
    }
}
