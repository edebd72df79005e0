//  Encodes a long response in parts, as protobuf or as JSON.

import EtcdHTTPServer
import EtcdProto
import Protobuf
import RuntimeCore

/// A watch response whose events are encoded already.
package struct EventsResponse: Sendable {
    /// The response without its events.
    let fields: WatchResponse
    let events: EncodedEvents
    /// The events that belong to this response, which may be a fragment.
    let portion: Range<Int>
    /// The size of the whole response as protobuf.
    let size: Int

    /// Returns the whole response as protobuf.
    package func encoded() -> [UInt8] {
        var bytes: [UInt8] = []
        fields.encode(into: &bytes)
        events.append(portion, to: &bytes)
        return bytes
    }
}

/// An encoded response whose lists and large values are copied only when their turn comes.
/// `ResponseWriter` creates it.
struct ResponseParts: MessageParts {
    enum Piece: Sendable {
        case bytes(StoredBytes)
        case base64(StoredBytes)
        case protobufList(KeyValueList.Reader)
        /// The elements of a list that are left, and whether one has preceded them.
        case jsonList(KeyValueList.Iterator, isContinued: Bool)
        case events(EncodedEvents, Range<Int>, isContinued: Bool)
    }

    /// The elements of a list are encoded in steps of about this size.
    private static let stepBytes = 8 << 10

    private let format: ResponseWriter.Format
    /// What remains to be read, the next piece last.
    private var pieces: [Piece]
    private(set) var memoryBytes: Int
    private(set) var eventBytes = 0
    private(set) var isInPlace: Bool

    init(_ writer: ResponseWriter) {
        format = writer.format
        pieces = writer.allPieces.reversed()
        memoryBytes = writer.listBytes
        isInPlace = writer.hasListInPlace
        for piece in pieces {
            switch piece {
            case .bytes(let bytes), .base64(let bytes):
                memoryBytes += bytes.memoryBytes
                if bytes.isInPlace { isInPlace = true }
            case .protobufList, .jsonList: break
            case .events(let events, let portion, _):
                // The last fragment keeps the events longest.
                if portion.upperBound == events.count { eventBytes = events.memoryBytes }
                isInPlace = events.isInPlace
            }
        }
    }

    var isAtEnd: Bool { pieces.isEmpty }

    mutating func next(bytes: Int) -> [UInt8] {
        var part: [UInt8] = []
        // A piece may add a few more bytes than it has room for. With them and the header of the
        // array, the part still fits into an allocation of `bytes`.
        let limit = max(1, bytes - 64)
        part.reserveCapacity(limit + 16)
        while part.count < limit, let piece = pieces.popLast() {
            read(piece, into: &part, room: limit - part.count)
        }
        return part
    }

    /// Appends the start of `piece`, or divides it into simpler pieces, and puts the rest back.
    private mutating func read(_ piece: Piece, into part: inout [UInt8], room: Int) {
        switch piece {
        case .bytes(let bytes):
            let end = min(room, bytes.count)
            bytes[0..<end].append(to: &part)
            if end < bytes.count { pieces.append(.bytes(bytes[end..<bytes.count])) }
        case .base64(let bytes):
            let end = min((room + 3) / 4 * 3, bytes.count)
            bytes[0..<end].withUnsafeBytes { ProtobufJSON.appendBase64($0, to: &part) }
            if end < bytes.count { pieces.append(.base64(bytes[end..<bytes.count])) }
        case .protobufList(var reader):
            reader.read(into: &part, limit: room)
            if !reader.isAtEnd { pieces.append(.protobufList(reader)) }
        case .jsonList(var records, let isContinued):
            var writer = ResponseWriter(format, needsComma: isContinued)
            while writer.isShorter(than: Self.stepBytes), let record = records.nextRecord() {
                writer.write(jsonOf: record)
            }
            if !writer.isShorter(than: Self.stepBytes) {
                pieces.append(.jsonList(records, isContinued: true))
            }
            pieces += writer.allPieces.reversed()
        case .events(let events, var portion, let isContinued):
            var writer = ResponseWriter(format, needsComma: isContinued)
            while writer.isShorter(than: Self.stepBytes), let position = portion.popFirst() {
                writer.write(event: events[position])
            }
            // Even an empty rest is kept, so that the events count until their last byte is read.
            if !writer.isShorter(than: 1) {
                pieces.append(.events(events, portion, isContinued: true))
            }
            pieces += writer.allPieces.reversed()
        }
    }
}
