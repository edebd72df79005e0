//  The file of a saved key index.

import RuntimeCore

/// Why a saved index cannot be used.
struct IndexFileError: Error, CustomStringConvertible {
    let description: String
}

/// The format: a header, blocks of keys, and an end mark with their number. Each part has a
/// checksum, which also covers all parts before it, so that none can be missing.
enum IndexFile {
    static let mark = Bytes("etcdidx1")
    static let headerBytes = 16
    /// Length and checksum before the content of a block. The end mark has the length 0.
    static let blockHeadBytes = 8

    static func header(_ id: UInt64) -> [UInt8] {
        mark.array + withUnsafeBytes(of: id.littleEndian) { Array($0) }
    }
}

/// Encodes the keys of a block, in ascending order.
struct IndexBlockEncoder {
    /// Ends with the last key.
    private(set) var bytes = [UInt8](repeating: 0, count: IndexFile.blockHeadBytes)
    private(set) var keys: UInt64 = 0
    private var previous: [UInt8] = []

    /// A key consists of the length of the start that it shares with the previous one, the length
    /// of the rest, the rest, the flags and the packed state. With the flag `past`, the state has
    /// the number of replaced revisions in place of the number of their list, and they follow.
    mutating func append(_ key: UnsafeRawBufferPointer, _ state: KeyState, _ past: KeyIndex?) {
        var state = state
        if let past { state.past = UInt32(past.count) }
        let shared = previous.withUnsafeBytes { KeyOrder.common($0, key) }
        append(UInt64(shared))
        append(UInt64(key.count - shared))
        bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: key[shared...]))
        bytes.append(UInt8(state.flags.rawValue))
        withUnsafeTemporaryAllocation(byteCount: 64, alignment: 8) { buffer in
            state.pack(to: buffer.baseAddress!)
            bytes.append(contentsOf: buffer.prefix(state.packedBytes))
        }
        past?.forEach { revision in
            append(UInt64(revision.main))
            append(UInt64(revision.sub) << 1 | (revision.isTombstone ? 1 : 0))
        }
        previous.removeLast(previous.count - shared)
        previous.append(contentsOf: key[shared...])
        keys += 1
    }

    private mutating func append(_ value: UInt64) {
        withUnsafeTemporaryAllocation(byteCount: 10, alignment: 1) { buffer in
            let start = buffer.baseAddress!
            let end = Varint.write(value, to: start)
            bytes.append(contentsOf: buffer.prefix(end - start))
        }
    }

    /// Returns the block with its head, and continues the checksum `crc`.
    consuming func finish(_ crc: inout UInt32) -> [UInt8] {
        let length = UInt32(bytes.count - IndexFile.blockHeadBytes)
        bytes.withUnsafeMutableBytes { buffer in
            let content = UnsafeRawBufferPointer(
                rebasing: buffer[IndexFile.blockHeadBytes...])
            crc = CRC32C.extend(crc, with: content)
            buffer.storeBytes(of: length.littleEndian, as: UInt32.self)
            buffer.storeBytes(of: crc.littleEndian, toByteOffset: 4, as: UInt32.self)
        }
        return bytes
    }

    /// The end mark of a file.
    static func end(keys: UInt64, _ crc: UInt32) -> [UInt8] {
        let number = withUnsafeBytes(of: keys.littleEndian) { Array($0) }
        let final = number.withUnsafeBytes { CRC32C.extend(crc, with: $0) }
        return [0, 0, 0, 0] + withUnsafeBytes(of: final.littleEndian) { Array($0) } + number
    }
}

/// Reads an index from its file.
struct IndexFileReader: ~Copyable {
    private let removed: RemovedRevisions
    private var builder = TreeIndexBuilder()
    private var keys: UInt64 = 0
    /// Begins with the last key, which has `keyCount` bytes.
    private var key: [UInt8] = []
    private var keyCount = 0

