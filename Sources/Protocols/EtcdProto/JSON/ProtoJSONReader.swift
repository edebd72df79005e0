//  The visitor that reads a message from JSON by the rules of etcd 3.6 and later.

import JSON
import Protobuf
import RuntimeCore

/// Finds each field of a message in a JSON object, as protobuf's Go library does, which etcd's
/// gateway uses since 3.6. Ignores unknown names, even of enum values; a field that is `null` keeps
/// its default.
struct ProtoJSONReader: FieldVisitor {
    private let members: [JSONValue.Member]
    private let messageName: String
    /// The error that comes first in the JSON text. `step` is its position in this object: twice
    /// the index of the member, plus 1 if the error is in the member's value.
    private var first: (step: Int, flaw: ProtoJSONFlaw)?
    /// The index of the first member that belongs to the oneof.
    private var choice: Int?

    @inline(never)
    init(_ json: JSONValue, messageName: String) throws(ProtoJSONFlaw) {
        guard case .object(let members) = json else { throw ProtoJSONFlaw(.token) }
        self.members = members
        self.messageName = messageName
    }

    var failure: ProtoJSONFlaw? { first?.flaw }

    @inline(never)
    private mutating func fail(_ flaw: ProtoJSONFlaw, at step: Int) {
        if let first, first.step < step { return }
        first = (step, flaw.inside(step))
    }

    private typealias Convert<Value> = (JSONValue) throws(ProtoJSONFlaw) -> Value

    /// Returns the index of the member with this name, unless it is `null`.
    @inline(never)
    private mutating func find(_ name: StaticString) -> Int? {
        var found: Int?
        for (index, member) in members.enumerated()
        where ProtobufJSON.isName(member.name, name)
            || ProtobufJSON.isCamelForm(member.name, of: name)
        {
            if found != nil {
                fail(ProtoJSONFlaw(.duplicate), at: 2 * index)
                break
            }
            found = index
        }
        return found.flatMap { members[$0].value == .null ? nil : $0 }
    }

    /// Reads the member with this name into `target`. Returns the member's index, or `nil` if the
    /// member is missing or `null`.
    @discardableResult
    private mutating func read<Value>(
        _ name: StaticString, into target: inout Value, _ convert: Convert<Value>
    ) -> Int? {
        guard let index = find(name) else { return nil }
        do throws(ProtoJSONFlaw) {
            target = try convert(members[index].value)
        } catch {
            fail(error, at: 2 * index + 1)
        }
        return index
    }

    private mutating func choose<Value>(
        _ name: StaticString, _ set: (Value) -> Void, _ convert: Convert<Value>
    ) {
        var value: Value?
        let index = read(name, into: &value) { json throws(ProtoJSONFlaw) in try convert(json) }
        if let index { noteChoice(at: index) }
        if let value { set(value) }
    }

    @inline(never)
    private mutating func noteChoice(at index: Int) {
        if let other = choice {
            let oneof = "\(messageName).\(ProtoJSONReader.oneofs[messageName] ?? "")"
            fail(ProtoJSONFlaw(.oneof(oneof)), at: 2 * max(index, other))
        }
        choice = min(index, choice ?? index)
    }

    /// The names of the oneofs, for errors.
    private static let oneofs = [
        "etcdserverpb.Compare": "target_union", "etcdserverpb.RequestOp": "request",
        "etcdserverpb.ResponseOp": "response", "etcdserverpb.WatchRequest": "request_union",
    ]

    // MARK: conversions

    /// Converts a JSON value to a scalar, or throws the error that Go's library would give.
    ///
    /// - Parameter convert: returns `nil` for invalid values.
    private static func scalar<Value>(
        _ json: JSONValue, _ name: StaticString, _ type: String, _ convert: (JSONValue) -> Value?
    ) throws(ProtoJSONFlaw) -> Value {
        if let value = convert(json) { return value }
        if case .string(let bytes) = json, validText(bytes) == nil {
            throw ProtoJSONFlaw(.encoding)
        }
        throw ProtoJSONFlaw(.value(type: type, field: ProtobufJSON.camelForm(of: name)))
    }

    private static func list<Element>(
        _ json: JSONValue, _ convert: Convert<Element>
    ) throws(ProtoJSONFlaw) -> [Element] {
        guard case .array(let elements) = json else { throw ProtoJSONFlaw(.token) }
        var list: [Element] = []
        for (index, element) in elements.enumerated() {
            do throws(ProtoJSONFlaw) {
                list.append(try convert(element))
            } catch {
                throw error.inside(index)
            }
        }
        return list
    }

    private static func validText(_ bytes: Bytes) -> String? {
        bytes.withUnsafeBytes { String(validating: $0, as: UTF8.self) }
    }

