//  Encodes WAL records: their frames, their padding, and the checksum chain.

import EtcdProto
import Raft
import RuntimeCore

/// The layout of a record in a WAL file: an 8-byte length word, the record, and zeros up to the
/// next multiple of 8 bytes.
///
/// A frame starts at a multiple of 8 bytes, so that its length word never spans two sectors.
enum Frame {
    static let headerBytes = 8
    /// The unit that a disk writes atomically.
    static let sectorBytes = 512

    /// Returns the number of padding bytes after a record of `size` bytes.
    static func padding(_ size: Int) -> Int { (8 - size % 8) % 8 }

    /// Returns the length word: 56 bits of size; the top byte is 0x80 + padding, if there is
    /// padding.
    static func word(_ size: Int) -> UInt64 {
        let padding = UInt64(padding(size))
        return UInt64(size) | (padding == 0 ? 0 : (0x80 | padding) << 56)
    }

    /// Whether the part of `frame` in some sector is all zero, as after a write that was
    /// interrupted by a power failure. `frame` is a record with its padding, at `offset` in the
    /// file.
    static func isTorn(_ frame: Bytes, at offset: Int) -> Bool {
        var position = 0
        while position < frame.count {
            let sectorEnd = ((offset + position) / sectorBytes + 1) * sectorBytes - offset
            let part = frame[position..<min(sectorEnd, frame.count)]
            if part.isAllZero { return true }
            position = sectorEnd
        }
        return false
    }
}

extension Bytes {
    var isAllZero: Bool { firstNonZeroWord == nil }

    /// The offset of the first 8-byte word that is not all zero, or `nil` if all bytes are zero.
    /// The last word may be shorter than 8 bytes.
    var firstNonZeroWord: Int? {
        withUnsafeBytes { buffer -> Int? in
            var offset = 0
            while buffer.count - offset >= 8 {
                if buffer.loadUnaligned(fromByteOffset: offset, as: UInt64.self) != 0 {
                    return offset
                }
                offset += 8
            }
            return buffer[offset...].allSatisfy { $0 == 0 } ? nil : offset
        }
    }
}

/// A buffer that collects the encoded frames for one write to the WAL.
struct FrameEncoder {
    /// Buffers up to this size are reused, so that one huge batch does not keep its memory
    /// indefinitely.
    var keptBytesMax = 4 << 20

    private(set) var bytes: [UInt8] = []
    /// The running checksum after the last record. The checksum of each record continues that of
    /// the record before it, so the checksums form a chain.
    private(set) var checksum: UInt32 = 0
    /// The size of the largest record; the caller rejects records that readers would not accept.
    private(set) var largestRecord = 0
    private var scratch: [UInt8] = []

    mutating func begin(checksum: UInt32) {
        bytes.removeAll(keepingCapacity: bytes.capacity <= keptBytesMax)
        self.checksum = checksum
        largestRecord = 0
    }

    /// Appends a record with the running checksum. Every segment begins with such a record, so that
    /// a reader can verify the segment without reading the earlier ones.
    mutating func appendChecksum() {
        frame(WALRecord(kind: .crc, crc: checksum))
    }

    mutating func append(metadata: Bytes) { append(.metadata, followedBy: metadata) { _ in } }

    mutating func append(_ entry: Entry) {
        append(.entry, followedBy: entry.data) { entry.encodeHead(into: &$0) }
    }

    mutating func append(_ state: HardState) { append(.state) { state.encode(into: &$0) } }

    mutating func append(_ record: WALSnapshot) { append(.snapshot) { record.encode(into: &$0) } }

    /// Appends a record whose data is the output of `encode`, followed by `rest`. `rest` is passed
    /// separately so that a large payload is copied only once.
    private mutating func append(
        _ kind: WALRecord.Kind, followedBy rest: Bytes = .empty, encode: (inout [UInt8]) -> Void
    ) {
        scratch.removeAll(keepingCapacity: true)
        encode(&scratch)
        let head = Bytes(scratch)
        checksum = CRC32C.extend(CRC32C.extend(checksum, with: head), with: rest)
        frame(WALRecord(kind: kind, crc: checksum, data: head), followedBy: rest)
    }

    private mutating func frame(_ record: WALRecord, followedBy rest: Bytes = .empty) {
        let start = bytes.count
        bytes.append(contentsOf: repeatElement(0, count: Frame.headerBytes))
        record.encode(followedBy: rest, into: &bytes)
        let size = bytes.count - start - Frame.headerBytes
        bytes.append(contentsOf: repeatElement(0, count: Frame.padding(size)))
        let word = Frame.word(size).littleEndian
        bytes.withUnsafeMutableBytes {
            $0.storeBytes(of: word, toByteOffset: start, as: UInt64.self)
        }
        largestRecord = max(largestRecord, size)
    }
}

extension WAL {
    /// Lowers the capacity of the largest buffer that is kept from one write to the next.
    package func limitKeptBuffer(toBytes bytes: Int) {
        encoder.keptBytesMax = min(encoder.keptBytesMax, bytes)
    }
}
