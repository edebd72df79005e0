//  Long responses: read in the background, at the client's pace, and from one state of the store.

import EtcdProto
import EtcdRequests
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdHTTPServer

@Suite("Long responses", .oneAtATime, .timeLimit(.minutes(1)))
struct LongResponseTests {
    private static let range = "/etcdserverpb.KV/Range"
    private static let all = RangeRequest(key: [0], rangeEnd: [0])
    private static let value = String(repeating: "x", count: 100_000)

    private let pool = ManualPool()
    private let fixture: ServiceFixture
    private let expected: RangeResponse

    /// A store with responses of 3 MB.
    init() throws {
        fixture = try ServiceFixture(background: pool)
        for number in 0..<30 { _ = try fixture.put("k\(100 + number)", Self.value) }
        expected = try fixture.member.handler.kv.readRange(Self.all, context: CallContext()).get()
        #expect(expected.measure() > 3_000_000)
    }

    /// Receives the rest of a response, in steps of `window` bytes.
    private func receive(_ stream: Int, window: Int = 100_000) throws -> RangeResponse? {
        for _ in 0..<200 {
            fixture.member.run()
            let responses = try fixture.client.take(RangeResponse.self, stream: stream)
            if let response = responses.first { return response }
            while pool.count > 0 {
                pool.runFirst()
                fixture.member.run()
            }
            try fixture.client.allow(window, stream: stream)
        }
        return nil
    }

    @Test("are the same as short ones", arguments: [30_000, 100_000, 10_000_000])
    func content(window: Int) throws {
        let stream = try fixture.begin(Self.range, Self.all)
        #expect(try receive(stream, window: window) == expected)
    }

    @Test("are read one part ahead of the client")
    func pace() throws {
        let stream = try fixture.begin(Self.range, Self.all)
        fixture.member.run()
        var parts = 0
        while pool.count > 0 {
            #expect(pool.count == 1)
            pool.runFirst()
            fixture.member.run()
            parts += 1
        }
        // The client has not opened its window, so that most of the message is unread.
        #expect(parts <= 3)
        #expect(try receive(stream) == expected)
    }

    @Test("are not changed by later writes and compactions")
    func compaction() throws {
        let stream = try fixture.begin(Self.range, Self.all)
        fixture.member.run()
        for number in 0..<30 { _ = try fixture.put("k\(100 + number)", "new") }
        let _: [CompactionResponse] = try fixture.call(
            "/etcdserverpb.KV/Compact", CompactionRequest(revision: 61, physical: true))
        #expect(try receive(stream) == expected)
    }

    @Test("are not read further after the client has cancelled the call")
    func cancellation() throws {
        let stream = try fixture.begin(Self.range, Self.all)
        fixture.member.run()
        #expect(pool.count == 1)
        try fixture.client.reset(stream)
        pool.runFirst()
        fixture.member.run()
        #expect(pool.count == 0)
    }

    @Test("of slow clients are never copied")
    func slowClient() throws {
        let stream = try fixture.begin(Self.range, Self.all)
        fixture.member.run()
        while pool.count > 0 {
            pool.runFirst()
            fixture.member.run()
        }
        fixture.member.loop.advanceTime(by: .hours(1))
        #expect(pool.count == 0)
        #expect(try receive(stream) == expected)
    }

    @Test("delay further messages of the same stream")
    func order() throws {
        let parts = [WatchResponse(watchID: 1), Self.long, WatchResponse(watchID: 2), Self.long]
        let method = MethodDescriptor.serverStreaming("test.Order", "Run") {
            (_: PutRequest, call: ServerCall<WatchResponse>) in
            for part in parts { call.send(part) }
            call.finish()
        }
        let client = try GRPCTestClient([method], background: ImmediatePool())
        _ = try client.call("/test.Order/Run", [])
        for _ in 0..<20 {
            client.loop.run()
            try client.allow(100_000, stream: 1)
        }
        #expect(try client.take(WatchResponse.self) == parts)
    }

    private static let long = WatchResponse(
        events: [Event(kv: KeyValue(value: Bytes([UInt8](repeating: 1, count: 600_000))))])
}
