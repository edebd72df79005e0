//  An immutable slice of bytes, used by all codecs and messages. Members are inlinable where a
//  measurement showed that other modules do not specialise them otherwise. `@inlinable` takes
//  effect only together with `@usableFromInline` on the type and on the members that it touches.

import Glibc

/// An immutable run of bytes that shares its storage with the buffer it was cut from.
///
/// Slicing never copies; equality, order and hash depend on the content only. `Sendable` because
/// the storage is an immutable array value.
@usableFromInline
package struct Bytes: Sendable {
    @usableFromInline package let storage: [UInt8]
    /// Invariant: `0 <= start <= end <= storage.count`.
    @usableFromInline package let start: Int
    @usableFromInline package let end: Int

    /// An empty slice. It is computed, because each access to a stored constant would check its
    /// initialisation and retain it.
    @inlinable
    package static var empty: Bytes { Bytes(storage: [], start: 0, end: 0) }

    package init(_ array: [UInt8]) {
        storage = array
        start = 0
        end = array.count
    }

    package init(_ text: String) {
        self.init(Array(text.utf8))
    }

    package init(_ text: Substring) {
        self.init(Array(text.utf8))
    }

    @inlinable
    init(storage: [UInt8], start: Int, end: Int) {
        self.storage = storage
        self.start = start
        self.end = end
    }

    @inlinable
    package var count: Int { end - start }
    @inlinable
    package var isEmpty: Bool { end == start }

    /// The byte at `position`, counted from the start of this slice.
    @inlinable
    package subscript(position: Int) -> UInt8 {
        precondition(position >= 0 && position < count)
        return storage[start + position]
    }

    /// The bytes of `range`, counted from the start of this slice, without a copy.
    @inlinable
    package subscript(range: Range<Int>) -> Bytes {
        precondition(range.lowerBound >= 0 && range.upperBound <= count)
        return Bytes(
            storage: storage, start: start + range.lowerBound, end: start + range.upperBound)
    }

    package func dropFirst(_ number: Int) -> Bytes { self[min(number, count)..<count] }
    package func prefix(_ number: Int) -> Bytes { self[0..<min(number, count)] }

    /// The content as an array. This copies the bytes, unless the slice covers its whole storage.
    package var array: [UInt8] {
        start == 0 && end == storage.count ? storage : Array(storage[start..<end])
    }

    /// The content as text; invalid UTF-8 becomes U+FFFD.
    package var text: String {
        withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the position of the first `byte` from `from` on.
    @inlinable
    package func firstIndex(of byte: UInt8, from: Int = 0) -> Int? {
        withUnsafeBytes { $0.position(of: byte, from: from) }
    }

    /// Returns whether the content equals `text`. Unlike `== Bytes(text)`, it allocates no memory.
    package func equals(_ text: String) -> Bool {
        guard count == text.utf8.count else { return false }
        var text = text
        return text.withUTF8 { text in
            withUnsafeBytes { KeyOrder.compare($0, UnsafeRawBufferPointer(text)) == 0 }
        }
    }

    /// Calls `body` with the content, without a copy. The pointer is valid only during the call.
    @inlinable
    package func withUnsafeBytes<Result, Failure: Error>(
        _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try storage.withUnsafeBufferPointer { buffer throws(Failure) in
            try body(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(buffer)[start..<end]))
        }
    }
}

extension Bytes: Equatable, Hashable, Comparable {
    @usableFromInline
    package static func == (left: Bytes, right: Bytes) -> Bool {
        left.count == right.count && compare(left, right) == 0
    }

    @usableFromInline
    package static func < (left: Bytes, right: Bytes) -> Bool {
        let order = compare(left, right)
        return order != 0 ? order < 0 : left.count < right.count
    }

    /// Compares both slices up to the length of the shorter one, with the result of `memcmp`.
    private static func compare(_ left: Bytes, _ right: Bytes) -> CInt {
        left.withUnsafeBytes { a in
            right.withUnsafeBytes { b in
                let count = min(a.count, b.count)
                guard count > 0, let first = a.baseAddress, let second = b.baseAddress else {
                    return 0
                }
                return memcmp(first, second, count)
            }
        }
    }

    @usableFromInline
    package func hash(into hasher: inout Hasher) {
        withUnsafeBytes { hasher.combine(bytes: $0) }
    }
}

extension Bytes: ExpressibleByArrayLiteral, CustomStringConvertible {
    @usableFromInline
    package init(arrayLiteral elements: UInt8...) { self.init(elements) }

    @usableFromInline
    package var description: String { "Bytes(\(count))" }
}

extension UnsafeRawBufferPointer {
    /// Returns the position of the first `byte` from `from` on. `firstIndex(of:)` would look at one
    /// byte at a time.
    @usableFromInline
    package func position(of byte: UInt8, from: Int = 0) -> Int? {
        guard from < count, let baseAddress else { return nil }
        return memchr(baseAddress + from, CInt(byte), count - from).map {
            UnsafeRawPointer($0) - baseAddress
        }
    }
}

extension [UInt8] {
    package mutating func append(contentsOf bytes: Bytes) {
        bytes.withUnsafeBytes { append(contentsOf: $0) }
    }

    /// Appends a number in decimal, with leading zeros up to `width` digits.
    @inlinable
    package mutating func appendDecimal(_ number: UInt64, width: Int = 1) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Swift.max(width, 20)) { digits in
            var (rest, start) = (number, digits.count)
            while rest != 0 || digits.count - start < width {
                start -= 1
                digits[start] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10)
                rest /= 10
            }
            append(contentsOf: UnsafeBufferPointer(rebasing: digits[start...]))
        }
    }
}
