//  A message that is forwarded without being decoded.

package import Protobuf
package import RuntimeCore

/// A message that is kept in its binary form, so that it preserves fields that this release does
/// not know. It cannot be nested in another message, and has no JSON form.
package struct OpaqueMessage: ProtobufMessage {
    package static let messageName = "bytes"

    package var bytes = Bytes.empty

    package init() {}

    package init(_ bytes: Bytes) { self.bytes = bytes }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}

    package static func decode(_ bytes: Bytes) throws(ProtobufError) -> OpaqueMessage {
        OpaqueMessage(bytes)
    }

    package func measure() -> Int { bytes.count }

    package func write(_ writer: inout MessageWriter) {
        bytes.withUnsafeBytes { writer.copy($0) }
    }
}
