//  The visitor that reads a message from a JSON object.

import JSON
import Protobuf
import RuntimeCore

/// Finds each field of a message in a JSON object, by its name in the proto file or in
/// lowerCamelCase. Ignores unknown names; missing fields and `null` keep the default.
struct MessageJSONReader: FieldVisitor {
    private let members: [JSONValue.Member]
    private let rules: JSONRules
    /// The field of the message's oneof that has been read.
    private var choice: StaticString?
    /// The first error. Nothing is read after it.
    private(set) var failure: ProtobufJSONError?

    @inline(never)
    init(_ json: JSONValue, _ rules: JSONRules) throws(ProtobufJSONError) {
        self.rules = rules
        switch json {
        case .object(let members): self.members = members
        case .null where rules == .etcd35: members = []
        default: throw ProtobufJSONError("must be an object")
        }
    }

    /// Returns the JSON value of a field, unless it is `null`. Where a field may occur twice, its
    /// lowerCamelCase name takes precedence, and then the later value.
    @inline(never)
    private func value(_ name: StaticString) throws(ProtobufJSONError) -> JSONValue? {
        var plain: JSONValue?
        var camel: JSONValue?
        for member in members {
            let isCamel = ProtobufJSON.isCamelForm(member.name, of: name)
            guard isCamel || ProtobufJSON.isName(member.name, name) else { continue }
            if rules == .etcd36, camel ?? plain != nil { throw ProtobufJSONError("occurs twice") }
            if isCamel { camel = member.value } else { plain = member.value }
        }
        let value = camel ?? plain
        return value == .null ? nil : value
    }

    private typealias Convert<Value> = (JSONValue) throws(ProtobufJSONError) -> Value

    private mutating func read<Value>(
        _ name: StaticString, into target: inout Value, _ convert: Convert<Value>
    ) {
        guard failure == nil else { return }
        do throws(ProtobufJSONError) {
            if let value = try value(name) { target = try convert(value) }
        } catch {
            failure = error.inside(".\(name)")
        }
    }

    /// Reads a repeated field from a JSON array, without the elements that `convert` turns into
    /// `nil`.
    private mutating func readList<Element>(
        _ name: StaticString, into list: inout [Element], null: Element,
        _ convert: Convert<Element?>
    ) {
        read(name, into: &list) { [rules] json throws(ProtobufJSONError) in
            guard let elements = json.elements else { throw ProtobufJSONError("must be an array") }
            var list: [Element] = []
            for (index, element) in elements.enumerated() {
                do throws(ProtobufJSONError) {
                    let isDefault = rules == .etcd35 && element == .null
                    if let value = isDefault ? null : try convert(element) { list.append(value) }
                } catch {
                    throw error.inside("[\(index)]")
                }
            }
            return list
        }
    }

    private mutating func choose<Value>(
        _ name: StaticString, _ set: (Value) -> Void, _ convert: Convert<Value?>
    ) {
        var value: Value?
        read(name, into: &value, convert)
        guard let value else { return }
        if rules == .etcd36, let choice {
            failure = ProtobufJSONError("cannot be combined with \(choice)").inside(".\(name)")
        }
        choice = name
        set(value)
    }

    // MARK: fields

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Int64) {
        read(name, into: &value, rules.integer)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt64) {
        read(name, into: &value, rules.integer)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt32) {
        read(name, into: &value, rules.integer)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bool) {
        read(name, into: &value, rules.bool)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout String) {
        read(name, into: &value, rules.text)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bytes) {
        read(name, into: &value, rules.bytes)
    }

    @inline(never)
    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ value: inout E) {
        var known: E?
        read(name, into: &known, rules.enumValue)
        if let known { value = known }
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(_ number: Int, _ name: StaticString, _ value: inout M?)
    {
        read(name, into: &value, rules.message)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [String]) {
        readList(name, into: &list, null: "", rules.text)
    }

    @inline(never)
    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [Bytes]) {
        readList(name, into: &list, null: .empty, rules.bytes)
    }

    @inline(never)
    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ list: inout [E]) {
        readList(name, into: &list, null: E(rawValue: 0), rules.enumValue)
    }

    @inline(never)
    mutating func field<M: ProtobufMessage>(_ number: Int, _ name: StaticString, _ list: inout [M])
    {
        readList(name, into: &list, null: M(), rules.message)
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
        choose(name, set, rules.integer)
    }

    @inline(never)
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    ) {
        choose(name, set, rules.bytes)
    }

    @inline(never)
    mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    ) {
        choose(name, set, rules.message)
    }
}
