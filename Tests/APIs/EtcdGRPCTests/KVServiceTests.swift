//  The KV service over gRPC, on a member without consensus.

import EtcdMVCC
import EtcdProto
import EtcdRequestDispatch
import LoneMember
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("KV service", .oneAtATime, .timeLimit(.minutes(1)))
struct KVServiceTests {
    private static let range = "/etcdserverpb.KV/Range"
    private static let all = RangeRequest(key: [0], rangeEnd: [0])

    @Test("a key is put, read and deleted, with complete response headers")
    func roundTrip() throws {
        let fixture = try ServiceFixture()
        let put = try #require(try fixture.put("foo", "bar"))
        #expect(
            put.header == ResponseHeader(clusterID: 0xc1, memberID: 0x2a, revision: 2, raftTerm: 2))
        let found: [RangeResponse] = try fixture.call(Self.range, RangeRequest(key: Bytes("foo")))
        #expect(found.count == 1)
        #expect(found[0].kvs.map(\.value.text) == ["bar"])
        #expect(found[0].header == put.header)
        let deleted: [DeleteRangeResponse] = try fixture.call(
            "/etcdserverpb.KV/DeleteRange", DeleteRangeRequest(key: Bytes("foo"), prevKV: true))
        #expect(deleted[0].deleted == 1)
        #expect(deleted[0].prevKVs.map(\.value.text) == ["bar"])
        #expect(deleted[0].header?.revision == 3)
        let missing: [RangeResponse] = try fixture.call(
            Self.range, RangeRequest(key: Bytes("foo"), serializable: true))
        #expect(missing[0].count == 0)
    }

    @Test("a transaction writes or reads")
    func txn() throws {
        let fixture = try ServiceFixture()
        let put = RequestOp(request: .put(PutRequest(key: Bytes("a"), value: Bytes("1"))))
        let read = RequestOp(request: .range(RangeRequest(key: Bytes("a"))))
        let path = "/etcdserverpb.KV/Txn"
        let written: [TxnResponse] = try fixture.call(path, TxnRequest(success: [put, read]))
        #expect(written[0].succeeded)
        #expect(written[0].header?.revision == 2)
        #expect(written[0].responses.count == 2)
        let seen: [TxnResponse] = try fixture.call(path, TxnRequest(success: [read]))
        guard case .range(let range) = seen[0].responses.first?.response else {
            Issue.record("the response is not a range")
            return
        }
        #expect(range.kvs.map(\.value.text) == ["1"])
        #expect(seen[0].header?.raftTerm == 2)
        var metrics = MetricsText()
        fixture.client.table.write(into: &metrics)
        let text = String(decoding: metrics.bytes, as: UTF8.self)
        for type in ["Txn", "ReadonlyTxn"] {
            let labels = "{type=\"\(type)\",success=\"true\"}"
            #expect(text.contains("etcd_server_request_duration_seconds_count\(labels) 1\n"))
        }
    }

    @Test("compacted and future revisions are rejected")
    func compaction() throws {
        let fixture = try ServiceFixture()
        for value in ["1", "2", "3"] { _ = try fixture.put("a", value) }
        let done: [CompactionResponse] = try fixture.call(
            "/etcdserverpb.KV/Compact", CompactionRequest(revision: 3))
        #expect(done[0].header?.revision == 4)
        #expect(
            try fixture.failure(Self.range, RangeRequest(key: Bytes("a"), revision: 2))
                == "grpc-status: 11, grpc-message: etcdserver: mvcc: required revision has been "
                + "compacted end")
        #expect(
            try fixture.failure(Self.range, RangeRequest(key: Bytes("a"), revision: 9))
                == "grpc-status: 11, grpc-message: etcdserver: mvcc: required revision is a future "
                + "revision end")
        #expect(
            try fixture.failure("/etcdserverpb.KV/Put", PutRequest())
                == "grpc-status: 3, grpc-message: etcdserver: key is not provided end")
    }

    @Test("unknown sort options are rejected from etcd 3.6 on")
    func sortOptions() throws {
        let request = RangeRequest(key: Bytes("a"), sortTarget: .init(rawValue: 5))
        let read = TxnRequest(success: [RequestOp(request: .range(request))])
        let error = "grpc-status: 3, grpc-message: etcdserver: invalid sort option end"
        for (release, expected) in [
            (SemanticVersion.etcd35, "grpc-status: 0 end"), (.etcd36, error),
        ] {
            let fixture = try ServiceFixture(serverVersion: release)
            #expect(try fixture.failure(Self.range, request) == expected)
            #expect(try fixture.failure("/etcdserverpb.KV/Txn", read) == expected)
        }
    }

    @Test("a transaction with an unreadable range is not proposed to members before etcd 3.7")
    func unreadableRanges() throws {
        let fixture = try ServiceFixture()
        _ = try fixture.put("a")
        /// Returns the number of new Raft log entries, and the response.
        func txn(_ revision: Int64) throws -> String {
            let range = RangeRequest(key: Bytes("a"), revision: revision)
            let before = fixture.member.handler.status.applied
            let response = try fixture.failure(
                "/etcdserverpb.KV/Txn",
                TxnRequest(success: [
                    RequestOp(request: .put(PutRequest(key: Bytes("b")))),
                    RequestOp(request: .range(range)),
                ]))
            return "\(fixture.member.handler.status.applied - before): \(response)"
        }
        let error =
            "grpc-status: 11, grpc-message: etcdserver: mvcc: required revision is a future "
            + "revision end"
        for (version, entries) in [("3.6.0", 0), ("3.7.0", 1)] {
            fixture.member.setClusterVersion(version)
            #expect(try txn(99) == "\(entries): \(error)")
            #expect(fixture.member.revision == 2)
        }
        fixture.member.setClusterVersion("3.6.0")
        #expect(try txn(2) == "1: grpc-status: 0 end")
        #expect(fixture.member.revision == 3)
    }

    @Test("the request of a client that disconnects or times out is unregistered")
    func unregistered() throws {
        let fixture = try ServiceFixture()
        let handler = fixture.member.handler
        let put = PutRequest(key: Bytes("a"))
        let cancelled = try fixture.begin("/etcdserverpb.KV/Put", put)
        _ = try fixture.begin("/etcdserverpb.KV/Put", put)
        #expect(fixture.member.registry.count == 2)
        #expect(fixture.member.dispatchers.all[0].waiterCount == 2)
        try fixture.client.reset(cancelled)
        #expect(fixture.member.registry.count == 1)
        #expect(fixture.member.dispatchers.all[0].waiterCount == 1)
        _ = try fixture.client.responses()
        let limit = Int64(handler.requestTimeoutMilliseconds)
        fixture.member.loop.advanceTime(by: .milliseconds(limit - 1))
        #expect(try fixture.client.responses().isEmpty)
        fixture.member.loop.advanceTime(by: .milliseconds(300))
        #expect(
            try fixture.client.responses().last?.hasSuffix(
                "grpc-status: 14, grpc-message: etcdserver: request timed out end") == true)
        #expect(fixture.member.registry.count == 0)
        #expect(fixture.member.dispatchers.all[0].waiterCount == 0)
    }

    @Test("a physical compaction has the time limit of its entry")
    func longCompaction() throws {
        let fixture = try ServiceFixture()
        let handler = fixture.member.handler
        let limit = TimeAmount.milliseconds(Int64(handler.requestTimeoutMilliseconds) + 300)
        // The deletion takes several steps. The clock stands still, so that only the first one
        // runs.
        for _ in 0..<1_500 { _ = try fixture.put("a") }
        _ = try fixture.client.responses()
        let request = CompactionRequest(revision: 1_500, physical: true)
        _ = try fixture.begin("/etcdserverpb.KV/Compact", request)
        fixture.member.run()
        fixture.member.loop.advanceTime(by: limit)
        #expect(try fixture.client.responses().isEmpty)
        #expect(fixture.member.dispatchers.all[0].waiterCount == 1)
        _ = try fixture.begin("/etcdserverpb.KV/Compact", request)
        fixture.member.loop.advanceTime(by: limit)
        #expect(
            try fixture.client.responses().last?.hasSuffix(
                "grpc-status: 14, grpc-message: etcdserver: request timed out end") == true)
        #expect(fixture.member.registry.count == 0)
    }

    @Test("ranges of one loop iteration share a ReadIndex request, but end independently")
    func readIndexBatch() throws {
        let fixture = try ServiceFixture()
        let registry = fixture.member.registry
        let dispatcher = fixture.member.dispatchers.all[0]
        func read() throws -> Int { try fixture.begin(Self.range, Self.all) }
        _ = try fixture.put("a", "1")
        _ = try fixture.client.responses()
        let cancelled = try fixture.client.sendTogether { [try read(), try read()] }[0]
        fixture.member.loop.run()
        #expect(registry.count == 1 && dispatcher.waiterCount == 1)
        try fixture.client.reset(cancelled)
        #expect(registry.count == 1 && dispatcher.waiterCount == 1)
        fixture.member.run()
        #expect(try fixture.client.responses().filter { $0.hasSuffix(" end") }.count == 1)
        #expect(registry.count == 0 && dispatcher.waiterCount == 0)
        let both = try fixture.client.sendTogether { [try read(), try read()] }
        fixture.member.loop.run()
        for stream in both { try fixture.client.reset(stream) }
        #expect(registry.count == 0 && dispatcher.waiterCount == 0)
        _ = try fixture.client.responses()
        _ = try read()
        let limit = Int64(fixture.member.handler.requestTimeoutMilliseconds)
        fixture.member.loop.advanceTime(by: .milliseconds(limit + 300))
        #expect(
            try fixture.client.responses().last?.hasSuffix(
                "grpc-status: 14, grpc-message: etcdserver: request timed out end") == true)
        #expect(registry.count == 0 && dispatcher.waiterCount == 0)
    }

    @Test("a stopping member reports that as the error")
    func stopping() throws {
        let fixture = try ServiceFixture()
        fixture.member.handler.status.publishStopping()
        #expect(
            try fixture.failure("/etcdserverpb.KV/Put", PutRequest(key: Bytes("a")))
                == "grpc-status: 14, grpc-message: etcdserver: server stopped end")
    }

    @Test("reads that may take long do not occupy the event loop", arguments: [0, 1, 2])
    func background(kind: Int) throws {
        let pool = ManualPool()
        let fixture = try ServiceFixture(reads: pool, memoryBytes: kind == 0 ? 4_096 : .max)
        let keys = (0...KVService.keysServedInline).map { "k\(100_000 + $0)" }
        try put(fixture, keys, value: "v")
        var range = kind == 0 ? RangeRequest(key: Bytes(keys[0])) : Self.all
        var stream = try fixture.begin(Self.range, range)
        fixture.member.run()
        try #require(pool.count == 1)
        #expect(try fixture.client.take(RangeResponse.self, stream: stream).isEmpty)
        pool.runFirst()
        fixture.member.run()
        let found = try fixture.client.take(RangeResponse.self, stream: stream)
        #expect(found.first?.kvs.count == (kind == 0 ? 1 : keys.count))
        guard kind > 0 else { return }
        // With one key less, or if only their number is requested, the read is short.
        if kind == 1 { range.key = Bytes(keys[1]) } else { range.countOnly = true }
        stream = try fixture.begin(Self.range, range)
        fixture.member.run()
        #expect(pool.count == 0)
        #expect(try fixture.client.take(RangeResponse.self, stream: stream).count == 1)
    }

    @Test("a page of a past revision does not occupy the event loop while the rest is counted")
    func pastPage() throws {
        let pool = ManualPool()
        let fixture = try ServiceFixture(reads: pool)
        let keys = (0..<2 * KVService.keysServedInline).map { "k\(100_000 + $0)" }
        try put(fixture, keys, value: "1")
        var range = Self.all
        range.limit = 1
        range.revision = fixture.member.handler.v3.reader.currentRevision
        for isPast in [false, true] {
            let stream = try fixture.begin(Self.range, range)
            fixture.member.run()
            try #require(pool.count == (isPast ? 1 : 0))
            if isPast { pool.runFirst() }
            fixture.member.run()
            let page = try fixture.client.take(RangeResponse.self, stream: stream).first
            #expect(page?.count == Int64(keys.count) && page?.kvs.first?.value == Bytes("1"))
            try put(fixture, keys, value: "2")
        }
    }

    // MARK: RangeStream

    private func fill(_ fixture: ServiceFixture, _ count: Int) throws {
        for number in 0..<count { _ = try fixture.put("key\(100 + number)") }
    }

    private func stream(_ fixture: ServiceFixture, _ request: RangeRequest) throws
        -> [RangeResponse]
    {
        try fixture.call(
            "/etcdserverpb.KV/RangeStream", request, as: RangeStreamResponse.self
        ).map { $0.rangeResponse ?? RangeResponse() }
    }

    @Test("a range in chunks has the same content, and its last chunk has the count")
    func chunkedRange() throws {
        let fixture = try ServiceFixture()
        try fill(fixture, 45)
        for limit: Int64 in [0, 1, 9, 10, 11, 30, 31, 45, 50] {
            var request = Self.all
            request.limit = limit
            let whole: [RangeResponse] = try fixture.call(Self.range, request)
            let parts = try stream(fixture, request)
            #expect(parts.flatMap { Array($0.kvs) } == Array(whole[0].kvs))
            #expect(parts.dropLast().allSatisfy { $0.header == nil && $0.count == 0 && !$0.more })
            #expect(parts.last?.header == whole[0].header)
            #expect(parts.last?.count == whole[0].count)
            #expect(parts.last?.more == whole[0].more)
        }
        #expect(try stream(fixture, Self.all).map(\.kvs.count) == [10, 20, 15])
    }

    @Test("a count is a single chunk")
    func countOnly() throws {
        let fixture = try ServiceFixture()
        try fill(fixture, 30)
        var request = Self.all
        request.countOnly = true
        let parts = try stream(fixture, request)
        #expect(parts.map(\.count) == [30])
        #expect(parts[0].kvs.isEmpty)
    }

    @Test("chunks are sent at the client's pace, and from one revision")
    func pace() throws {
        let fixture = try ServiceFixture()
        for number in 0..<60 {
            _ = try fixture.put("k\(100 + number)", String(repeating: "x", count: 20_000))
        }
        let stream = try fixture.begin("/etcdserverpb.KV/RangeStream", Self.all)
        fixture.member.run()
        var keys = try fixture.client.take(RangeStreamResponse.self, stream: stream)
            .flatMap { Array($0.rangeResponse!.kvs) }.map(\.key.text)
        #expect(keys.isEmpty)
        _ = try fixture.put("k100", "changed")
        for _ in 0..<200 {
            try fixture.client.allow(20_000, stream: stream)
            fixture.member.run()
            let parts = try fixture.client.take(RangeStreamResponse.self, stream: stream)
            for part in parts.compactMap(\.rangeResponse) {
                keys += part.kvs.map(\.key.text)
                #expect(part.kvs.allSatisfy { $0.value.count == 20_000 })
            }
        }
        #expect(keys == (100..<160).map { "k\($0)" })
    }

    @Test(
        "streams reject invalid requests, sort orders and filters, in this order",
        arguments: [
            (RangeRequest(sortOrder: .init(rawValue: 9)), 3, "etcdserver: key is not provided"),
            (
                RangeRequest(key: [1], sortOrder: .init(rawValue: 9), minModRevision: 1), 3,
                "etcdserver: invalid sort option"
            ),
            (
                RangeRequest(key: [1], sortTarget: .init(rawValue: 9)), 3,
                "etcdserver: invalid sort option"
            ),
            (
                RangeRequest(key: [1], sortOrder: .descend, minModRevision: 1), 12,
                "RangeStream does not support custom sort orders"
            ),
            (
                RangeRequest(key: [1], sortOrder: .ascend, sortTarget: .mod), 12,
                "RangeStream does not support custom sort orders"
            ),
            (
                RangeRequest(key: [1], revision: 9, maxCreateRevision: 1), 12,
                "RangeStream does not support revision filters"
            ),
            (
                RangeRequest(key: [1], revision: 9), 11,
                "etcdserver: mvcc: required revision is a future revision"
            ),
        ])
    func unsupported(request: RangeRequest, code: Int, message: String) throws {
        #expect(
            try ServiceFixture().failure("/etcdserverpb.KV/RangeStream", request)
                == "grpc-status: \(code), grpc-message: \(message) end")
    }

    @Test("streams accept a sort target without a direction, and ascending keys")
    func sorted() throws {
        let fixture = try ServiceFixture()
        for number in 100..<125 { _ = try fixture.put("key\(number)", "\(number * 7 % 25)") }
        for (order, target) in [
            (RangeRequest.SortOrder.ascend, RangeRequest.SortTarget.key), (.none, .mod),
            (.none, .value),
        ] {
            for limit: Int64 in [0, 20] {
                let request = RangeRequest(
                    key: [0], rangeEnd: [0], limit: limit, sortOrder: order, sortTarget: target)
                let whole: [RangeResponse] = try fixture.call(Self.range, request)
                let keys = try stream(fixture, request).flatMap { Array($0.kvs) }
                #expect(keys == Array(whole[0].kvs))
            }
        }
    }

    @Test("a compaction ends a stream that still needs older revisions")
    func compactedStream() throws {
        let fixture = try ServiceFixture()
        // More than the connection buffers.
        for number in 0..<300 {
            _ = try fixture.put("k\(100 + number)", String(repeating: "x", count: 20_000))
        }
        let stream = try fixture.begin("/etcdserverpb.KV/RangeStream", Self.all)
        fixture.member.run()
        _ = try fixture.put("k159", "changed")
        let _: [CompactionResponse] = try fixture.call(
            "/etcdserverpb.KV/Compact", CompactionRequest(revision: 302))
        // The response to the compaction also waits for the client, so that it is not the last one.
        let end =
            "grpc-status: 11, grpc-message: etcdserver: mvcc: required revision has been "
            + "compacted end"
        var lines: [String] = []
        for _ in 0..<1_000 where !lines.contains(end) {
            try fixture.client.allow(20_000, stream: stream)
            fixture.member.run()
            lines += try fixture.client.responses()
        }
        #expect(lines.contains(end))
    }

    @Test("large values after many small ones do not make a chunk longer than four requests")
    func chunkSize() throws {
        let fixture = try ServiceFixture()
        let small = (0..<630).map { "a\(1_000 + $0)" }
        let large = (0..<640).map { "b\(1_000 + $0)" }
        try put(fixture, small, value: "")
        try put(fixture, large, value: String(repeating: "x", count: 20_000))
        let handler = fixture.member.handler
        var chunks = RangeChunks(Self.all)
        var keys: [String] = []
        var counts: [Int] = []
        while !chunks.isComplete {
            let chunk = try chunks.next(from: handler, context: CallContext()).get()
            #expect(chunk.kvs.encodedBytes <= 4 * handler.settings.maxRequestBytes)
            keys += chunk.kvs.map(\.key.text)
            counts.append(chunk.kvs.count)
        }
        #expect(keys == small + large)
        #expect(counts.prefix(7) == [10, 20, 40, 80, 160, 320, 160])
    }

    @Test("with many keys, a stream reads its chunks in the background")
    func longStream() throws {
        let fixture = try ServiceFixture()
        let keys = (0...4 * KVService.keysServedInline).map { "k\(100_000 + $0)" }
        try put(fixture, keys, value: "v")
        let stream = try fixture.begin("/etcdserverpb.KV/RangeStream", Self.all)
        var parts: [RangeResponse] = []
        for _ in 0..<50 where parts.last?.header == nil {
            try fixture.client.allow(1 << 20, stream: stream)
            fixture.member.run()
            parts += try fixture.client.take(RangeStreamResponse.self, stream: stream)
                .compactMap(\.rangeResponse)
        }
        #expect(parts.flatMap { $0.kvs.map(\.key.text) } == keys)
        #expect(parts.last?.count == Int64(keys.count))
        #expect(parts.map(\.kvs.count).prefix(4) == [10, 20, 40, 80])
    }

    /// Puts all keys, with as few requests as possible.
    private func put(_ fixture: ServiceFixture, _ keys: [String], value: String) throws {
        let step = value.isEmpty ? 128 : max(1, min(128, 1_000_000 / value.utf8.count))
        for start in stride(from: 0, to: keys.count, by: step) {
            let puts = keys[start..<min(start + step, keys.count)].map {
                RequestOp(request: .put(PutRequest(key: Bytes($0), value: Bytes(value))))
            }
            let _: [TxnResponse] = try fixture.call(
                "/etcdserverpb.KV/Txn", TxnRequest(success: puts))
        }
    }
}
