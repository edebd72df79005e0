//  Divides a response into what is encoded at once, and the lists and values that are not copied.

import EtcdMVCC
import EtcdProto
import Protobuf
import RuntimeCore

/// Writes the pieces of `ResponseParts`. Together they equal the output of `encode` or `writeJSON`.
/// It knows the fields that lead to lists of keys, and leaves all others to those methods.
struct ResponseWriter {
    enum Format: Sendable { case protobuf, json }

    /// Values up to this size are copied, because a piece of their own would cost more.
    private static let copiedBytesMax = 4 << 10

    let format: Format
    private var pieces: [ResponseParts.Piece] = []
    /// The output after the last piece.
    private var text: [UInt8] = []
    /// Whether the current JSON object or array has an element.
    private var needsComma: Bool
    /// The memory of the lists among the pieces, and whether any is still in the database.
    private(set) var listBytes = 0
    private(set) var hasListInPlace = false

    init(_ format: Format, needsComma: Bool = false) {
        self.format = format
        self.needsComma = needsComma
    }

    var allPieces: [ResponseParts.Piece] {
        text.isEmpty ? pieces : pieces + [.bytes(.heap(Bytes(text)))]
    }

    /// Returns whether all output so far is copied, and has less than `bytes`.
    func isShorter(than bytes: Int) -> Bool { pieces.isEmpty && text.count < bytes }

    // MARK: Responses

    mutating func write(_ message: some ProtobufMessage) {
        open("{")
        switch message {
        case let range as RangeResponse:
            write(fieldsOf: RangeResponse(header: range.header))
            write(2, "kvs", range.kvs)
            write(fieldsOf: RangeResponse(more: range.more, count: range.count))
        case var put as PutResponse:
            let previous = put.previousRecord.take()
            write(fieldsOf: put)
            if let previous { write(2, "prev_kv", record: previous) }
        case let chunk as RangeStreamResponse:
            if let range = chunk.rangeResponse { write(1, "range_response", message: range) }
        case var deletion as DeleteRangeResponse:
            let previous = exchange(&deletion.prevKVs, with: [])
            write(fieldsOf: deletion)
            write(3, "prev_kvs", previous)
        case var txn as TxnResponse:
            let operations = exchange(&txn.responses, with: [])
            write(fieldsOf: txn)
            if !operations.isEmpty { write(operations: operations) }
        default: write(fieldsOf: message)
        }
        close("}")
    }

    private mutating func write(operations: [ResponseOp]) {
        write(name: "responses")
        open("[")
        for operation in operations {
            begin(3, size: operation.measure())
            open("{")
            switch operation.response {
            case .range(let range): write(1, "response_range", message: range)
            case .deleteRange(let deletion): write(3, "response_delete_range", message: deletion)
            case .txn(let txn): write(4, "response_txn", message: txn)
            case .put(let put): write(2, "response_put", message: put)
            case nil: break
            }
            close("}")
        }
        close("]")
    }

    mutating func write(_ response: EventsResponse) {
        open("{")
        write(fieldsOf: response.fields)
        write(name: "events")
        open("[")
        add(.events(response.events, response.portion, isContinued: false))
        close("]}")
    }

    // MARK: Elements of lists

    mutating func write(event: EncodedEvent) {
        begin(11, size: event.messageBytes)
        open("{")
        if event.isDelete {
            if format == .protobuf { text.appendField(1, 1) }
            close(#""type":"DELETE""#)
        }
        write(2, "kv", record: event.kv)
        if let previous = event.previous { write(3, "prev_kv", record: previous) }
        close("}")
    }

    private mutating func write(_ number: Int, _ name: StaticString, record: StoredBytes) {
        write(name: name)
        guard format == .protobuf else { return write(jsonOf: record) }
        begin(number, size: record.count)
        if record.count > Self.copiedBytesMax {
            add(.bytes(record))
        } else {
            record.append(to: &text)
        }
    }

    /// Writes an encoded `KeyValue` as JSON. An invalid one is written as an empty object.
    mutating func write(jsonOf record: StoredBytes) {
        open("{")
        if let fields = record.withUnsafeBytes({ KeyValueFields($0) }) {
            write("key", base64: record[fields.key])
            write("create_revision", number: fields.createRevision)
            write("mod_revision", number: fields.modRevision)
            write("version", number: fields.version)
            write("value", base64: record[fields.value])
            write("lease", number: fields.lease)
        }
        close("}")
    }

    private mutating func write(_ name: StaticString, base64 value: StoredBytes) {
        if value.count == 0 { return }
        write(name: name)
        open("\"")
        if value.count > Self.copiedBytesMax {
            add(.base64(value))
        } else {
            value.withUnsafeBytes { ProtobufJSON.appendBase64($0, to: &text) }
        }
        close("\"")
    }

    private mutating func write(_ name: StaticString, number: Int64) {
        if number == 0 { return }
        write(name: name)
        open(number < 0 ? "\"-" : "\"")
        text.appendDecimal(number.magnitude)
        close("\"")
    }

    // MARK: Fields

    /// Writes the fields of `message` as fields of the current message.
    private mutating func write(fieldsOf message: some ProtobufMessage) {
        guard format == .json else { return message.encode(into: &text) }
        var object: [UInt8] = []
        message.writeJSON(into: &object)
        let fields = object.dropFirst().dropLast()
        if fields.isEmpty { return }
        if needsComma { write(json: ",") }
        text += fields
        needsComma = true
    }

    private mutating func write(_ number: Int, _ name: StaticString, message: some ProtobufMessage)
    {
        write(name: name)
        begin(number, size: message.measure())
        write(message)
    }

    private mutating func write(_ number: Int, _ name: StaticString, _ list: KeyValueList) {
        if list.isEmpty { return }
        listBytes += list.memoryBytes
        if list.isInPlace { hasListInPlace = true }
        guard format == .json else {
            return add(.protobufList(KeyValueList.Reader(list, field: number)))
        }
        write(name: name)
        open("[")
        add(.jsonList(list.makeIterator(), isContinued: false))
        close("]")
    }

    private mutating func add(_ piece: ResponseParts.Piece) {
        if !text.isEmpty { pieces.append(.bytes(.heap(Bytes(exchange(&text, with: []))))) }
        pieces.append(piece)
    }

    // MARK: Syntax, of which each format ignores that of the other

    /// Writes protobuf's tag and length.
    private mutating func begin(_ number: Int, size: Int) {
        if format == .protobuf { text.appendHeader(number, count: size) }
    }

    private mutating func write(name: StaticString) {
        open("\"")
        write(json: name)
        write(json: "\":")
    }

    /// Begins a JSON element, after a comma unless it is the first one.
    private mutating func open(_ syntax: StaticString) {
        if needsComma { write(json: ",") }
        write(json: syntax)
        needsComma = false
    }

    private mutating func close(_ syntax: StaticString) {
        write(json: syntax)
        needsComma = true
    }

    mutating func write(json syntax: StaticString) {
        if format == .json { syntax.withUTF8Buffer { text.append(contentsOf: $0) } }
    }
}
