//  Records of bucket `key`: encoded KeyValue messages, written once and read without decoding.

import RuntimeCore

/// Encodes records byte for byte as etcd does: fields in ascending order, zeros omitted.
enum KeyValueRecord {
    static func make(
        key: Bytes, createRevision: Int64, modRevision: Int64, version: Int64, value: Bytes,
        lease: Int64
    ) -> Bytes {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                make(
                    key: key, createRevision: createRevision, modRevision: modRevision,
                    version: version, value: value, lease: lease)
            }
        }
    }

    static func make(
        key: UnsafeRawBufferPointer, createRevision: Int64, modRevision: Int64, version: Int64,
        value: UnsafeRawBufferPointer, lease: Int64
    ) -> Bytes {
        // Tags and varints take at most 11 bytes per field.
        let bound = key.count + value.count + 6 * 11
        var record: [UInt8] = []
        record.append(addingCapacity: bound) { span in
            span.withUnsafeMutableBufferPointer { buffer, count in
                let start = UnsafeMutableRawPointer(buffer.baseAddress!)
                var end = start
                write(tag: 0x0A, key, to: &end)
                write(tag: 0x10, createRevision, to: &end)
                write(tag: 0x18, modRevision, to: &end)
                write(tag: 0x20, version, to: &end)
                write(tag: 0x2A, value, to: &end)
                write(tag: 0x30, lease, to: &end)
                count = end - start
            }
        }
        return Bytes(record)
    }

    /// The record of a deletion, which contains only the key.
    static func tombstone(key: Bytes) -> Bytes {
        make(
            key: key, createRevision: 0, modRevision: 0, version: 0, value: .empty, lease: 0)
    }

    /// Writes a field unless it is zero, and moves `end` past it.
    private static func write(tag: UInt64, _ number: Int64, to end: inout UnsafeMutableRawPointer) {
        if number == 0 { return }
        end = Varint.write(UInt64(bitPattern: number), to: Varint.write(tag, to: end))
    }

    private static func write(
        tag: UInt64, _ bytes: UnsafeRawBufferPointer, to end: inout UnsafeMutableRawPointer
    ) {
        guard let address = bytes.baseAddress else { return }
        write(tag: tag, Int64(bytes.count), to: &end)
        end.copyMemory(from: address, byteCount: bytes.count)
        end += bytes.count
    }
}

/// The positions of the fields in an encoded KeyValue, and the values of its numbers.
package struct KeyValueFields: Sendable, Hashable {
    package private(set) var key = 0..<0
    package private(set) var createRevision: Int64 = 0
    package private(set) var modRevision: Int64 = 0
    package private(set) var version: Int64 = 0
    package private(set) var value = 0..<0
    package private(set) var lease: Int64 = 0

    /// Parses an encoded KeyValue message. Returns `nil` if the bytes are not one.
    package init?(_ record: UnsafeRawBufferPointer) {
        var reader = Reader(record)
        while reader.position < record.count {
            guard let tag = reader.varint() else { return nil }
            switch tag {
            case 0x0A:
                guard let range = reader.bytes() else { return nil }
                key = range
            case 0x2A:
                guard let range = reader.bytes() else { return nil }
                value = range
            case 0x10, 0x18, 0x20, 0x30:
                guard let number = reader.varint() else { return nil }
                set(tag, Int64(bitPattern: number))
            default:
                if tag >> 3 == 0 || !reader.skip(wireType: tag & 7) { return nil }
            }
        }
    }

    private mutating func set(_ tag: UInt64, _ number: Int64) {
        switch tag {
        case 0x10: createRevision = number
        case 0x18: modRevision = number
        case 0x20: version = number
        default: lease = number
        }
    }

    /// A protobuf reader that works directly on a page of the database. `ProtobufReader` would need
    /// a copy of each record, because it reads from `Bytes`.
    private struct Reader {
        let base: UnsafeRawPointer?
        let end: Int
        var position = 0

        init(_ buffer: UnsafeRawBufferPointer) {
            base = buffer.baseAddress
            end = buffer.count
        }

        /// Reads a varint. It is always inlined, because startup calls it about ten times for every
        /// record.
        @inline(__always)
        mutating func varint() -> UInt64? {
            var value: UInt64 = 0
            var shift: UInt64 = 0
            while position < end, shift < 64, let base {
                let byte = base.load(fromByteOffset: position, as: UInt8.self)
                position += 1
                value |= UInt64(byte & 0x7F) << shift
                if byte < 0x80 { return value }
                shift += 7
            }
            return nil
        }

        mutating func bytes() -> Range<Int>? {
            guard let length = varint(), length <= UInt64(end - position) else { return nil }
            let start = position
            position += Int(length)
            return start..<position
        }

        mutating func skip(wireType: UInt64) -> Bool {
            switch wireType {
            case 0: return varint() != nil
            case 1: position += 8
            case 2: return bytes() != nil
            case 5: position += 4
            default: return false
            }
            return position <= end
        }
    }
}
