//  Parses gRPC's length-prefixed messages: one byte of flags, four bytes of length, the message.

package import RuntimeCore

/// Splits the input of one stream into messages.
package struct LengthPrefixedMessageReader {
    package static let headBytes = 5
    /// The reader reserves memory for at most this multiple of the bytes that it has received,
    /// because the announced length of a message may be false.
    private static let reserveFactor = 2

    package enum Step {
        /// All bytes were used, and the message is incomplete.
        case needsMore
        /// The message ends after the first `used` bytes.
        case message(Bytes, flags: UInt8, used: Int)
        case tooLarge(Int)
    }

    private var flags: UInt8 = 0
    private var headCount = 0
    private var length = 0
    private var body: [UInt8] = []

    package init() {}

    /// Whether no message is partly received, so that the stream may end here.
    package var isBetweenMessages: Bool { headCount == 0 }

    /// Buffered bytes of an incomplete message.
    package var heldBytes: Int { body.count }

    /// The announced length of an incomplete message.
    package var expectedBytes: Int { headCount == Self.headBytes ? length : 0 }

    /// Reads from `bytes` up to the end of the next message.
    ///
    /// - Parameter messageBytesMax: the size of the longest message that is accepted.
    package mutating func next(
        _ bytes: UnsafeRawBufferPointer, messageBytesMax: Int
    ) -> Step {
        var position = 0
        while headCount < LengthPrefixedMessageReader.headBytes {
            guard position < bytes.count else { return .needsMore }
            takeHeadByte(bytes[position])
            position += 1
            if headCount == LengthPrefixedMessageReader.headBytes, length > messageBytesMax {
                return .tooLarge(length)
            }
        }
        let missing = length - body.count
        let rest = UnsafeRawBufferPointer(rebasing: bytes[position...].prefix(missing))
        if rest.count < missing {
            append(rest)
            return .needsMore
        }
        let message: [UInt8]
        if body.isEmpty {
            // The usual case: the message is in one piece.
            message = Array(rest)
        } else {
            append(rest)
            message = exchange(&body, with: [])
        }
        headCount = 0
        length = 0
        return .message(Bytes(message), flags: flags, used: position + rest.count)
    }

    /// Allocates the announced length of an incomplete message, so that it need not be moved.
    package mutating func reserveWholeMessage() { body.reserveCapacity(expectedBytes) }

    /// Appends to `body`, which never grows beyond the length of the message.
    private mutating func append(_ bytes: UnsafeRawBufferPointer) {
        let count = body.count + bytes.count
        if count > body.capacity { body.reserveCapacity(min(length, Self.reserveFactor * count)) }
        body.append(contentsOf: bytes)
    }

    private mutating func takeHeadByte(_ byte: UInt8) {
        if headCount == 0 { flags = byte } else { length = length << 8 | Int(byte) }
        headCount += 1
    }
}
