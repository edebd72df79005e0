//  Messages as JSON in the form of etcdctl, which is that of Go's encoder, not that of the gateway:
//  all numbers are numbers, and enums are their values.

import EtcdProto
import JSON
import Protobuf
import RuntimeCore

/// Writes the members of one object, without braces. Omits zero values.
struct GoJSONWriter: FieldVisitor {
    private var output: [UInt8] = []
    private var hasMembers = false

    static func members(of message: some ProtobufMessage) -> [UInt8] {
        var writer = GoJSONWriter()
        message.show(to: &writer)
        return writer.output
    }

    /// Appends a message as an object.
    static func write(_ message: some ProtobufMessage, into output: inout [UInt8]) {
        var writer = GoJSONWriter(output: exchange(&output, with: []))
        writer.output.append(UInt8(ascii: "{"))
        message.show(to: &writer)
        writer.output.append(UInt8(ascii: "}"))
        swap(&output, &writer.output)
    }

    private mutating func begin(_ name: StaticString) {
        if exchange(&hasMembers, with: true) { output.append(UInt8(ascii: ",")) }
        output.appendName(name)
    }

    private mutating func write(_ name: StaticString, _ value: some FixedWidthInteger) {
        begin(name)
        if value < 0 { output.append(UInt8(ascii: "-")) }
        output.appendDecimal(UInt64(value.magnitude))
    }

    private mutating func writeList<List: Sequence>(
        _ name: StaticString, _ list: List, _ write: (List.Element, inout [UInt8]) -> Void
    ) {
        var isFirst = true
        for element in list {
            if isFirst { begin(name) }
            output.append(UInt8(ascii: exchange(&isFirst, with: false) ? "[" : ","))
            write(element, &output)
        }
        if !isFirst { output.append(UInt8(ascii: "]")) }
    }

    // MARK: Fields

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Int64) {
        if value != 0 { write(name, value) }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt64) {
        if value != 0 { write(name, value) }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt32) {
        if value != 0 { write(name, value) }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bool) {
        guard value else { return }
        begin(name)
        output.append("true")
    }

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout String) {
        if value.isEmpty { return }
        begin(name)
        JSONValue.writeString(Bytes(value), into: &output)
    }

    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bytes) {
        if !value.isEmpty { choice(number, name, value) { _ in } }
    }

    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ value: inout E) {
        if value.rawValue != 0 { write(name, value.rawValue) }
    }

    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: inout M?
    ) {
        choice(number, name, value) { _ in }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [String]) {
        writeList(name, list) { JSONValue.writeString(Bytes($0), into: &$1) }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ list: inout [Bytes]) {
        writeList(name, list) { ProtobufJSON.writeBase64($0, into: &$1) }
    }

    mutating func field<E: OpenEnum>(_ number: Int, _ name: StaticString, _ list: inout [E]) {
        writeList(name, list) { $1 += String($0.rawValue).utf8 }
    }

    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ list: inout [M]
    ) {
        writeList(name, list) { GoJSONWriter.write($0, into: &$1) }
    }

    mutating func field(_ number: Int, _ name: StaticString, _ list: inout KeyValueList) {
        writeList(name, list) { GoJSONWriter.write($0, into: &$1) }
    }

    // MARK: Oneofs

    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Int64?, _ set: (Int64) -> Void
    ) {
        if let value { write(name, value) }
    }

    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    ) {
        guard let value else { return }
        begin(name)
        ProtobufJSON.writeBase64(value, into: &output)
    }

    mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    ) {
        guard let value else { return }
        begin(name)
        GoJSONWriter.write(value, into: &output)
    }
}
