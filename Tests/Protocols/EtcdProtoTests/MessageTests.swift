//  The binary form of every message: round trips, truncation, unknown fields, order and depth.

import EtcdProto
import Protobuf
import RuntimeCore
import TestSupport
import Testing

func encoded<M: ProtobufMessage>(_ message: M) -> Bytes {
    var output: [UInt8] = []
    message.encode(into: &output)
    return Bytes(output)
}

@Suite("Messages of the API", .oneAtATime)
struct MessageTests {
    @Test("every message has its own name")
    func names() {
        #expect(Set(allMessages.map { $0.messageName }).count == allMessages.count)
        #expect(RangeRequest.messageName == "etcdserverpb.RangeRequest")
        #expect(ClusterMember.messageName == "etcdserverpb.Member")
        #expect(LeaseRecord.messageName == "leasepb.Lease")
    }

    @Test("every message survives a round trip, with the size that it reports")
    func roundTrips() throws {
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            var random = RandomSource(seed: 11)
            for _ in 0..<60 {
                let message = type.random(&random)
                var output: [UInt8] = [0xAA]
                message.encode(into: &output)
                #expect(output.count == message.encodedSize + 1, "\(type)")
                #expect(try M(decoding: Bytes(output).dropFirst(1)) == message, "\(type)")
            }
        }
    }

    @Test("an empty message takes no bytes")
    func empty() throws {
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            #expect(encoded(type.init()).isEmpty)
            #expect(try M(decoding: .empty) == M())
        }
    }

    @Test("a truncated message is rejected unless it ends between two fields")
    func cuts() {
        for type in allMessages { check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) {
            var random = RandomSource(seed: 12)
            for _ in 0..<4 {
                let whole = encoded(type.random(&random))
                for count in 0..<whole.count {
                    let cut = whole.prefix(count)
                    // The result has the fields before the end and no others.
                    guard let message = try? M(decoding: cut) else { continue }
                    #expect(encoded(message) == cut, "\(type)")
                }
            }
        }
    }

    @Test("flipped bits cause no crash, and decoded messages can be encoded again")
    func flips() throws {
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            var random = RandomSource(seed: 13)
            for _ in 0..<60 {
                var corrupted = encoded(type.random(&random)).array
                if corrupted.isEmpty { continue }
                for _ in 0...random.below(3) {
                    corrupted[random.below(corrupted.count)] ^= UInt8(1 << random.below(8))
                }
                guard let message = try? M(decoding: Bytes(corrupted)) else { continue }
                // Overlong numbers are accepted, so that the lengths can differ; records of a key
                // value list are not changed.
                let again = try M(decoding: encoded(message))
                #expect(encoded(again) == encoded(message), "\(type)")
            }
        }
    }

    @Test("unknown fields of every wire type are skipped")
    func unknownFields() throws {
        let unknown = bytes(
            "c0 bb01 05  c1 bb01 0102030405060708  c2 bb01 02 ffff  c5 bb01 01020304")
        for type in allMessages { try check(type) }
        func check<M: ProtobufMessage>(_ type: M.Type) throws {
            var random = RandomSource(seed: 14)
            let message = type.random(&random)
            let known = encoded(message)
            let surrounded = unknown.array + known.array + unknown.array
            #expect(try M(decoding: Bytes(surrounded)) == message, "\(type)")
        }
        let inner = encoded(ResponseHeader(revision: 3)).array + unknown.array
        var outer: [UInt8] = []
        outer.appendField(1, Bytes(inner))
        #expect(
            try PutResponse(decoding: Bytes(outer))
                == PutResponse(header: ResponseHeader(revision: 3)))
    }

    @Test("fields are decoded in any order, and the last of a kind counts")
    func order() throws {
        let request = RangeRequest(
            key: Bytes("a"), rangeEnd: Bytes("b"), limit: 300, sortOrder: .descend,
            serializable: true)
        let reversed = bytes("38 01  28 02  18 ac02  12 01 62  0a 01 61")
        #expect(try RangeRequest(decoding: reversed) == request)
        let twice = bytes("18 05  0a 01 63  18 ac02  0a 01 61  12 01 62  28 02  38 01")
        #expect(try RangeRequest(decoding: twice) == request)
    }

    @Test("a message in two parts is merged, and the last case of a oneof counts")
    func merging() throws {
        let response = try PutResponse(decoding: bytes("0a 02 1805  0a 02 2007"))
        #expect(response.header == ResponseHeader(revision: 5, raftTerm: 7))
        let operation = try RequestOp(decoding: bytes("0a 03 0a0161  12 03 0a0162"))
        #expect(operation.request == .put(PutRequest(key: Bytes("b"))))
        let comparison = try Compare(decoding: bytes("20 05  30 00"))
        #expect(comparison.targetUnion == .modRevision(0))
    }

    @Test("a oneof is encoded even if its value is zero")
    func zeroChoices() {
        #expect(encoded(Compare(targetUnion: .version(0))) == bytes("20 00"))
        #expect(encoded(Compare(targetUnion: .value(.empty))) == bytes("3a 00"))
        #expect(encoded(WatchRequest(request: .progress(WatchProgressRequest()))) == bytes("1a 00"))
    }

    @Test("unknown enum numbers are kept, and repeated ones can be packed")
    func enums() throws {
        let alarm = try AlarmMember(decoding: bytes("10 63"))
        #expect(alarm.alarm == AlarmType(rawValue: 99))
        #expect(alarm.alarm.name == "99")
        #expect(AlarmType.nospace.name == "NOSPACE")
        #expect(encoded(alarm) == bytes("10 63"))
        let negative = AlarmMember(alarm: AlarmType(rawValue: -1))
        #expect(encoded(negative) == bytes("10 ffffffffffffffffff01"))
        #expect(try AlarmMember(decoding: encoded(negative)) == negative)
        let wanted = WatchCreateRequest(filters: [.nodelete, .noput])
        #expect(encoded(wanted) == bytes("2a 02 0100"))
        #expect(try WatchCreateRequest(decoding: bytes("2a 02 0100")) == wanted)
        #expect(try WatchCreateRequest(decoding: bytes("28 01  28 00")) == wanted)
    }

    @Test(
        "invalid input is an error with its position",
        arguments: [
            ("0a", ProtobufError.truncated(offset: 1)),
            ("0a 05 61", .truncated(offset: 2)),
            ("18 80", .truncated(offset: 2)),
            ("18 ffffffffffffffffff02", .malformedVarint(offset: 11)),
            ("0a 01 61 00 00", .malformedTag(offset: 3)),
            ("0b", .malformedTag(offset: 0)),
            ("0c", .malformedTag(offset: 0)),
            ("08 05", .unexpectedWireType(field: 1, offset: 1)),
            ("1a 01 05", .unexpectedWireType(field: 3, offset: 1)),
            ("c5 bb01 0102", .truncated(offset: 3)),
            ("c1 bb01 01020304050607", .truncated(offset: 3)),
            ("0a ffffffffffffffffff01", .truncated(offset: 11)),
        ])
    func malformed(_ hex: String, _ error: ProtobufError) {
        #expect(throws: error) { try RangeRequest(decoding: bytes(hex)) }
    }

    @Test("an error in a nested message has its position in the outermost one")
    func innerErrors() {
        #expect(throws: ProtobufError.truncated(offset: 4)) {
            try PutResponse(decoding: bytes("0a 02 0880  12 00"))
        }
        #expect(throws: ProtobufError.malformedTag(offset: 4)) {
            try RangeResponse(decoding: bytes("0a 03 1805 00  18 01"))
        }
        #expect(throws: ProtobufError.self) { try RangeResponse(decoding: bytes("12 02 0a 05")) }
        #expect(throws: ProtobufError.truncated(offset: 3)) {
            try WatchCreateRequest(decoding: bytes("2a 01 80"))
        }
    }

    @Test("text must be UTF-8, but bytes can have any content")
    func utf8() throws {
        for invalid in ["ff", "c080", "eda080", "f4908080", "e282"] {
            let content = bytes(invalid)
            var output: [UInt8] = []
            output.appendField(1, content)
            let message = Bytes(output)
            #expect(throws: ProtobufError.invalidText(field: 1)) {
                try AuthUserGetRequest(decoding: message)
            }
            #expect(try User(decoding: message).name == content)
        }
        #expect(throws: ProtobufError.invalidText(field: 3)) {
            try ClusterMember(decoding: bytes("1a 01 61  1a 01 ff"))
        }
        let request = try AuthUserGetRequest(decoding: bytes("0a 06 c3a9f09f9880"))
        #expect(request.name == "é😀")
    }

    private func nested(_ levels: Int) -> Bytes {
        var content: [UInt8] = []
        for _ in 0..<levels {
            var operation: [UInt8] = []
            operation.appendField(4, Bytes(content))
            content = []
            content.appendField(2, Bytes(operation))
        }
        return Bytes(content)
    }

    @Test("transactions can be as deep as the limit of operations allows, without a stack overflow")
    func depth() throws {
        let allowed = nested(MessageReader.depthMax / 2)
        #expect(encoded(try TxnRequest(decoding: allowed)) == allowed)
        #expect(throws: ProtobufError.nestedTooDeeply) {
            try TxnRequest(decoding: nested(MessageReader.depthMax / 2 + 1))
        }
        #expect(throws: ProtobufError.nestedTooDeeply) { try TxnRequest(decoding: nested(4000)) }
        // A Raft entry wraps the request of a client.
        var wrapped: [UInt8] = []
        wrapped.appendField(6, allowed)
        _ = try InternalRaftRequest(decoding: Bytes(wrapped))
        var entry: [UInt8] = []
        entry.appendField(6, nested(4000))
        #expect(throws: ProtobufError.nestedTooDeeply) {
            try InternalRaftRequest(decoding: Bytes(entry))
        }
    }

    @Test("decoded bytes are slices of the input, not copies")
    func slices() throws {
        let input = encoded(PutRequest(key: Bytes("key"), value: Bytes("value")))
        let request = try PutRequest(decoding: input)
        let base = input.storage.withUnsafeBufferPointer { $0.baseAddress }
        #expect(request.key.storage.withUnsafeBufferPointer { $0.baseAddress } == base)
        #expect(request.value.storage.withUnsafeBufferPointer { $0.baseAddress } == base)
    }
}

