//  Reads the frames of one WAL segment in chunks. Opening a WAL therefore keeps only one copy of
//  its entries in memory, and none of the data that it skips.

import EtcdProto
import RuntimeCore

/// Iterates over the frames of a segment. Lengths are checked against the file before anything is
/// read or allocated.
struct SegmentReader {
    /// What the reader has found at `offset`.
    enum Step {
        /// A record with its padding; the record is the first `size` bytes.
        case frame(Bytes, size: Int)
        /// A zero length word or the end of the file.
        case end
        /// The file ends inside the frame.
        case cutShort(String)
        /// Invalid data that no writer produces.
        case invalid(String)
    }

    /// The size of one read. It is kept small because a decoded entry keeps its whole chunk in
    /// memory.
    private static let chunkBytes = 1 << 20

    let path: String
    /// The offset of the next frame.
    private(set) var offset = 0
    private let file: any File
    private let fileBytes: Int
    private let fromDevice: Bool
    private var chunk = Bytes.empty
    private var chunkStart = 0

    /// - Parameter fromDevice: whether to bypass the system's page cache.
    init(path: String, file: any File, at offset: Int = 0, fromDevice: Bool = false)
        throws(FileError)
    {
        self.fromDevice = fromDevice
        self.path = path
        self.offset = offset
        self.file = file
        fileBytes = try file.size()
    }

    /// Reads the frame at `offset` without advancing.
    mutating func step() throws(FileError) -> Step {
        let left = fileBytes - offset
        if left <= 0 { return .end }
        guard left >= Frame.headerBytes, let header = try bytes(offset, Frame.headerBytes) else {
            return .cutShort("\(left) bytes are too few for a length")
        }
        let word = header.withUnsafeBytes {
            UInt64(littleEndian: $0.loadUnaligned(as: UInt64.self))
        }
        if word == 0 { return .end }
        let size = Int(word & 0x00FF_FFFF_FFFF_FFFF)
        // etcd before 2.3 writes no padding, and its length word contains only the length.
        let top = UInt8(truncatingIfNeeded: word >> 56)
        let padding = top & 0x80 == 0 ? 0 : Int(top & 7)
        let room = left - Frame.headerBytes
        // Check the size limit before the size of the file. An interrupted write leaves zeros in
        // place of data, so it can never make a length larger.
        if size > Limits.walRecordBytesMax {
            return .invalid("a record of \(size) bytes is larger than any record can be")
        }
        if size > room || size + padding > room {
            return .cutShort("a record of \(size) bytes, but the file has \(room) more")
        }
        if size == 0 { return .invalid("an empty record") }
        if top != 0, top != 0x80 | UInt8(Frame.padding(size)) {
            return .invalid("the length is malformed")
        }
        guard let frame = try bytes(offset + Frame.headerBytes, size + padding) else {
            return .cutShort("a record of \(size) bytes, but the file ended")
        }
        return .frame(frame, size: size)
    }

    /// Advances past a frame that `step` returned.
    mutating func accept(_ frame: Bytes) { offset += Frame.headerBytes + frame.count }

    /// Continues at another frame, whose offset is `start`.
    mutating func seek(to start: Int) { offset = start }

    /// Advances by one word.
    mutating func skipWord() { offset += Frame.headerBytes }

    /// Advances to the next word that is not zero. Returns false if there is none.
    mutating func skipZeros() throws(FileError) -> Bool {
        while offset < fileBytes,
            let word = try bytes(offset, min(Frame.headerBytes, fileBytes - offset))
        {
            let rest = chunk[offset - chunkStart..<chunk.count]
            guard let zeros = rest.firstNonZeroWord else {
                offset += max(word.count, rest.count / Frame.headerBytes * Frame.headerBytes)
                continue
            }
            offset += zeros
            return true
        }
        return false
    }

    /// Returns the record at `offset` with its frame, without advancing or verifying its checksum;
    /// `nil` for other content.
    mutating func record() throws(FileError) -> (record: WALRecord, frame: Bytes)? {
        // In a corrupted part of the file, most words are not lengths. Checking the protobuf tags
        // of the record's kind and checksum first avoids reading a whole frame for each word.
        guard let tags = try bytes(offset + Frame.headerBytes, 3), tags[0] == 0x08,
            tags[2] == 0x10, case .frame(let frame, let size) = try step(),
            let record = try? WALRecord(decoding: frame[0..<size]), !record.data.isEmpty
        else { return nil }
        return (record, frame)
    }

    /// Returns `count` bytes of the file from `start` on, or `nil` if the file has been truncated
    /// since it was opened.
    private mutating func bytes(_ start: Int, _ count: Int) throws(FileError) -> Bytes? {
        if start < chunkStart || start + count > chunkStart + chunk.count {
            let length = max(count, SegmentReader.chunkBytes)
            chunk = Bytes(
                try fromDevice
                    ? file.readFromDevice(at: start, count: length)
                    : file.read(at: start, count: length))
            chunkStart = start
            ProcessedBytes.add(chunk.count)
        }
        guard start - chunkStart + count <= chunk.count else { return nil }
        return chunk[start - chunkStart..<start - chunkStart + count]
    }
}
