//  Sends the events of a watch, which arrive already encoded.

package import EtcdProto
import Protobuf
import RuntimeCore

/// The encoded header of a watch response, with its protobuf tag and length. It is cached, because
/// all watchers of one change receive the same header. Use on one event loop only.
package final class EncodedHeader {
    fileprivate private(set) var header: ResponseHeader?
    fileprivate private(set) var bytes: [UInt8] = []

    package init() {}

    /// Encodes `next` unless it equals the previous header.
    package func set(_ next: ResponseHeader) {
        guard next != header else { return }
        header = next
        let size = next.encodedSize
        bytes.removeAll(keepingCapacity: true)
        bytes.appendHeader(1, count: size)
        next.encode(into: &bytes, size: size)
    }
}

extension ServerCall where Response == WatchResponse {
    /// Upper bound for the size of a response without its events.
    private static var surroundingBytes: Int { 128 }

    /// Sends events without building a message, so that their shared bytes are copied only once.
    /// Those of a long response stay shared until the client can receive them.
    ///
    /// - Parameter fragmentBytes: if set, a longer response is divided between events.
    package func send(
        _ events: EncodedEvents, watchID id: Int64, header: EncodedHeader, fragmentBytes: Int?
    ) {
        guard let fragmentBytes else {
            return send(events, 0..<events.count, id, header, isFragment: false)
        }
        for portion in events.fragments(below: fragmentBytes - Self.surroundingBytes) {
            send(events, portion, id, header, isFragment: portion.upperBound < events.count)
        }
    }

    private func send(
        _ events: EncodedEvents, _ portion: Range<Int>, _ id: Int64, _ header: EncodedHeader,
        isFragment: Bool
    ) {
        var size = header.bytes.count
        if id != 0 { size += ProtobufSize.field(2, UInt64(bitPattern: id)) }
        if isFragment { size += ProtobufSize.field(7, 1) }
        size +=
            portion.count == events.count
            ? events.byteCount : portion.reduce(0) { $0 + events[$1].byteCount }
        guard events.byteCount <= Limits.copiedResponseBytesMax else {
            var fields = WatchResponse(header: header.header, watchID: id)
            fields.fragment = isFragment
            return send(
                EventsResponse(fields: fields, events: events, portion: portion, size: size))
        }
        send(size: size) { output in
            output += header.bytes
            if id != 0 { output.appendField(2, signed: id) }
            if isFragment { output.appendField(7, true) }
            events.append(portion, to: &output)
        }
    }
}
