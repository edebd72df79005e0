//  Which JSON values etcd's gateway accepts for each type of field (Protocol/grpc-v3.md 13).

import JSON
import Protobuf
import RuntimeCore

/// The JSON that a release of etcd accepts. Both take integers as numbers or strings, bytes in
/// standard base64 with padding, and enums by name or number.
package enum JSONRules: Sendable {
    /// Before etcd 3.6. Also accepts an array of numbers as bytes, a field that occurs twice, and
    /// `null` as the default of a message or of a list's element.
    case etcd35
    /// From etcd 3.6 on. Also accepts base64 in either alphabet with or without padding, integers
    /// with fractions or exponents, and unknown names of enum values, which it ignores.
    case etcd36

    func message<M: ProtobufMessage>(_ json: JSONValue) throws(ProtobufJSONError) -> M? {
        try M.read(json, self)
    }

    func integer<Number: FixedWidthInteger>(_ json: JSONValue) throws(ProtobufJSONError) -> Number {
        let number: Number? =
            self == .etcd35 ? ProtobufJSON.plainNumber(json) : ProtobufJSON.wholeNumber(json)
        if let number { return number }
        throw ProtobufJSONError("must be an integer from \(Number.min) to \(Number.max)")
    }

    func bool(_ json: JSONValue) throws(ProtobufJSONError) -> Bool {
        if let bool = json.bool { return bool }
        throw ProtobufJSONError("must be true or false")
    }

    func text(_ json: JSONValue) throws(ProtobufJSONError) -> String {
        guard let bytes = json.bytes else { throw ProtobufJSONError("must be a string") }
        if self == .etcd35 { return bytes.text }
        if let text = bytes.withUnsafeBytes({ String(validating: $0, as: UTF8.self) }) {
            return text
        }
        throw ProtobufJSONError("must be valid UTF-8")
    }

    func bytes(_ json: JSONValue) throws(ProtobufJSONError) -> Bytes {
        switch (self, json) {
        case (.etcd35, .string(let text)):
            if let bytes = ProtobufJSON.readStandardBase64(text) { return bytes }
        case (.etcd36, .string(let text)):
            if let bytes = ProtobufJSON.readProtoBase64(text) { return bytes }
        case (.etcd35, .array(let elements)):
            let bytes: [UInt8] = elements.compactMap {
                $0.bytes == nil ? ProtobufJSON.plainNumber($0) : nil
            }
            if bytes.count == elements.count { return Bytes(bytes) }
        default: break
        }
        throw ProtobufJSONError("must be a string in standard base64 with padding")
    }

    /// Returns `nil` for a name that is to be ignored.
    func enumValue<E: OpenEnum>(_ json: JSONValue) throws(ProtobufJSONError) -> E? {
        if json.bytes != nil {
            if let number = E.names.firstIndex(of: try text(json)) {
                return E(rawValue: Int32(number))
            }
            if self == .etcd36 { return nil }
        } else if let number: Int32 = try? integer(json) {
            return E(rawValue: number)
        }
        throw ProtobufJSONError("must be one of \(E.names.joined(separator: ", "))")
    }
}
