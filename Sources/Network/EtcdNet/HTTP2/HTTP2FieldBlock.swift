//  Header fields to send, in the form that libnghttp2 needs.

package import CNGHTTP2
package import NIOHTTP1
import RuntimeCore

/// Header fields as pointers into one block of memory.
package struct HTTP2FieldBlock {
    private var text: [UInt8] = []
    private var lengths: [(name: Int, value: Int)] = []

    package init() {
        text.reserveCapacity(512)
        lengths.reserveCapacity(16)
    }

    package mutating func add(name: StaticString, value: String) {
        name.withUTF8Buffer { text.append(contentsOf: $0) }
        text.append(contentsOf: value.utf8)
        lengths.append((name.utf8CodeUnitCount, value.utf8.count))
    }

    package mutating func add(name: StaticString, bytes: [UInt8]) {
        name.withUTF8Buffer { text.append(contentsOf: $0) }
        text.append(contentsOf: bytes)
        lengths.append((name.utf8CodeUnitCount, bytes.count))
    }

    /// Adds fields with their names in lower case, without the connection-specific ones that
    /// HTTP/2 forbids.
    package mutating func add(_ headers: HTTPHeaders) {
        for (name, value) in headers {
            let start = text.count
            for byte in name.utf8 {
                text.append(
                    byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z") ? byte | 32 : byte)
            }
            let isUnwanted = text.withUnsafeBytes {
                Self.isConnectionSpecific(UnsafeRawBufferPointer(rebasing: $0[start...]))
            }
            if isUnwanted {
                text.removeSubrange(start...)
                continue
            }
            for byte in value.utf8 {
                let breaksLine = byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r")
                text.append(breaksLine || byte == 0 ? UInt8(ascii: " ") : byte)
            }
            lengths.append((name.utf8.count, text.count - start - name.utf8.count))
        }
    }

    private static func isConnectionSpecific(_ name: UnsafeRawBufferPointer) -> Bool {
        switch name.count {
        case 7: name.equals("upgrade")
        case 10: name.equals("connection") || name.equals("keep-alive")
        case 14: name.equals("content-length")
        case 17: name.equals("transfer-encoding")
        default: false
        }
    }

    /// Adds `grpc-status` and `grpc-message`.
    package mutating func addStatus(_ status: Int, _ message: String) {
        add(name: "grpc-status", value: String(status))
        let start = text.count
        let name: StaticString = "grpc-message"
        name.withUTF8Buffer { text.append(contentsOf: $0) }
        text.append(contentsOf: PercentCoding.encode(grpcMessage: message))
        lengths.append(
            (name.utf8CodeUnitCount, text.count - start - name.utf8CodeUnitCount))
    }

    /// Passes the fields and their number to `body`. They are valid only during that call, which
    /// suffices because libnghttp2 copies them.
    package mutating func withFields(_ body: (UnsafePointer<nghttp2_nv>?, Int) -> Void) {
        text.withUnsafeMutableBufferPointer { memory in
            var position = memory.baseAddress
            let fields = lengths.map { length in
                let name = position
                position = position.map { $0 + length.name }
                let value = position
                position = position.map { $0 + length.value }
                return nghttp2_nv(
                    name: name, value: value, namelen: length.name, valuelen: length.value,
                    flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue))
            }
            fields.withUnsafeBufferPointer { body($0.baseAddress, $0.count) }
        }
    }
}
