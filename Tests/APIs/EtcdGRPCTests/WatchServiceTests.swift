//  The Watch service over gRPC: creation, events in order, progress, and slow clients.

import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Watch service", .oneAtATime, .timeLimit(.minutes(1)))
struct WatchServiceTests {
    private static let path = "/etcdserverpb.Watch/Watch"

    private func open(_ fixture: ServiceFixture) throws -> Int {
        let stream = fixture.newStream()
        try fixture.client.open(Self.path, stream: stream)
        return stream
    }

    private func create(
        _ fixture: ServiceFixture, _ stream: Int, _ request: WatchCreateRequest
    ) throws -> [WatchResponse] {
        try fixture.send(WatchRequest(request: .create(request)), stream: stream)
        return try take(fixture, stream)
    }

    private func take(_ fixture: ServiceFixture, _ stream: Int) throws -> [WatchResponse] {
        fixture.member.run()
        return try fixture.client.take(WatchResponse.self, stream: stream)
    }

    @Test("a watcher is created, receives events and is cancelled")
    func lifecycle() throws {
        let fixture = try ServiceFixture()
        let stream = try open(fixture)
        let created = try create(fixture, stream, WatchCreateRequest(key: Bytes("a"), prevKV: true))
        let header = ResponseHeader(clusterID: 0xc1, memberID: 0x2a, revision: 1, raftTerm: 2)
        #expect(created == [WatchResponse(header: header, watchID: 0, created: true)])
        _ = try fixture.put("b", "not watched")
        _ = try fixture.put("a", "1")
        _ = try fixture.put("a", "2")
        let events = try take(fixture, stream)
        #expect(events.map { $0.header?.revision } == [3, 4])
        #expect(events.flatMap(\.events).map { $0.kv?.value.text } == ["1", "2"])
        #expect(events.flatMap(\.events).map { $0.prevKV?.value.text } == [nil, "1"])
        try fixture.send(
            WatchRequest(request: .cancel(WatchCancelRequest(watchID: 0))), stream: stream)
        #expect(try take(fixture, stream).map(\.canceled) == [true])
        _ = try fixture.put("a", "3")
        #expect(try take(fixture, stream).isEmpty)
        var metrics = MetricsText()
        fixture.member.handler.v3.writeMetrics(into: &metrics)
        let text = String(decoding: metrics.bytes, as: UTF8.self)
        for kind in ["watch_stream", "control_stream"] {
            let name = "etcd_debugging_server_watch_send_loop_\(kind)_duration_seconds_count"
            #expect(text.contains("\(name) 2\n"))
        }
    }

    @Test("watchers of one stream have their own IDs")
    func several() throws {
        let fixture = try ServiceFixture()
        let stream = try open(fixture)
        _ = try create(fixture, stream, WatchCreateRequest(key: Bytes("a")))
        let second = try create(
            fixture, stream, WatchCreateRequest(key: Bytes("a"), watchID: 300))
        #expect(second.map(\.watchID) == [300])
        _ = try fixture.put("a")
        let events = try take(fixture, stream)
        #expect(events.map(\.watchID).sorted() == [0, 300])
        #expect(events.allSatisfy { $0.events.count == 1 && $0.header?.raftTerm == 2 })
    }

    @Test("a watch from a past revision receives its events, or an error if it is compacted")
    func history() throws {
        let fixture = try ServiceFixture()
        for value in ["1", "2", "3"] { _ = try fixture.put("a", value) }
        let stream = try open(fixture)
        let past = try create(
            fixture, stream, WatchCreateRequest(key: Bytes("a"), startRevision: 3))
        #expect(past.first?.created == true)
        #expect(past.flatMap(\.events).map { $0.kv?.value.text } == ["2", "3"])
        let _: [CompactionResponse] = try fixture.call(
            "/etcdserverpb.KV/Compact", CompactionRequest(revision: 4))
        let lost = try create(
            fixture, stream, WatchCreateRequest(key: Bytes("a"), startRevision: 2))
        #expect(lost.map(\.created) == [true, false])
        #expect(lost.last?.canceled == true)
        #expect(lost.last?.compactRevision == 4)
        let empty = try create(
            fixture, stream,
            WatchCreateRequest(key: Bytes("b"), rangeEnd: Bytes("a")))
        #expect(empty.map(\.watchID) == [-1])
        #expect(empty.first?.cancelReason == "mvcc: watcher range is empty")
    }