@Suite("Lists of key values", .oneAtATime)
struct KeyValueListTests {
    private let first = KeyValue(key: Bytes("a"), modRevision: 2, value: Bytes("x"))
    private let second = KeyValue(
        key: Bytes("b"), createRevision: 1, value: Bytes([UInt8](repeating: 1, count: 300)))

    @Test("records are stored encoded, and decoded in order")
    func elements() {
        var list = KeyValueList()
        #expect(list.isEmpty && list.first == nil && list.last == nil)
        encoded(first).withUnsafeBytes { list.append(record: $0) }
        list.append(second)
        list.append(KeyValue())
        #expect(list.count == 3)
        #expect(Array(list) == [first, second, KeyValue()])
        #expect(list == [first, second, KeyValue()])
        #expect(list != [second, first, KeyValue()])
        #expect(list.first == first)
        #expect(list.last == KeyValue() && KeyValueList([first, second]).last == second)
        var records: [Bytes] = []
        list.forEachRecord { records.append($0) }
        #expect(records == [encoded(first), encoded(second), .empty])
    }

    @Test("a message encodes the records with its own field number")
    func framing() throws {
        let list: KeyValueList = [first, second]
        let inRange = encoded(RangeResponse(kvs: list))
        #expect(inRange[0] == 0x12)
        let inDelete = encoded(DeleteRangeResponse(prevKVs: list))
        #expect(inDelete[0] == 0x1A)
        #expect(inRange.dropFirst(1).prefix(6) == inDelete.dropFirst(1).prefix(6))
        #expect(try RangeResponse(decoding: inRange).kvs == list)
        #expect(try DeleteRangeResponse(decoding: inDelete).prevKVs == list)
    }

