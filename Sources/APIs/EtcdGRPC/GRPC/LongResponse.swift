//  Encodes long responses in parts, outside the event loop.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import Protobuf

enum LongResponse {
    static let partBytes = 256 << 10

    static func parts<Message: ProtobufMessage>(of message: Message, size: Int)
        -> any MessageParts
    {
        switch message {
        case let range as RangeResponse: RangeParts(range, head: [])
        case let chunk as RangeStreamResponse:
            if let range = chunk.rangeResponse {
                RangeParts(range, head: RangeParts.chunkHead(of: range))
            } else {
                WholeMessage(message, size: size)
            }
        default: WholeMessage(message, size: size)
        }
    }
}

/// A range response, whose records are read from the database while it is sent.
private struct RangeParts: MessageParts {
    private var head: [UInt8]
    private var records: KeyValueList.Reader
    private var tail: [UInt8] = []
    /// The remaining parts after `detach` has copied them, in reverse order.
    private var copies: [[UInt8]] = []

    /// - Parameter head: bytes to send before the encoded response.
    init(_ response: RangeResponse, head: [UInt8]) {
        // The fields before and after the list, in the order of their numbers.
        self.head = head
        RangeResponse(header: response.header).encode(into: &self.head)
        RangeResponse(more: response.more, count: response.count).encode(into: &tail)
        records = KeyValueList.Reader(response.kvs)
    }

    /// The tag and length before the response in a `RangeStreamResponse`.
    static func chunkHead(of response: RangeResponse) -> [UInt8] {
        var head: [UInt8] = [1 << 3 | 2]
        head.appendVarint(UInt64(response.measure()))
        return head
    }

    mutating func next() -> [UInt8] {
        if let copy = copies.popLast() { return copy }
        var part: [UInt8] = []
        part.reserveCapacity(LongResponse.partBytes + head.count + tail.count + 16)
        part += head
        head = []
        records.read(into: &part, limit: LongResponse.partBytes)
        if records.isAtEnd {
            part += tail
            tail = []
            // Releases the database.
            records = KeyValueList.Reader([])
        }
        return part
    }

    mutating func detach() {
        var parts: [[UInt8]] = []
        while case let part = next(), !part.isEmpty { parts.append(part) }
        copies = parts.reversed()
        records = KeyValueList.Reader([])
    }
}

/// Any other message, encoded as a whole when the first part is read.
private struct WholeMessage<Message: ProtobufMessage>: MessageParts {
    private var message: Message?
    private let size: Int
    private var bytes: [UInt8] = []
    private var position = 0

    init(_ message: Message, size: Int) {
        self.message = message
        self.size = size
    }

    mutating func next() -> [UInt8] {
        detach()
        let start = position
        position = min(start + LongResponse.partBytes, bytes.count)
        return Array(bytes[start..<position])
    }

    mutating func detach() {
        message?.encode(into: &bytes, size: size)
        message = nil
    }
}