    @Test("progress is reported on request")
    func progress() throws {
        let fixture = try ServiceFixture()
        let stream = try open(fixture)
        _ = try create(fixture, stream, WatchCreateRequest(key: Bytes("a")))
        _ = try fixture.put("b")
        try fixture.send(
            WatchRequest(request: .progress(WatchProgressRequest())), stream: stream)
        let reported = try take(fixture, stream)
        #expect(reported.map(\.watchID) == [-1])
        #expect(reported.first?.header?.revision == 2)
    }

    @Test("the stream ends with its client")
    func closing() throws {
        let fixture = try ServiceFixture()
        let stream = try open(fixture)
        _ = try create(fixture, stream, WatchCreateRequest(key: Bytes("a")))
        #expect(fixture.member.openStreams == 1)
        try fixture.client.data([], stream: stream, ends: true)
        _ = try fixture.put("a")
        #expect(try take(fixture, stream).count == 1)
        try fixture.client.reset(stream)
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
        #expect(fixture.member.dispatchers.all[0].waiterCount == 0)
        _ = try open(fixture)
        fixture.member.run()
        try fixture.client.channel.close().wait()
        fixture.member.run()
        #expect(fixture.member.openStreams == 0)
    }

    @Test("a large number of requests on one connection is read without a rate limit")
    func manyWatches() throws {
        let fixture = try ServiceFixture()
        let streams = try (0..<20).map { _ in try open(fixture) }
        let request = WatchRequest(request: .create(WatchCreateRequest(key: Bytes("one of many"))))
        try fixture.client.sendTogether {
            for stream in streams {
                try fixture.client.allow(100_000, stream: stream)
                for _ in 0..<50 { try fixture.send(request, stream: stream) }
            }
        }
        // The connection yields between its turns.
        fixture.member.loop.advanceTime(by: .microseconds(100))
        #expect(try streams.map { try take(fixture, $0).count }.reduce(0, +) == 1_000)
    }

    @Test("a slow client receives everything in order")
    func slow() throws {
        let fixture = try ServiceFixture()
        let stream = try open(fixture)
        _ = try create(fixture, stream, WatchCreateRequest(key: Bytes("a")))
        let count = 400
        let filling = String(repeating: "x", count: 4_000)
        for number in 0..<count {
            _ = try fixture.member.handler.kv.put(
                PutRequest(key: Bytes("a"), value: Bytes("\(number) \(filling)")),
                context: .init(),
                address: .init(port: fixture.member.dispatchers.all[0], token: .max)
            ).get()
            if number % 50 == 0 { fixture.member.run() }
        }
        fixture.member.run()
        var values: [String] = []
        for _ in 0..<1_000 where values.count < count {
            try fixture.client.allow(10_000, stream: stream)
            let responses = try take(fixture, stream)
            for event in responses.flatMap(\.events) {
                let text = event.kv?.value.text ?? ""
                values.append(String(text.prefix { $0 != " " }))
            }
        }
        #expect(values == (0..<count).map { "\($0)" })
    }

    @Test("an oversized response is split if the client accepts fragments")
    func fragments() throws {
        let fixture = try ServiceFixture()
        let whole = try open(fixture)
        let parts = try open(fixture)
        for (stream, fragment) in [(whole, false), (parts, true)] {
            try fixture.client.allow(8 << 20, stream: stream)
            _ = try create(
                fixture, stream,
                WatchCreateRequest(key: [0], rangeEnd: [0], fragment: fragment))
        }
        // The revisions of one transaction are one response, here of 1.6 MB.
        let value = Bytes([UInt8](repeating: 7, count: 200_000))
        let puts = (0..<4).map {
            RequestOp(request: .put(PutRequest(key: Bytes("k\($0)"), value: value)))
        }
        _ = try fixture.member.handler.kv.txn(
            TxnRequest(success: puts), context: .init(),
            address: .init(port: fixture.member.dispatchers.all[0], token: .max)
        ).get()
        let one = try take(fixture, whole)
        #expect(one.map(\.events.count) == [4])
        #expect(one.map(\.fragment) == [false])
        let several = try take(fixture, parts)
        #expect(several.flatMap(\.events).count == 4)
        #expect(several.map(\.fragment) == several.indices.map { $0 < several.count - 1 })
    }
}
