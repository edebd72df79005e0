//  The message stream (Protocol/peer-and-disk.md 2.3): a sequence of messages, each after its
//  length. A heartbeat without sender and receiver keeps an idle connection open.

import EtcdProto
package import NIOCore
package import Raft
import RuntimeCore

package enum MessageCodec {
    /// Appends one message with its length.
    package static func encode(_ message: Message, into output: inout [UInt8]) {
        output.appendBigEndian(UInt64(message.encodedSize))
        message.encode(into: &output)
    }

    /// Appends a message that only keeps an idle connection open.
    package static func encodeLinkHeartbeat(into output: inout [UInt8]) {
        encode(Message(.heartbeat), into: &output)
    }

    static func isLinkHeartbeat(_ message: Message) -> Bool {
        message.kind == .heartbeat && message.from == .none && message.to == .none
    }
}

/// Decodes the chunks of a message stream into messages. Must not be used after an error.
package struct MessageDecoder {
    private var buffer = PeerFrameBuffer()

    package init() {}

    /// Decodes `chunk`, and appends the messages that are now complete to `messages`. Drops the
    /// link heartbeats, which only keep the connection open.
    package mutating func feed(_ chunk: ByteBuffer, into messages: inout [Message])
        throws(PeerCodecError)
    {
        buffer.append(chunk)
        while let length = try buffer.length(at: 0), buffer.count - 8 >= length {
            let message: Message
            do {
                message = try Message(decoding: buffer.slice(at: 8, count: length))
            } catch {
                throw .malformed(error)
            }
            buffer.consume(8 + length)
            if MessageCodec.isLinkHeartbeat(message) { continue }
            try PeerMessageCheck.check(message)
            messages.append(message)
        }
    }
}
