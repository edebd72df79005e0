//  The visitor that reads a message from a JSON object.

import JSON
import Protobuf
import RuntimeCore

/// Finds each field of a message in a JSON object. Ignores unknown names; missing fields and `null`
/// keep the default.
struct MessageJSONReader: FieldVisitor {
    private let members: [JSONValue.Member]
    /// The first error. Nothing is read after it.
    private(set) var failure: ProtobufJSONError?

    /// Creates a reader for one JSON object. Returns `nil` for `null`, which stands for a message
    /// with defaults.
    @inline(never)
    init?(_ json: JSONValue) throws(ProtobufJSONError) {
        switch json {
        case .null: return nil
        case .object(let members): self.members = members
        default: throw ProtobufJSONError(json, isNo: "map[string]json.RawMessage")
        }
    }

    /// Finds the JSON value of a field. Its lowerCamelCase name takes precedence over the proto's
    /// name, and a later value over an earlier one.
    @inline(never)
    private func value(_ name: StaticString) -> JSONValue? {
        var plain: JSONValue?
        var camel: JSONValue?
        for member in members {
            if ProtobufJSON.isName(member.name, name) { plain = member.value }
            if ProtobufJSON.isCamelForm(member.name, of: name) { camel = member.value }
        }
        let value = camel ?? plain
        return value == .null ? nil : value
    }

    private typealias Convert<Value> = (JSONValue) throws(ProtobufJSONError) -> Value

    private mutating func read<Value>(
        _ name: StaticString, into target: inout Value, _ convert: Convert<Value>
    ) {
        guard failure == nil, let value = value(name) else { return }
        do throws(ProtobufJSONError) {
            target = try convert(value)
        } catch {
            failure = error
        }
    }

    /// Reads a repeated field from a JSON array. A `null` element stands for the default, as in Go.
    private mutating func readList<Element>(
        _ name: StaticString, or empty: Element, into list: inout [Element],
        _ convert: Convert<Element>
    ) {
        read(name, into: &list) { value throws(ProtobufJSONError) in
            guard case .array(let elements) = value else {
                throw ProtobufJSONError(value, isNo: "[]json.RawMessage")
            }
            var list: [Element] = []
            for element in elements {
                list.append(element == .null ? empty : try convert(element))
            }
            return list
        }
    }

    private mutating func choose<Value>(
        _ name: StaticString, _ set: (Value) -> Void, _ convert: Convert<Value>
    ) {
        var value: Value?
        read(name, into: &value) { json throws(ProtobufJSONError) in try convert(json) }
        if let value { set(value) }
    }

    // MARK: conversions

    private static func signed(_ value: JSONValue) throws(ProtobufJSONError) -> Int64 {
        try ProtobufJSON.integer(value, "int64")
    }

    private static func text(_ value: JSONValue) throws(ProtobufJSONError) -> String {
        guard case .string(let bytes) = value else {
            throw ProtobufJSONError(value, isNo: "string")
        }
        return bytes.text
    }

    /// Converts a JSON value to bytes. Accepts base64 and, like Go, an array of numbers.
    private static func bytes(_ value: JSONValue) throws(ProtobufJSONError) -> Bytes {
        switch value {
        case .string(let text):
            if let flaw = ProtobufJSON.base64Flaw(of: text) {
                throw ProtobufJSONError("illegal base64 data at input byte \(flaw)")
            }
            return ProtobufJSON.readBase64(text) ?? .empty
        case .array(let elements):
            var bytes: [UInt8] = []
            for element in elements {
                if case .string = element { throw ProtobufJSONError(element, isNo: "uint8") }
                bytes.append(try ProtobufJSON.integer(element, "uint8"))
            }
            return Bytes(bytes)
        default: throw ProtobufJSONError(value, isNo: "[]uint8")
        }
    }

    private static func number<E: OpenEnum>(_ value: JSONValue) throws(ProtobufJSONError) -> E {
        guard case .string(let bytes) = value else {
            return E(rawValue: try ProtobufJSON.integer(value, "protoreflect.EnumNumber"))
        }
        if let number = E.names.firstIndex(of: bytes.text) { return E(rawValue: Int32(number)) }
        // Go quotes the JSON form of the value, which is itself quoted.
        var shown = bytes
        for _ in 0..<2 {
            var quoted: [UInt8] = []
            JSONValue.writeString(shown, into: &quoted)
            shown = Bytes(quoted)
        }
        throw ProtobufJSONError("unknown value \(shown.text) for enum \(E.enumName)")
    }

    // MARK: fields

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout Int64
    ) {
        read(name, into: &value, Self.signed)
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout UInt64
    ) {
        read(name, into: &value) { json throws(ProtobufJSONError) in
            try ProtobufJSON.integer(json, "uint64")
        }
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout UInt32
    ) {
        read(name, into: &value) { json throws(ProtobufJSONError) in
            try ProtobufJSON.integer(json, "uint32")
        }
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout Bool
    ) {
        read(name, into: &value) { json throws(ProtobufJSONError) in
            guard let bool = json.bool else {
                throw ProtobufJSONError(json, isNo: "bool")
            }
            return bool
        }
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout String
    ) {
        read(name, into: &value, Self.text)
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ value: inout Bytes
    ) {
        read(name, into: &value, Self.bytes)
    }

    @inline(never)
    mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ value: inout E
    ) {
        read(name, into: &value, Self.number)
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: inout M?
    ) {
        read(name, into: &value) { json throws(ProtobufJSONError) in try M.read(json) }
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout [String]
    ) {
        readList(name, or: "", into: &list, Self.text)
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout [Bytes]
    ) {
        readList(name, or: .empty, into: &list, Self.bytes)
    }

    @inline(never)
    mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ list: inout [E]
    ) {
        readList(name, or: E(rawValue: 0), into: &list, Self.number)
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ list: inout [M]
    ) {
        readList(name, or: M(), into: &list) { json throws(ProtobufJSONError) in
            try M.read(json)
        }
    }

    @inline(never)
    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout KeyValueList
    ) {
        var elements: [KeyValue] = []
        field(number, name, &elements)
        if !elements.isEmpty { list = KeyValueList(elements) }
    }

    // MARK: oneofs

    @inline(never)
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Int64?, _ set: (Int64) -> Void
    ) {
        choose(name, set, Self.signed)
    }

    @inline(never)
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    ) {
        choose(name, set, Self.bytes)
    }

    @inline(never)
    mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    ) {
        choose(name, set) { json throws(ProtobufJSONError) in try M.read(json) }
    }
}
