//  The JSON of gateway requests.

import EtcdProto
import JSON
import NIOCore
import Protobuf
import RuntimeCore

/// A request in JSON. It is decoded by the rules of grpc-gateway v1 (the first generation, in etcd
/// before 3.6) or by those of its successor.
package struct GatewayJSON: Sendable {
    private let value: JSONValue
    /// The text of `value`; `nil` for the rules before etcd 3.6, whose errors name no positions.
    private let text: Bytes?
    /// The length of the text.
    let byteCount: Int

    private init(_ value: JSONValue, _ text: Bytes, isFirstGeneration: Bool) {
        self.value = value
        byteCount = text.count
        self.text = isFirstGeneration ? nil : text
    }

    /// - Parameter text: one value, delimited by `JSONScanner`.
    init(_ text: Bytes, isFirstGeneration: Bool) throws(JSONScanner.Failure) {
        do throws(JSONError) {
            self.init(try JSONValue.parse(text), text, isFirstGeneration: isFirstGeneration)
        } catch {
            throw JSONScanner.Failure(text: error.reason)
        }
    }

    /// Parses the first value of a body and ignores the rest. An empty body is an empty object.
    init(firstIn body: ByteBuffer, isFirstGeneration: Bool) throws(JSONScanner.Failure) {
        let bytes = Bytes(Array(body.readableBytesView))
        if let value = try? JSONValue.parse(bytes) {
            self.init(value, bytes, isFirstGeneration: isFirstGeneration)
        } else {
            try self.init(GatewayJSON.first(in: bytes), isFirstGeneration: isFirstGeneration)
        }
    }

    private static func first(in bytes: Bytes) throws(JSONScanner.Failure) -> Bytes {
        var scanner = JSONScanner()
        let end = try bytes.withUnsafeBytes { text throws(JSONScanner.Failure) in
            try scanner.feed(text, from: 0)
        }
        if let end { return bytes.prefix(end) }
        return try scanner.feedEnd() ? bytes : Bytes("{}")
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
        guard let text else { return try Message(json: value) }
        return try Message(json: value, in: text)
    }
}
