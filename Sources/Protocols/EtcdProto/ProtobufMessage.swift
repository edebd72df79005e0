//  The common protocol of all messages of the v3 API. Each message lists its fields once, in
//  `visit`; the codecs of this module are based on it.

package import JSON
package import Protobuf
package import RuntimeCore

/// A message of etcd's API, Raft log or database, with a protobuf and a JSON form.
///
/// The binary form is canonical: fields in ascending order, without zero values. The JSON form is
/// that of proto3 with the original field names, as etcd's gateway writes it.
package protocol ProtobufMessage: Sendable, Hashable {
    /// The full name in the proto files, such as `etcdserverpb.RangeRequest`. The tests compare
    /// the messages with those files by it.
    static var messageName: String { get }

    init()

    /// Passes every field to the visitor, in ascending order of the field numbers. Visitors that
    /// only read the message do not change it.
    mutating func visit<V: FieldVisitor>(_ visitor: inout V)

    /// Like `visit`, for visitors that only read. Messages that consist mostly of a oneof have
    /// their own implementation, because passing the cases one by one copies the current one each
    /// time.
    func show<V: FieldVisitor>(to visitor: inout V)

    // The other requirements have one implementation (ProtobufMessage+Codec.swift). They exist so
    // that this module compiles it for each message, and other modules call the specialised code.

    /// Decodes a message. Fields of type `Bytes` are slices of the input, not copies.
    static func decode(_ bytes: Bytes) throws(ProtobufError) -> Self
    /// Decodes a record of the database, which any etcd member may have written. Repairs text that
    /// is not valid UTF-8.
    static func decode(stored bytes: Bytes) throws(ProtobufError) -> Self
    /// The size of the binary form in bytes.
    func measure() -> Int
    static func read(_ json: JSONValue, _ rules: JSONRules) throws(ProtobufJSONError) -> Self
    func writeJSON(into output: inout [UInt8])

    // Required by visitors for nested messages, for the same reason.

    mutating func merge(_ reader: inout MessageReader)
    func write(_ writer: inout MessageWriter)
}

extension ProtobufMessage {
    package init(decoding bytes: Bytes) throws(ProtobufError) { self = try Self.decode(bytes) }

    /// Decodes a record of the database.
    package init(decodingStored bytes: Bytes) throws(ProtobufError) {
        self = try Self.decode(stored: bytes)
    }

    package var encodedSize: Int { measure() }

    /// Appends the binary form.
    package func encode(into output: inout [UInt8]) {
        encode(into: &output, size: measure())
    }

    /// Appends the binary form, without computing its size again.
    ///
    /// - Parameter size: the result of `measure`.
    package func encode(into output: inout [UInt8], size: Int) {
        MessageWriter.append(count: size, to: &output) { write(&$0) }
    }
}

/// Receives the fields of a message. A decoding visitor replaces the values, an encoding one does
/// not change them. After an error, a visitor stores the error and ignores all further fields; the
/// methods do not throw, because the compiler would not specialise them then.
///
/// The methods of the JSON visitors are never inlined: a copy for each field of each message takes
/// long to compile, and is no faster.
package protocol FieldVisitor {
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Int64)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt64)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt32)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bool)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout String)
    mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bytes)
    mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ value: inout E)
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: inout M?)

    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout [String])
    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout [Bytes])
    mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ list: inout [E])
    mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ list: inout [M])
    mutating func field(
        _ number: Int, _ name: StaticString, _ list: inout KeyValueList)

    /// A case of a oneof; `value` is not `nil` if it is the current one. Unlike a field, it is
    /// written even if it is zero.
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Int64?, _ set: (Int64) -> Void
    )
    mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    )
    mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    )

    /// The current case of a oneof, for visitors that only read.
    mutating func message<M: ProtobufMessage>(_ number: Int, _ name: StaticString, _ value: M)
}

extension FieldVisitor {
    package mutating func message<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M
    ) {
        choice(number, name, value) { _ in }
    }
}

/// An enum of proto3, which preserves unknown numbers.
package protocol OpenEnum: RawRepresentable<Int32>, Sendable, Hashable {
    /// The full name of the enum in the proto files.
    static var enumName: String { get }
    /// The names in the proto files, by number.
    static var names: [String] { get }
    init(rawValue: Int32)
}

extension OpenEnum {
    /// The name in the proto files, or the number in decimal.
    package var name: String { knownName ?? String(rawValue) }

    /// Whether the proto files contain the number. Every enum has the default, 0.
    package var isKnown: Bool { rawValue == 0 || knownName != nil }

    var knownName: String? {
        Self.names.indices.contains(Int(rawValue)) ? Self.names[Int(rawValue)] : nil
    }
}