    private static func text(_ json: JSONValue) -> String? { json.bytes.flatMap(validText) }

    private static func bytes(_ json: JSONValue) -> Bytes? {
        json.bytes.flatMap(ProtobufJSON.readProtoBase64)
    }

    /// Converts a JSON value to an enum value. Returns an array with that value, an empty array for
    /// an unknown name, and `nil` for an invalid value.
    private static func number<E: OpenEnum>(_ json: JSONValue) -> [E]? {
        guard case .string(let bytes) = json else {
            return ProtobufJSON.wholeNumber(json).map { [E(rawValue: $0)] }
        }
        guard let name = validText(bytes) else { return nil }
        return E.names.firstIndex(of: name).map { [E(rawValue: Int32($0))] } ?? []
    }

    // MARK: fields

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Int64) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "int64", ProtobufJSON.wholeNumber)
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt64) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "uint64", ProtobufJSON.wholeNumber)
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt32) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "uint32", ProtobufJSON.wholeNumber)
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bool) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "bool") { $0.bool }
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout String) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "string", Self.text)
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bytes) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "bytes", Self.bytes)
        }
    }

    @inline(never)
    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ value: inout E) {
        var found: [E] = []
        read(name, into: &found) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "enum", Self.number)
        }
        if let known = found.first { value = known }
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: inout M?
    ) {
        read(name, into: &value) { json throws(ProtoJSONFlaw) in try M.read(protoJSON: json) }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [String]) {
        read(name, into: &list) { json throws(ProtoJSONFlaw) in
            try Self.list(json) { element throws(ProtoJSONFlaw) in
                try Self.scalar(element, name, "string", Self.text)
            }
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [Bytes]) {
        read(name, into: &list) { json throws(ProtoJSONFlaw) in
            try Self.list(json) { element throws(ProtoJSONFlaw) in
                try Self.scalar(element, name, "bytes", Self.bytes)
            }
        }
    }

    @inline(never)
    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ list: inout [E]) {
        read(name, into: &list) { json throws(ProtoJSONFlaw) in
            let found: [[E]] = try Self.list(json) { element throws(ProtoJSONFlaw) in
                try Self.scalar(element, name, "enum", Self.number)
            }
            return Array(found.joined())
        }
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ list: inout [M]
    ) {
        read(name, into: &list) { json throws(ProtoJSONFlaw) in
            try Self.list(json) { element throws(ProtoJSONFlaw) in
                try M.read(protoJSON: element)
            }
        }
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ list: inout KeyValueList) {
        var elements: [KeyValue] = []
        field(number, name, &elements)
        if !elements.isEmpty { list = KeyValueList(elements) }
    }

    // MARK: oneofs

    @inline(never)
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Int64?, _ set: (Int64) -> Void
    ) {
        choose(name, set) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "int64", ProtobufJSON.wholeNumber)
        }
    }

    @inline(never)
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    ) {
        choose(name, set) { json throws(ProtoJSONFlaw) in
            try Self.scalar(json, name, "bytes", Self.bytes)
        }
    }

    @inline(never)
    mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    ) {
        choose(name, set) { json throws(ProtoJSONFlaw) in try M.read(protoJSON: json) }
    }
}

/// Why a JSON value is not a valid message, and the position of the error.
package struct ProtoJSONFlaw: Error, Sendable {
    enum Reason: Sendable {
        /// The value is not an object, or not an array, although the field needs one.
        case token
        case value(type: String, field: String)
        /// A string is not UTF-8.
        case encoding
        case duplicate
        /// An earlier member has already set the oneof with this name.
        case oneof(String)
    }

    private let reason: Reason
    private var path = JSONPath()

    init(_ reason: Reason) { self.reason = reason }

    /// Returns this error with its path extended by the enclosing object or array, in which the
    /// value is at `step`.
    func inside(_ step: Int) -> ProtoJSONFlaw {
        var flaw = self
        flaw.path.prepend(step)
        return flaw
    }

    /// Returns the error text that protobuf's Go library would give for `document`.
    func text(for document: Bytes) -> String {
        let (position, token) = path.locate(in: document)
        return switch reason {
        case .token: "proto: syntax error (\(position)): unexpected token \(token)"
        case .value(let type, let field):
            "proto: (\(position)): invalid value for \(type) field \(field): \(token)"
        case .encoding: "proto: syntax error (\(position)): invalid UTF-8 in string"
        case .duplicate: "proto: (\(position)): duplicate field \(token)"
        case .oneof(let name):
            "proto: (\(position)): error parsing \(token), oneof \(name) is already set"
        }
    }
}
