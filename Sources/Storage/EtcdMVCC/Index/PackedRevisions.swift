//  A compact list of revisions.

import Protobuf

/// A queue of ascending revisions that takes two to four bytes for each.
///
/// The bytes are divided into blocks, so that a revision can be found by binary search. A block
/// begins with its base, which is the main revision of its first entry, and is padded with zeros.
/// An entry is `(distance from the base << 2 | flags) + 1`, followed by the sub revision if a flag
/// says so. All numbers are varints.
struct PackedRevisions {
    private static let blockBytes = 64
    private static let tombstoneFlag: UInt64 = 1
    private static let subFlag: UInt64 = 2

    private(set) var bytes: [UInt8] = []
    /// The offset of the first entry that has not been removed, or of its block.
    private var start = 0

    var isEmpty: Bool { bytes.isEmpty }
    var first: PastRevision? { isEmpty ? nil : entry(at: start).revision }

    /// Calls `body` with all revisions, oldest first.
    func forEach(_ body: (PastRevision) -> Void) {
        var offset = start
        while offset < bytes.count {
            let (revision, next) = entry(at: offset)
            body(revision)
            offset = next
        }
    }

    /// The newest revision with a main revision of at most `main`.
    func newest(at main: Int64) -> PastRevision? {
        var low = start / Self.blockBytes
        var high = (bytes.count - 1) / Self.blockBytes
        while low < high {
            let middle = (low + high + 1) / 2
            if base(at: middle * Self.blockBytes) <= main {
                low = middle
            } else {
                high = middle - 1
            }
        }
        var found: PastRevision?
        var offset = max(start, low * Self.blockBytes)
        while offset < bytes.count {
            let (revision, next) = entry(at: offset)
            if revision.main > main { break }
            found = revision
            offset = next
        }
        return found
    }

    /// Appends a revision. Its main revision must not be negative, or below that of the last one.
    mutating func append(_ revision: PastRevision) {
        let room = -bytes.count & (Self.blockBytes - 1)
        if room > 0, let distance = UInt32(exactly: revision.main - base(at: bytes.count)) {
            let end = bytes.count
            append(revision, distance: distance)
            if bytes.count - end <= room { return }
            bytes.removeLast(bytes.count - end)
        }
        bytes += repeatElement(0, count: room)
        bytes.appendVarint(UInt64(revision.main))
        append(revision, distance: 0)
    }

    /// Removes the oldest revision. The list must not be empty.
    mutating func removeFirst() {
        start = entry(at: start).next
        // Moves the remaining blocks only occasionally, so that removing all takes linear time.
        guard start > bytes.count / 2 else { return }
        let removed = start == bytes.count ? start : start - start % Self.blockBytes
        guard removed > 0 else { return }
        bytes = Array(bytes[removed...])
        start -= removed
    }

    private mutating func append(_ revision: PastRevision, distance: UInt32) {
        var flags = revision.isTombstone ? Self.tombstoneFlag : 0
        if revision.sub != 0 { flags |= Self.subFlag }
        bytes.appendVarint((UInt64(distance) << 2 | flags) + 1)
        if revision.sub != 0 { bytes.appendVarint(UInt64(revision.sub)) }
    }

    /// The base of the block that contains `offset`.
    private func base(at offset: Int) -> Int64 {
        var block = offset - offset % Self.blockBytes
        return Int64(number(at: &block))
    }

    /// Returns the entry at `offset`, and the offset of the next entry. If `offset` is the start of
    /// a block, the entry is the first one of that block.
    private func entry(at offset: Int) -> (revision: PastRevision, next: Int) {
        var next = offset
        let base = offset % Self.blockBytes == 0 ? Int64(number(at: &next)) : base(at: offset)
        let head = number(at: &next) - 1
        let revision = PastRevision(
            main: base + Int64(head >> 2),
            sub: head & Self.subFlag == 0 ? 0 : UInt32(number(at: &next)),
            isTombstone: head & Self.tombstoneFlag != 0)
        while next < bytes.count, next % Self.blockBytes != 0, bytes[next] == 0 { next += 1 }
        return (revision, next)
    }

    /// Reads a varint, and moves `offset` to its end.
    private func number(at offset: inout Int) -> UInt64 {
        bytes.withUnsafeBytes { buffer in
            var position = buffer.baseAddress! + offset
            defer { offset = position - buffer.baseAddress! }
            return Varint.read(&position)
        }
    }
}
