//  The writes to one bucket since the last commit, in key order. Stored in small sorted blocks, so
//  that appending and inserting move at most one block.

import RuntimeCore

/// A write of a value, or of `nil` for a deletion.
struct Write: Sendable {
    /// The first eight bytes of the key as a big-endian number (padded with zeros). Decides nearly
    /// all comparisons without accessing the key.
    let prefix: UInt64
    let key: Bytes
    let value: Bytes?
}

/// A sorted map from keys to their last writes.
///
/// It is a value type whose blocks are copied on write. So a scan can take a copy of the map
/// cheaply, and each later change makes the writer copy at most one block.
struct OrderedWrites: Sendable {
    /// The position of a write; the end is one block after the last.
    struct Position {
        var block: Int
        var index: Int
    }

    private static let blockMax = 256

    /// The writes in blocks. No block is empty, and keys ascend strictly within and across blocks.
    private(set) var blocks: [[Write]] = []
    private(set) var count = 0

    var start: Position { Position(block: 0, index: 0) }

    /// Returns the write at `position`, or `nil` at the end.
    func write(at position: Position) -> Write? {
        position.block < blocks.count ? blocks[position.block][position.index] : nil
    }

    func position(after position: Position) -> Position {
        position.index + 1 < blocks[position.block].count
            ? Position(block: position.block, index: position.index + 1)
            : Position(block: position.block + 1, index: 0)
    }

    /// Returns the last write of `key`.
    func find(_ key: UnsafeRawBufferPointer, prefix: UInt64) -> Write? {
        let (position, found) = search(key, prefix: prefix)
        return found ? blocks[position.block][position.index] : nil
    }

    /// Returns the first position whose key is not less than `key`.
    func lowerBound(_ key: UnsafeRawBufferPointer) -> Position {
        search(key, prefix: KeyOrder.prefix(key)).position
    }

    /// Adds a write and replaces an earlier one of the same key.
    mutating func set(_ write: Write) {
        guard let last = blocks.last?.last else {
            startBlock(with: write)
            return
        }
        if KeyOrder.precedes(last, write) {
            append(write)
            return
        }
        let (position, found) = write.key.withUnsafeBytes { search($0, prefix: write.prefix) }
        if found {
            blocks[position.block][position.index] = write
        } else {
            insert(write, at: position)
        }
    }

    private mutating func startBlock(with write: Write) {
        var block: [Write] = []
        block.reserveCapacity(OrderedWrites.blockMax)
        block.append(write)
        blocks.append(block)
        count += 1
    }

    private mutating func append(_ write: Write) {
        let last = blocks.count - 1
        if blocks[last].count == OrderedWrites.blockMax {
            startBlock(with: write)
        } else {
            blocks[last].append(write)
            count += 1
        }
    }

    private mutating func insert(_ write: Write, at position: Position) {
        precondition(position.block < blocks.count, "an insertion at the end is an append")
        var position = position
        if position.index == 0, position.block > 0 {
            // Append to the previous block if possible, so that ascending insertions fill blocks
            // instead of splitting them.
            if blocks[position.block - 1].count < OrderedWrites.blockMax {
                blocks[position.block - 1].append(write)
                count += 1
                return
            }
        }
        if blocks[position.block].count == OrderedWrites.blockMax {
            let half = OrderedWrites.blockMax / 2
            let upper = Array(blocks[position.block][half...])
            blocks[position.block].removeSubrange(half...)
            blocks.insert(upper, at: position.block + 1)
            if position.index > half {
                position = Position(block: position.block + 1, index: position.index - half)
            }
        }
        blocks[position.block].insert(write, at: position.index)
        count += 1
    }

    /// Returns the first position whose key is not less than `key`, and whether it is equal.
    private func search(_ key: UnsafeRawBufferPointer, prefix: UInt64) -> (
        position: Position, found: Bool
    ) {
        // Find the first block whose last key is not less than the key.
        var low = 0
        var high = blocks.count
        while low < high {
            let middle = (low + high) / 2
            let last = blocks[middle][blocks[middle].count - 1]
            if KeyOrder.compare(last, key, prefix: prefix) < 0 {
                low = middle + 1
            } else {
                high = middle
            }
        }
        guard low < blocks.count else { return (Position(block: low, index: 0), false) }
        let block = low
        return blocks[block].withUnsafeBufferPointer { writes in
            var low = 0
            var high = writes.count
            while low < high {
                let middle = (low + high) / 2
                if KeyOrder.compare(writes[middle], key, prefix: prefix) < 0 {
                    low = middle + 1
                } else {
                    high = middle
                }
            }
            let found = KeyOrder.compare(writes[low], key, prefix: prefix) == 0
            return (Position(block: block, index: low), found)
        }
    }
}

/// Comparisons of writes with keys. They are always inlined, because they are on the hot path and
/// the optimizer does not inline them by itself (see KeyOrder.swift).
extension KeyOrder {
    @inline(__always)
    static func compare(_ write: Write, _ key: UnsafeRawBufferPointer, prefix: UInt64) -> Int {
        if write.prefix != prefix { return write.prefix < prefix ? -1 : 1 }
        return write.key.withUnsafeBytes { compare($0, key) }
    }

    @inline(__always)
    static func precedes(_ left: Write, _ right: Write) -> Bool {
        if left.prefix != right.prefix { return left.prefix < right.prefix }
        return right.key.withUnsafeBytes { compare(left, $0, prefix: right.prefix) < 0 }
    }
}
