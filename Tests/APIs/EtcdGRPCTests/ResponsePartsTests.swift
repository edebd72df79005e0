//  A response that is encoded in parts equals one that is encoded at once.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Responses in parts", .oneAtATime)
struct ResponsePartsTests {
    @Test(
        "add up to the message", arguments: [ResponseWriter.Format.protobuf, .json],
        [70, 5_000, 256 << 10])
    func parts(format: ResponseWriter.Format, partBytes: Int) throws {
        func check(_ message: some ProtobufMessage, _ write: (inout ResponseWriter) -> Void) {
            var whole: [UInt8] = []
            if format == .json {
                message.writeJSON(into: &whole)
            } else {
                message.encode(into: &whole)
            }
            var writer = ResponseWriter(format)
            write(&writer)
            var parts = ResponseParts(writer)
            var output: [UInt8] = []
            var longest = 0
            while !parts.isAtEnd {
                let part = parts.next(bytes: partBytes)
                longest = max(longest, part.count)
                output += part
            }
            #expect(Bytes(output) == Bytes(whole))
            #expect(longest <= partBytes)
        }
        func check(_ message: some ProtobufMessage) { check(message) { $0.write(message) } }

        let kvs = [0, 1, 4_096, 4_097, 4_000, 4_000, 4_000, 2, 9_001].enumerated().map {
            index, size in
            KeyValue(
                key: Bytes("k\(index)"), createRevision: 2, modRevision: 3, version: Int64(index),
                value: Bytes((0..<size).map { UInt8(truncatingIfNeeded: $0) }),
                lease: Int64(index - 4))
        }
        var list = KeyValueList(kvs)
        var stored = StoredRecords(owner: ManualPool())
        for kv in kvs { stored.append(Bytes(ServiceFixture.bytes(kv))) }
        list.append(stored)
        let header = ResponseHeader(revision: 3)
        let range = RangeResponse(header: header, kvs: list, more: true, count: 20)
        let deletion = DeleteRangeResponse(header: header, deleted: 18, prevKVs: list)
        let operations: [ResponseOp.Response?] = [
            .range(range), nil, .put(PutResponse(prevKV: kvs[8])), .deleteRange(deletion),
            .range(RangeResponse()), .txn(TxnResponse()),
            .txn(TxnResponse(responses: [ResponseOp(response: .range(RangeResponse(kvs: list)))])),
        ]
        check(range)
        var put = PutResponse(header: header)
        put.previousRecord = .heap(Bytes(ServiceFixture.bytes(kvs[8])))
        #expect(try PutResponse(decoding: Bytes(ServiceFixture.bytes(put))).prevKV == kvs[8])
        check(put)
        check(deletion)
        check(RangeStreamResponse(rangeResponse: range))
        check(RangeStreamResponse())
        check(
            TxnResponse(
                header: header, succeeded: true,
                responses: operations.map { ResponseOp(response: $0) }))

        let records = kvs.map { StoredBytes.heap(Bytes(ServiceFixture.bytes($0))) }
        let events = records.indices.map {
            EncodedEvent(
                isDelete: $0 % 3 == 0, kv: records[$0],
                previous: $0 % 2 == 0 ? records[8 - $0] : nil)
        }
        let response = EventsResponse(
            fields: WatchResponse(header: header, watchID: 1), events: EncodedEvents(events),
            portion: 1..<9, size: 0)
        check(try WatchResponse(decoding: Bytes(response.encoded()))) { $0.write(response) }
    }
}