    /// Returns the index in `file`, without the revisions in `removed`.
    static func read(_ file: any File, id: UInt64, without removed: RemovedRevisions) throws
        -> TreeIndex
    {
        let size = try file.size()
        let header = try file.read(at: 0, count: IndexFile.headerBytes)
        guard header == IndexFile.header(id) else {
            throw IndexFileError(description: "it has another header")
        }
        var reader = IndexFileReader(removed: removed)
        var crc = header.withUnsafeBytes { CRC32C.extend(0, with: $0) }
        var offset = IndexFile.headerBytes
        while true {
            let head = try file.read(at: offset, count: IndexFile.blockHeadBytes)
            guard head.count == IndexFile.blockHeadBytes else {
                throw IndexFileError(description: "it ends early")
            }
            let length = Int(head.number(at: 0))
            offset += IndexFile.blockHeadBytes
            guard length <= size - offset else {
                throw IndexFileError(description: "it ends early")
            }
            let content = try file.read(at: offset, count: length == 0 ? 8 : length)
            crc = content.withUnsafeBytes { CRC32C.extend(crc, with: $0) }
            guard crc == head.number(at: 4) else {
                throw IndexFileError(description: "the checksum at \(offset) is wrong")
            }
            if length == 0 {
                guard content == withUnsafeBytes(of: reader.keys.littleEndian, { Array($0) })
                else { throw IndexFileError(description: "it has another number of keys") }
                return reader.builder.finish()
            }
            try reader.read(content)
            ProcessedBytes.add(length)
            offset += length
        }
    }

    private init(removed: RemovedRevisions) { self.removed = removed }

    /// The checksum has been compared. Wrong lengths are still found, so that no error of the
    /// writer can lead to an access outside of the block.
    private mutating func read(_ block: consuming [UInt8]) throws(IndexFileError) {
        let count = block.count
        // Ends every number that would extend beyond the block.
        block.append(contentsOf: repeatElement(0, count: 64))
        keyCount = 0
        let bytes = consume block
        var problem = false
        bytes.withUnsafeBytes { buffer in
            var position = buffer.baseAddress!
            let end = position + count
            while position < end, !problem { problem = !readKey(&position, end) }
            problem = problem || position != end
        }
        if problem { throw IndexFileError(description: "a block is invalid") }
    }

    private mutating func readKey(_ position: inout UnsafeRawPointer, _ end: UnsafeRawPointer)
        -> Bool
    {
        let shared = Varint.read(&position)
        let rest = Varint.read(&position)
        guard shared <= keyCount, position < end, rest < end - position else { return false }
        keyCount = Int(shared + rest)
        if key.count <= keyCount { key += repeatElement(0, count: keyCount + 1 - key.count) }
        key.withUnsafeMutableBytes {
            ($0.baseAddress! + Int(shared)).copyMemory(from: position, byteCount: Int(rest))
        }
        position += Int(rest)
        let flags = StateFlags(rawValue: UInt16(position.load(as: UInt8.self)))
        position += 1
        var state = KeyState(packed: position, flags)
        position += state.packedBytes
        var past: [PastRevision] = []
        if flags.contains(.past) {
            for _ in 0..<state.past {
                guard position < end else { return false }
                let main = Int64(bitPattern: Varint.read(&position))
                let sub = Varint.read(&position)
                past.append(
                    PastRevision(
                        main: main, sub: UInt32(truncatingIfNeeded: sub >> 1),
                        isTombstone: sub & 1 == 1))
            }
        }
        keys += 1
        guard position <= end, state.revision.main > 0, state.flags == flags else { return false }
        if removed.contains(state.revision) {
            // Compactions remove the oldest revisions of a key first.
            return past.allSatisfy { removed.contains($0.revision) }
        }
        if !past.isEmpty, !removed.isEmpty {
            past = Array(past.drop { removed.contains($0.revision) })
        }
        state.past = KeyIndexTable.none
        key.withUnsafeBytes {
            builder.append(UnsafeRawBufferPointer(rebasing: $0[..<keyCount]), state, past: past)
        }
        return true
    }
}

extension [UInt8] {
    fileprivate func number(at position: Int) -> UInt32 {
        withUnsafeBytes {
            UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: position, as: UInt32.self))
        }
    }
}
