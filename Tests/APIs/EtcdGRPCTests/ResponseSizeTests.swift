//  Responses above the maximum size: the call fails with grpc-go's text, and the response is not
//  encoded.

import EtcdNet
import EtcdProto
import HTTPTestSupport
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Response size", .oneAtATime, .timeLimit(.minutes(1)))
struct ResponseSizeTests {
    private static let head = ":status: 200, content-type: application/grpc"

    /// All events share the value's memory.
    private static let long: WatchResponse = {
        let value = Bytes([UInt8](repeating: 0, count: 1 << 20))
        let event = Event(kv: KeyValue(key: Bytes("k"), value: value))
        return WatchResponse(events: Array(repeating: event, count: 2_048))
    }()

    private static func rejection(_ size: Int) -> String {
        "grpc: trying to send message larger than max (\(size) vs. 2147483647)"
    }

    private static let methods: [MethodDescriptor] = [
        .unary("test.Sizes", "Range", gateway: "/v3/whole") {
            (_: PutRequest, call: ServerCall<WatchResponse>) in
            call.respond(ResponseSizeTests.long)
        },
        .unary("test.Sizes", "Status", gateway: "/v3/parts") {
            (_: PutRequest, call: ServerCall<WatchResponse>) in
            call.send(size: Limits.maxResponseBytes + 1) { _ in
                Issue.record("an oversized message was encoded")
            }
            call.finish()
        },
        .serverStreaming("test.Sizes", "Second", gateway: "/v3/second") {
            (_: PutRequest, call: ServerCall<WatchResponse>) in
            call.send(WatchResponse(watchID: 7))
            call.send(ResponseSizeTests.long)
            call.send(WatchResponse(watchID: 8))
            call.finish()
        },
    ]

    @Test("an oversized response fails over gRPC")
    func calls() throws {
        let client = try GRPCTestClient(Self.methods)
        let whole = Self.rejection(Self.long.measure())
        #expect(
            try client.call("/test.Sizes/Range", [])
                == ["\(Self.head), grpc-status: 8, grpc-message: \(whole) end"])
        let parts = Self.rejection(2_147_483_648)
        #expect(
            try client.call("/test.Sizes/Status", [], stream: 3)
                == ["\(Self.head), grpc-status: 8, grpc-message: \(parts) end"])
        #expect(
            try client.call("/test.Sizes/Second", [], stream: 5)
                == [
                    Self.head, "message 1007", "grpc-status: 8, grpc-message: \(whole) end",
                ])
        let counters = client.table.endpoints.map(\.counters)
        #expect(counters.map { $0.endedCalls(.resourceExhausted) } == [1, 1, 1])
        #expect(counters.map(\.sentMessages) == [0, 0, 1])
    }

    @Test("an oversized response fails over the gateway")
    func gateway() throws {
        let fixture = try GatewayFixture(Self.methods)
        let text = Self.rejection(Self.long.measure())
        let whole = fixture.post("/v3/whole", "{}")
        #expect(whole.status == 429)
        #expect(whole.body == GatewayFixture.error(8, text))
        #expect(fixture.post("/v3/parts", "{}").status == 429)
        let second = fixture.post("/v3/second", "{}")
        #expect(second.status == 200)
        #expect(
            second.body == "{\"result\":{\"watch_id\":\"7\"}}\n"
                + "{\"error\":\(GatewayFixture.error(8, text))}\n")
        #expect(second.isFinished)
    }

    @Test("the oversized response of a write is reported as an unknown result")
    func write() throws {
        let put = MethodDescriptor.unary("test.Sizes", "Put", gateway: "/v3/put") {
            (_: PutRequest, call: ServerCall<WatchResponse>) in call.respond(Self.long)
        }
        let text =
            "the write may have been applied, but its response is too large "
            + "(\(Self.long.measure()) vs. 2147483647); check before you retry"
        #expect(
            try GRPCTestClient([put]).call("/test.Sizes/Put", [])
                == ["\(Self.head), grpc-status: 2, grpc-message: \(text) end"])
        #expect(try GatewayFixture([put]).post("/v3/put", "{}").status == 500)
    }

    @Test("a response of the maximum size is sent")
    func bound() throws {
        try GRPCStatus.check(responseBytes: 2_147_483_647)
        #expect(throws: GRPCStatus(.resourceExhausted, Self.rejection(2_147_483_648))) {
            try GRPCStatus.check(responseBytes: 2_147_483_648)
        }
    }
}
