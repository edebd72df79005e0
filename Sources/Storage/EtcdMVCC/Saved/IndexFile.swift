//  The file of a saved key index.

import Protobuf
import RuntimeCore

/// Why a saved index cannot be used.
struct IndexFileError: Error, CustomStringConvertible {
    let description: String
}

/// The format of a saved index: a header, blocks of leaves, and an end mark with the number of
/// keys. Each part has a checksum that also covers all earlier parts, so that a missing part is
/// detected.
enum IndexFile {
    static let mark = Bytes("etcdidx3")
    static let headerBytes = 16
    /// The size of the length and the checksum that precede each block. The end mark has the length
    /// 0.
    static let blockHeadBytes = 8

    static func header(_ id: UInt64) -> [UInt8] {
        mark.array + withUnsafeBytes(of: id.littleEndian) { Array($0) }
    }
}

/// Encodes the leaves of a block, in ascending order.
struct IndexBlockEncoder {
    /// The encoded block so far: room for its head, followed by the leaves.
    private(set) var bytes = [UInt8](repeating: 0, count: IndexFile.blockHeadBytes)
    private(set) var keys: UInt64 = 0

    /// Appends a leaf, unless it is empty.
    ///
    /// The encoding has the offsets at which the leaf's unused gap begins and ends, and then the
    /// leaf's memory without that gap. Data outside the leaf follows in the order of the slots:
    /// each long key with its length, and each list of older revisions with its count.
    mutating func append(_ leaf: IndexLeaf, _ pasts: borrowing KeyIndexTable) {
        let node = leaf.node
        if node.count == 0 { return }
        let memory = UnsafeRawBufferPointer(start: node.base, count: IndexNode.byteCount)
        bytes.appendVarint(UInt64(node.slotsEnd))
        bytes.appendVarint(UInt64(node.entriesStart))
        bytes += UnsafeRawBufferPointer(rebasing: memory[..<node.slotsEnd])
        bytes += UnsafeRawBufferPointer(rebasing: memory[node.entriesStart...])
        for slot in 0..<node.count {
            if leaf.isExternal(slot) {
                bytes.appendVarint(UInt64(leaf.keyLength(slot)))
                leaf.withKey(slot) { bytes += $0 }
            }
            guard leaf.flags(slot).contains(.past) else { continue }
            let past = pasts[leaf.state(slot).past]
            bytes.appendVarint(UInt64(past.count))
            past.forEach { revision in
                bytes.appendVarint(UInt64(revision.main))
                bytes.appendVarint(UInt64(revision.sub) << 1 | (revision.isTombstone ? 1 : 0))
            }
        }
        keys += UInt64(node.count)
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
    private let compactions: [Int64]
    /// The highest main revision that the file may contain.
    private let last: Int64
    private var builder = TreeIndexBuilder()
    private var keys: UInt64 = 0

    /// Returns the index in the file that `saved` describes, without the revisions in `removed`.
    ///
    /// - Parameter compactions: a key is dropped if all that is left of it is a deletion at one of
    ///   these revisions.
    static func read(
        _ file: any File, _ saved: SavedIndex, without removed: RemovedRevisions,
        deletedAt compactions: [Int64] = []
    ) throws -> TreeIndex {
        let size = try file.size()
        let header = try file.read(at: 0, count: IndexFile.headerBytes)
        guard header == IndexFile.header(saved.id) else {
            throw IndexFileError(description: "the file has the wrong header")
        }
        var reader = IndexFileReader(removed: removed, compactions: compactions, last: saved.last)
        var crc = header.withUnsafeBytes { CRC32C.extend(0, with: $0) }
        var offset = IndexFile.headerBytes
        while true {
            let head = try file.read(at: offset, count: IndexFile.blockHeadBytes)
            guard head.count == IndexFile.blockHeadBytes else {
                throw IndexFileError(description: "the file is truncated")
            }
            let length = Int(head.number(at: 0))
            offset += IndexFile.blockHeadBytes
            guard length <= size - offset else {
                throw IndexFileError(description: "the file is truncated")
            }
            let content = try file.read(at: offset, count: length == 0 ? 8 : length)
            crc = content.withUnsafeBytes { CRC32C.extend(crc, with: $0) }
            guard crc == head.number(at: 4) else {
                throw IndexFileError(description: "the checksum at \(offset) is wrong")
            }
            if length == 0 {
                guard content == withUnsafeBytes(of: reader.keys.littleEndian, { Array($0) })
                else { throw IndexFileError(description: "the file has the wrong number of keys") }
                return reader.builder.finish()
            }
            try reader.read(content)
            ProcessedBytes.add(length)
            offset += length
        }
    }

    private init(removed: RemovedRevisions, compactions: [Int64], last: Int64) {
        self.compactions = compactions
        self.removed = removed
        self.last = last
    }

    /// Reads the leaves of a block whose checksum is valid. Their content is validated as well,
    /// because the index trusts the memory of its leaves.
    private mutating func read(_ block: [UInt8]) throws(IndexFileError) {
        let isValid = block.withUnsafeBytes { bytes in
            var input = BlockInput(rest: bytes)
            while !input.rest.isEmpty {
                guard let leaf = input.leaf(upTo: last) else { return false }
                keys += UInt64(leaf.node.count)
                guard complete(leaf, from: &input) else { return false }
                guard builder.append(leaf) else { return discard(leaf, from: leaf.node.count) }
            }
            return true
        }
        guard isValid else { throw IndexFileError(description: "a block is invalid") }
    }

    /// Reads the long keys and the older revisions that the entries of a leaf refer to, and drops
    /// the revisions that compactions have removed. If the input is invalid, frees the leaf and
    /// returns false.
    private mutating func complete(_ leaf: IndexLeaf, from input: inout BlockInput) -> Bool {
        let checksAll = !removed.isEmpty
        var slot = 0
        while slot < leaf.node.count {
            if leaf.isExternal(slot) {
                guard let key = input.number().flatMap({ input.bytes($0) }),
                    leaf.fits(external: key, at: slot)
                else { return discard(leaf, from: slot) }
                leaf.storeExternal(key, at: slot)
            }
            if leaf.flags(slot).contains(.past) {
                guard let past = input.past(before: leaf.state(slot).revision, without: removed)
                else { return discard(leaf, from: slot + 1) }
                restore(past, of: slot, in: leaf)
            }
            if checksAll, removed.contains(leaf.state(slot).revision) {
                // Compactions remove the oldest revisions of a key first.
                if leaf.flags(slot).contains(.past) { return discard(leaf, from: slot + 1) }
                leaf.remove(slot)
            } else if leaf.flags(slot).intersection([.tombstone, .past]) == .tombstone,
                compactions.contains(leaf.main(slot))
            {
                leaf.remove(slot)
            } else {
                slot += 1
            }
        }
        guard leaf.isSorted else { return discard(leaf, from: slot) }
        leaf.node.summary = leaf.computeSummary()
        return true
    }

    private mutating func restore(_ past: KeyIndex, of slot: Int, in leaf: IndexLeaf) {
        let saved = leaf.state(slot)
        var state = saved
        state.past = past.isEmpty ? KeyIndexTable.none : builder.pasts.make()
        if !past.isEmpty { builder.pasts[state.past] = past }
        let isReplaced = leaf.replace(slot, saved, with: state)
        precondition(isReplaced, "the state is not longer than before")
    }

    /// Frees an invalid leaf, and returns false. The entries from `slot` on are skipped, because
    /// they still contain addresses of the process that saved the file.
    private func discard(_ leaf: IndexLeaf, from slot: Int) -> Bool {
        leaf.node.count = slot
        TreeIndex.free(leaf.node)
        return false
    }
}

/// The unread part of a block. Its methods return `nil` if the content is invalid.
private struct BlockInput {
    var rest: UnsafeRawBufferPointer

