//  A buffer for incomplete frames of peer streams, and the error for invalid ones.

import NIOCore
package import Protobuf
import RuntimeCore

/// An invalid frame. The stream cannot be used any more.
package enum PeerCodecError: Error, Sendable, Hashable, CustomStringConvertible {
    case tooLong(UInt64)
    case unknownFrame(UInt8)
    case malformed(ProtobufError)
    /// Well-formed, but not what any correct member sends.
    case implausible(String)

    package var description: String {
        switch self {
        case .tooLong(let length):
            "announced length \(length) is over the limit of \(Limits.peerMessageBytesMax) bytes"
        case .unknownFrame(let kind): "unknown frame type \(kind)"
        case .malformed(let error): "\(error)"
        case .implausible(let reason): reason
        }
    }
}

/// Received bytes that are not a complete frame yet.
///
/// Each chunk is copied once; slices share the copy. Memory use depends on the received bytes,
/// never on an announced length.
struct PeerFrameBuffer {
    private var storage: [UInt8] = []
    /// Invariant: `0 <= position <= storage.count`; the bytes before it are consumed.
    private var position = 0

    var count: Int { storage.count - position }

    mutating func append(_ chunk: ByteBuffer) {
        if position == storage.count {
            storage = Array(chunk.readableBytesView)
            position = 0
            return
        }
        if position > 0 {
            // Slices of the old storage may still be in use: copy the rest into a new one.
            var rest: [UInt8] = []
            rest.reserveCapacity(count + chunk.readableBytes)
            rest.append(contentsOf: storage[position...])
            storage = rest
            position = 0
        }
        storage.append(contentsOf: chunk.readableBytesView)
    }

    /// Returns the byte at `offset` after the consumed bytes, if it has arrived.
    func byte(at offset: Int) -> UInt8? {
        offset < count ? storage[position + offset] : nil
    }

    /// Returns the 8-byte big-endian number at `offset`, if it has arrived.
    func number(at offset: Int) -> UInt64? {
        guard offset + 8 <= count else { return nil }
        let first = position + offset
        var value: UInt64 = 0
        for place in first..<first + 8 { value = value << 8 | UInt64(storage[place]) }
        return value
    }

    /// Returns the 8-byte length at `offset`, if it has arrived. Throws if it exceeds the limit.
    func length(at offset: Int) throws(PeerCodecError) -> Int? {
        guard let value = number(at: offset) else { return nil }
        if value > UInt64(Limits.peerMessageBytesMax) { throw .tooLong(value) }
        return Int(value)
    }

    /// Returns a slice that starts at `offset` after the consumed bytes; it must have arrived.
    func slice(at offset: Int, count: Int) -> Bytes {
        Bytes(storage)[position + offset..<position + offset + count]
    }

    mutating func consume(_ number: Int) {
        precondition(number <= count)
        position += number
        if position == storage.count {
            storage = []
            position = 0
        }
    }
}

extension [UInt8] {
    mutating func appendBigEndian(_ value: UInt64) {
        for shift in stride(from: UInt64(56), through: 0, by: -8) {
            append(UInt8(truncatingIfNeeded: value >> shift))
        }
    }
}
