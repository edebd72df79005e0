//  Node names as dictionary keys, with direct access to their bytes: path lookups are the most
//  frequent operation, and generic code of another module would cost more than the lookup itself.

import RuntimeCore

/// One component of a path.
struct V2Name: Hashable {
    let bytes: Bytes

    init(_ bytes: Bytes) { self.bytes = bytes }

    /// Whether the name begins with `_`. Such nodes are omitted from listings, and from recursive
    /// watches of parent directories.
    var isHidden: Bool {
        bytes.start < bytes.end && bytes.storage[bytes.start] == UInt8(ascii: "_")
    }

    static func == (left: V2Name, right: V2Name) -> Bool { left.bytes.hasSameContent(right.bytes) }

    func hash(into hasher: inout Hasher) {
        bytes.withBuffer { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
    }
}

extension Bytes {
    /// The character U+FFFD, which etcd writes for a byte that is not UTF-8.
    static let replacement: Bytes = Bytes("\u{FFFD}")

    var hasReplacementCharacter: Bool {
        var isFound: Bool = false
        withUnsafeBytes { text in
            UTF8Text.split(text, isSpecial: { $0 == 0xFFFD }) { _, after in
                if after == .character(0xFFFD) { isFound = true }
            }
        }
        return isFound
    }

    /// These bytes in storage of their own, so that they do not keep a larger buffer in memory.
    var compacted: Bytes { start == 0 && end == storage.count ? self : Bytes(array) }

    func withBuffer<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        storage.withUnsafeBufferPointer {
            body(UnsafeBufferPointer(rebasing: $0[start..<end]))
        }
    }

    func hasSameContent(_ other: Bytes) -> Bool {
        guard count == other.count else { return false }
        return withBuffer { left in
            other.withBuffer { Self.commonPrefix(left, $0) == left.count }
        }
    }

    /// Whether the bytes begin with `prefix`.
    func hasPrefix(_ prefix: Bytes) -> Bool {
        withBuffer { text in
            prefix.withBuffer { Self.commonPrefix(text, $0) == $0.count }
        }
    }

    /// Returns the number of equal bytes at the beginning.
    private static func commonPrefix(
        _ left: UnsafeBufferPointer<UInt8>, _ right: UnsafeBufferPointer<UInt8>
    ) -> Int {
        let count = min(left.count, right.count)
        let a = UnsafeRawBufferPointer(left)
        let b = UnsafeRawBufferPointer(right)
        var position = 0
        while position + 8 <= count {
            let difference =
                a.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian
                ^ b.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian
            if difference != 0 { return position + difference.trailingZeroBitCount / 8 }
            position += 8
        }
        while position < count, left[position] == right[position] { position += 1 }
        return position
    }
}