    mutating func bytes(_ count: UInt64) -> UnsafeRawBufferPointer? {
        guard count <= rest.count else { return nil }
        defer { rest = UnsafeRawBufferPointer(rebasing: rest[Int(count)...]) }
        return UnsafeRawBufferPointer(rebasing: rest[..<Int(count)])
    }

    mutating func number() -> UInt64? {
        guard let last = rest.firstIndex(where: { $0 < 0x80 }),
            var start = bytes(UInt64(last + 1))?.baseAddress
        else { return nil }
        return Varint.read(&start)
    }

    /// Reads a leaf into new memory. Returns `nil` if it is invalid, or has a main revision above
    /// `last`.
    mutating func leaf(upTo last: Int64) -> IndexLeaf? {
        guard let slotsEnd = number(), let entriesStart = number(),
            slotsEnd >= IndexNode.headerBytes, slotsEnd <= entriesStart,
            entriesStart <= IndexNode.byteCount, let slots = bytes(slotsEnd),
            let entries = bytes(UInt64(IndexNode.byteCount) - entriesStart)
        else { return nil }
        let node = IndexNode.make(level: 0)
        let memory = UnsafeMutableRawBufferPointer(start: node.base, count: IndexNode.byteCount)
        memory.copyMemory(from: slots)
        UnsafeMutableRawBufferPointer(rebasing: memory.suffix(entries.count))
            .copyMemory(from: entries)
        guard node.isLeaf, node.slotsEnd == slotsEnd, node.entriesStart == entriesStart,
            IndexLeaf(node).hasValidLayout(upTo: last)
        else {
            node.deallocate()
            return nil
        }
        return IndexLeaf(node)
    }

    /// Reads the older revisions of a key, which must ascend and be before `newest`. Drops the
    /// oldest ones as far as they are in `removed`.
    mutating func past(before newest: Revision, without removed: RemovedRevisions) -> KeyIndex? {
        guard let count = number() else { return nil }
        var past = KeyIndex()
        var last: Revision?
        for _ in 0..<count {
            guard let main = number().flatMap({ Int64(exactly: $0) }), let sub = number() else {
                return nil
            }
            let next = PastRevision(
                main: main, sub: UInt32(truncatingIfNeeded: sub >> 1), isTombstone: sub & 1 == 1)
            guard next.revision < newest, last.map({ $0 < next.revision }) ?? true
            else { return nil }
            last = next.revision
            if !past.isEmpty || !removed.contains(next.revision) { past.append(next) }
        }
        return past
    }
}

extension [UInt8] {
    fileprivate func number(at position: Int) -> UInt32 {
        withUnsafeBytes {
            UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: position, as: UInt32.self))
        }
    }
}
