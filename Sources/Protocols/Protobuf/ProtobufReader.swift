//  Reads protobuf's wire format from a slice of bytes, without copying its content.

package import RuntimeCore

/// An error in an encoded message. Offsets count from the start of the message.
package enum ProtobufError: Error, Sendable, Hashable, CustomStringConvertible {
    case truncated(offset: Int)
    case malformedVarint(offset: Int)
    /// A field's tag is invalid. That includes the group wire types and the field number 0.
    case malformedTag(offset: Int)
    case unexpectedWireType(field: Int, offset: Int)
    /// A value that is invalid for the field, such as an unknown enum number.
    case invalidValue(field: Int, UInt64)
    /// A string that is not UTF-8.
    case invalidText(field: Int)
    case nestedTooDeeply

    package var description: String {
        switch self {
        case .truncated(let offset): "protobuf: message ends inside a field at byte \(offset)"
        case .malformedVarint(let offset): "protobuf: malformed varint at byte \(offset)"
        case .malformedTag(let offset): "protobuf: malformed tag at byte \(offset)"
        case .unexpectedWireType(let field, let offset):
            "protobuf: field \(field) has an unexpected wire type at byte \(offset)"
        case .invalidValue(let field, let value):
            "protobuf: field \(field) cannot have the value \(value)"
        case .invalidText(let field): "protobuf: field \(field) is not valid UTF-8"
        case .nestedTooDeeply: "protobuf: messages are nested too deeply"
        }
    }
}

private enum WireType: UInt64 {
    case varint = 0
    case fixed64 = 1
    case lengthDelimited = 2
    case fixed32 = 5
}

/// Iterates over the fields of a message. Call `next`, then read or skip the field. After an error,
/// the reader must not be used any more.
package struct ProtobufReader: Sendable {
    private let message: Bytes
    /// The end of the outermost message, or of the field that `enter` has entered.
    private var end: Int
    /// The offset of the next byte in the outermost message.
    package private(set) var offset = 0
    /// The unread bytes of the current message.
    package var bytesLeft: Int { end - offset }
    /// The number of the field that `next` returned last.
    private var field = 0
    private var wireType = WireType.varint

    package init(_ bytes: Bytes) {
        message = bytes
        end = bytes.count
    }

    /// Advances to the next field, and returns its number; `nil` at the end of the message.
    package mutating func next() throws(ProtobufError) -> Int? {
        if offset == end { return nil }
        let start = offset
        let tag = try rawVarint()
        guard let type = WireType(rawValue: tag & 7), tag >> 3 > 0, tag >> 3 < 1 << 29
        else { throw .malformedTag(offset: start) }
        field = Int(tag >> 3)
        wireType = type
        return field
    }

    package mutating func unsigned() throws(ProtobufError) -> UInt64 {
        try expect(.varint)
        return try rawVarint()
    }

    package mutating func signed() throws(ProtobufError) -> Int64 {
        Int64(bitPattern: try unsigned())
    }

    package mutating func bool() throws(ProtobufError) -> Bool { try unsigned() != 0 }

    /// Reads the current field as bytes. The result is a slice of the message, not a copy.
    package mutating func bytes() throws(ProtobufError) -> Bytes {
        let count = try length()
        offset += count
        return message[offset - count..<offset]
    }

    /// Reads the current field as a string. Invalid UTF-8 is replaced by U+FFFD.
    package mutating func text() throws(ProtobufError) -> String { try bytes().text }

    /// Calls `body` with the integer value of the current field, or with each value if the field is
    /// a packed list.
    package mutating func forEachUnsigned(_ body: (UInt64) -> Void) throws(ProtobufError) {
        guard wireType == .lengthDelimited else { return body(try unsigned()) }
        let outerEnd = try enter()
        while offset < end { body(try rawVarint()) }
        leave(outerEnd)
    }

    /// Confines the reader to the content of the field, so that `next` returns the fields of a
    /// nested message.
    ///
    /// - Returns: the value to pass to `leave` when all of the content has been read.
    package mutating func enter() throws(ProtobufError) -> Int {
        let count = try length()
        let outerEnd = end
        end = offset + count
        return outerEnd
    }

    package mutating func leave(_ outerEnd: Int) { end = outerEnd }

    /// Skips the field that `next` returned.
    package mutating func skip() throws(ProtobufError) {
        switch wireType {
        case .varint: _ = try rawVarint()
        case .fixed64: try advance(8)
        case .fixed32: try advance(4)
        case .lengthDelimited: try advance(try length())
        }
    }

    /// Skips a number, or only the length of any other field. Returns that length, which may exceed
    /// the message.
    mutating func skipHead() throws(ProtobufError) -> UInt64? {
        if wireType == .lengthDelimited { return try rawVarint() }
        try skip()
        return nil
    }

    private func expect(_ type: WireType) throws(ProtobufError) {
        if wireType != type { throw .unexpectedWireType(field: field, offset: offset) }
    }

    private mutating func advance(_ count: Int) throws(ProtobufError) {
        guard count <= end - offset else { throw .truncated(offset: offset) }
        offset += count
    }

    /// Reads the length of the field's content, and checks that the message contains that much.
    private mutating func length() throws(ProtobufError) -> Int {
        try expect(.lengthDelimited)
        let length = try rawVarint()
        guard length <= UInt64(end - offset) else { throw .truncated(offset: offset) }
        return Int(length)
    }

    /// Reads a varint. It is always inlined, because every field begins with one or two varints,
    /// mostly of one byte.
    @inline(__always)
    private mutating func rawVarint() throws(ProtobufError) -> UInt64 {
        guard offset < end, case let byte = message[offset], byte < 0x80 else {
            return try longVarint()
        }
        offset += 1
        return UInt64(byte)
    }

    private mutating func longVarint() throws(ProtobufError) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while offset < end {
            let byte = message[offset]
            offset += 1
            // The tenth byte has room for one bit only.
            if shift == 63, byte > 1 { break }
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw shift == 63 ? .malformedVarint(offset: offset) : .truncated(offset: offset)
    }
}
