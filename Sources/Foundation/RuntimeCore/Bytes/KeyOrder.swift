//  Compares keys eight bytes at a time. This is the inner loop of every search in an index, a
//  database page or a buffer of writes. Calling `memcmp` takes 1.5 times as long, and a call that
//  is not inlined even longer.

/// The bytewise order of keys, in which a prefix precedes longer keys.
@usableFromInline
package enum KeyOrder {
    /// Returns a negative number, zero or a positive number if `left` is before, equal to or after
    /// `right`.
    @inlinable @inline(__always)
    package static func compare(
        _ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer
    ) -> Int {
        guard let a = left.baseAddress, let b = right.baseAddress else {
            return left.count - right.count
        }
        return compare(a, left.count, b, right.count)
    }

    @inlinable @inline(__always)
    package static func compare(
        _ left: UnsafeRawPointer, _ leftCount: Int, _ right: UnsafeRawPointer, _ rightCount: Int
    ) -> Int {
        let common = min(leftCount, rightCount)
        var offset = 0
        if common < 8 {
            while offset < common {
                let a = left.load(fromByteOffset: offset, as: UInt8.self)
                let b = right.load(fromByteOffset: offset, as: UInt8.self)
                if a != b { return a < b ? -1 : 1 }
                offset += 1
            }
            return leftCount - rightCount
        }
        while offset <= common - 8 {
            let difference = compareWord(left, right, offset)
            if difference != 0 { return difference }
            offset += 8
        }
        // The final word overlaps bytes that are known to be equal, which has no effect.
        let difference = offset == common ? 0 : compareWord(left, right, common - 8)
        return difference != 0 ? difference : leftCount - rightCount
    }

    @inlinable @inline(__always)
    static func compareWord(
        _ left: UnsafeRawPointer, _ right: UnsafeRawPointer, _ offset: Int
    ) -> Int {
        let a = left.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
        let b = right.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
        if a == b { return 0 }
        return UInt64(bigEndian: a) < UInt64(bigEndian: b) ? -1 : 1
    }

    /// Returns eight bytes from `start` on as a number, padded with zeros. Such numbers order as
    /// the keys do, and decide most comparisons without access to the keys.
    @inlinable @inline(__always)
    package static func prefix(_ key: UnsafeRawBufferPointer, from start: Int = 0) -> UInt64 {
        let count = key.count - start
        if count >= 8 {
            return UInt64(bigEndian: key.loadUnaligned(fromByteOffset: start, as: UInt64.self))
        }
        if count <= 0 { return 0 }
        var value: UInt64 = 0
        for position in start..<key.count { value = value << 8 | UInt64(key[position]) }
        return value << UInt64((8 - count) * 8)
    }
}