    @Test("a decoded list shares its message only as far as that is encoded in the usual way")
    func sharing() throws {
        let record = encoded(first).array
        let length = UInt8(record.count)
        let usual = [0x12, length] + record
        // A longer tag, a longer length, and another field in between.
        let heads: [[UInt8]] = [
            [0x92, 0, length], [0x12, length | 0x80, 0], [0x18, 1, 0x12, length],
        ]
        for odd in heads.map({ $0 + record }) + [usual] {
            for parts in [[odd, usual, usual], [usual, odd, usual]] {
                var list = try RangeResponse(decoding: Bytes(Array(parts.joined()))).kvs
                list.append(second)
                #expect(list.count == 4 && list == [first, first, first, second])
            }
        }
    }

    /// Owns the memory of records.
    private final class Memory: Sendable {
        private let address: UInt
        private let count: Int

        init(_ bytes: [UInt8]) {
            let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
            copy.copyBytes(from: bytes)
            address = UInt(bitPattern: copy.baseAddress)
            count = bytes.count
        }

        var bytes: UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: UnsafeRawPointer(bitPattern: address), count: count)
        }

        deinit { UnsafeMutableRawBufferPointer(mutating: bytes).deallocate() }
    }

    @Test("stored records are like copied ones, and are read in parts of any size")
    func storedRecords() throws {
        var random = RandomSource(seed: 5)
        for _ in 0..<200 {
            let elements = (0..<Int.random(in: 1...12, using: &random)).map { number in
                let size = Int.random(in: 0...400, using: &random)
                return KeyValue(
                    modRevision: Int64(number), value: Bytes([UInt8](repeating: 7, count: size)))
            }
            let copied = Int.random(in: 0..<elements.count, using: &random)
            var list = KeyValueList(elements[..<copied])
            let memory = Memory(elements.flatMap { encoded($0).array } + [0])
            var records = StoredRecords(owner: memory)
            var start = elements[..<copied].reduce(0) { $0 + $1.encodedSize }
            for element in elements[copied...] {
                let end = start + element.encodedSize
                if Bool.random(using: &random) {
                    records.append(encoded(element))
                } else {
                    records.append(
                        inPlace: UnsafeRawBufferPointer(rebasing: memory.bytes[start..<end]))
                }
                start = end
            }
            list.append(records)
            let expected = KeyValueList(elements)
            #expect(list == expected && list.hashValue == expected.hashValue)
            #expect(list.count == elements.count && list.encodedBytes == expected.encodedBytes)
            #expect(Array(list) == elements)
            #expect(list.first == elements.first && list.last == elements.last)
            #expect(encoded(RangeResponse(kvs: list)) == encoded(RangeResponse(kvs: expected)))
            #expect(
                encoded(DeleteRangeResponse(prevKVs: list))
                    == encoded(DeleteRangeResponse(prevKVs: expected)))
            let limit = Int.random(in: 1...1_000, using: &random)
            var reader = KeyValueList.Reader(list, field: 2)
            var output: [UInt8] = []
            while !reader.isAtEnd {
                let before = output.count
                reader.read(into: &output, limit: limit)
                #expect(output.count > before && output.count <= before + limit + 6)
            }
            #expect(Bytes(output) == encoded(RangeResponse(kvs: expected)))
        }
    }

    @Test("an invalid record is an empty element")
    func unsoundRecord() {
        var list = KeyValueList()
        bytes("0a 05 61").withUnsafeBytes { list.append(record: $0) }
        list.append(second)
        #expect(Array(list) == [KeyValue(), second])
    }
}
