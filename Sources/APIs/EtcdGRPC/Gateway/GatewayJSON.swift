//  The JSON of gateway requests.

import EtcdProto
import JSON
import Protobuf
import RuntimeCore

/// A request in JSON, with the rules by which it is decoded.
package struct GatewayJSON: Sendable {
    private let value: JSONValue
    private let rules: JSONRules
    /// The length of the text.
    let byteCount: Int

    /// Parses the first value of a text and ignores the rest. A blank text is an empty object.
    init(_ text: Bytes, isFirstGeneration: Bool) throws(JSONError) {
        let isBlank = text.withUnsafeBytes { $0.allSatisfy(JSONScanner.isSpace) }
        value = isBlank ? .object([]) : try JSONValue.parseFirst(text)
        rules = isFirstGeneration ? .etcd35 : .etcd36
        byteCount = text.count
    }

    /// The memory of the parsed arrays and objects.
    var memoryBytes: Int { Self.memoryBytes(of: value) }

    private static func memoryBytes(of value: JSONValue) -> Int {
        switch value {
        case .array(let elements):
            elements.reduce(0) { $0 + MemoryLayout<JSONValue>.stride + memoryBytes(of: $1) }
        case .object(let members):
            members.reduce(0) {
                $0 + MemoryLayout<JSONValue.Member>.stride + memoryBytes(of: $1.value)
            }
        case .null, .bool, .number, .string: 0
        }
    }

    func decoded<Message: ProtobufMessage>() throws(ProtobufJSONError) -> Message {
        try Message.read(value, rules)
    }
}
