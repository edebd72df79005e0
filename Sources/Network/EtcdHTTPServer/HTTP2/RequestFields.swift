//  The header fields of an arriving HTTP/2 request, which stay in libnghttp2's buffers. Handlers
//  copy the fields that they need.

import CNGHTTP2
import EtcdNet

/// The header block of one request, valid only while the request is passed to its handler. Use on
/// the event loop of its connection only. A connection receives one block at a time.
package final class RequestFields {
    /// A name or value in a reference-counted buffer of libnghttp2.
    struct Text {
        fileprivate let buffer: OpaquePointer?
        let bytes: UnsafeRawBufferPointer

        init(_ buffer: OpaquePointer?) {
            self.buffer = buffer
            let content = nghttp2_rcbuf_get_buf(buffer)
            bytes = UnsafeRawBufferPointer(start: content.base, count: content.len)
        }
    }

    /// The names and values. This object holds a reference to each of their buffers.
    private var fields: [(name: Text, value: Text)] = []
    /// A filter that speeds up lookups, most of which are for absent fields. Bit `n` is set if the
    /// length of some name, modulo 64, is `n`.
    private var nameLengths: UInt64 = 0
    private(set) var isTooLarge = false

    /// The most fields for which `removeAll` keeps memory.
    private static let keptMax = 64

    deinit { removeAll() }

    /// Adds a field. Its name is in lower case, because requests with other names are rejected
    /// before a handler receives them. `HeaderBlockLimiter` limits the size of all fields.
    func add(name: Text, value: Text) {
        guard fields.count < HTTPServerLimits.headerFieldsMax else { return stop() }
        nghttp2_rcbuf_incref(name.buffer)
        nghttp2_rcbuf_incref(value.buffer)
        fields.append((name, value))
        nameLengths |= 1 &<< name.bytes.count
    }

    var isEmpty: Bool { fields.isEmpty }

    /// Marks the block as too large, because further fields were ignored.
    func stop() { isTooLarge = true }

    func removeAll() {
        for field in fields {
            nghttp2_rcbuf_decref(field.name.buffer)
            nghttp2_rcbuf_decref(field.value.buffer)
        }
        fields.removeAll(keepingCapacity: fields.count <= Self.keptMax)
        nameLengths = 0
        isTooLarge = false
    }

    func forEach(_ body: (_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Void)
    {
        for field in fields { body(field.name.bytes, field.value.bytes) }
    }

    /// The first value of a field, without a copy: valid as long as the block. `nil` if there is
    /// none.
    package func value(of name: StaticString) -> UnsafeRawBufferPointer? {
        guard nameLengths & 1 &<< name.utf8CodeUnitCount != 0 else { return nil }
        return fields.withUnsafeBufferPointer {
            $0.first { $0.name.bytes.equals(name) }?.value.bytes
        }
    }

    package func text(of name: StaticString) -> String? {
        value(of: name).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Whether the request has a gRPC content type.
    var isGRPC: Bool { value(of: "content-type")?.begins(with: "application/grpc") ?? false }
}
