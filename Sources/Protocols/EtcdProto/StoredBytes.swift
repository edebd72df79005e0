//  A record that a response refers to without copying it.

package import RuntimeCore

/// Immutable bytes, either on the heap or in the memory of an owner, such as a committed state of
/// the database. Equality, order and hash depend on the content only.
package enum StoredBytes: Sendable {
    case heap(Bytes)
    case inPlace(owner: any AnyObject & Sendable, address: UInt, count: Int)

    /// The memory of an array besides its elements.
    private static let arrayBytes = 48

    /// Refers to bytes that do not change while `owner` exists.
    package init(inPlace bytes: UnsafeRawBufferPointer, owner: any AnyObject & Sendable) {
        self = .inPlace(
            owner: owner, address: UInt(bitPattern: bytes.baseAddress), count: bytes.count)
    }

    package var count: Int {
        switch self {
        case .heap(let bytes): bytes.count
        case .inPlace(_, _, let count): count
        }
    }

    package var isInPlace: Bool { if case .inPlace = self { true } else { false } }

    /// The heap memory that this value retains.
    package var memoryBytes: Int { isInPlace ? 0 : count + Self.arrayBytes }

    /// The content, which is copied if it is in place.
    package var bytes: Bytes {
        if case .heap(let bytes) = self { return bytes }
        return withUnsafeBytes { Bytes(Array($0)) }
    }

    package subscript(range: Range<Int>) -> StoredBytes {
        switch self {
        case .heap(let bytes): return .heap(bytes[range])
        case .inPlace(let owner, let address, let count):
            precondition(range.upperBound <= count)
            return .inPlace(
                owner: owner, address: address + UInt(range.lowerBound), count: range.count)
        }
    }

    /// Calls `body` with the content. The pointer is valid only during the call.
    package func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        switch self {
        case .heap(let bytes): bytes.withUnsafeBytes(body)
        case .inPlace(let owner, let address, let count):
            withExtendedLifetime(owner) {
                body(
                    UnsafeRawBufferPointer(
                        start: UnsafeRawPointer(bitPattern: address), count: count))
            }
        }
    }

    package func append(to output: inout [UInt8]) {
        withUnsafeBytes { output.append(contentsOf: $0) }
    }
}

extension StoredBytes: Hashable, RadixKey {
    package func word(at level: Int) -> UInt64 { withUnsafeBytes { Bytes.word(of: $0, at: level) } }

    package static func continues(after word: UInt64) -> Bool { Bytes.continues(after: word) }

    package static func == (left: StoredBytes, right: StoredBytes) -> Bool {
        left.count == right.count && left.compare(to: right) == 0
    }

    package static func < (left: StoredBytes, right: StoredBytes) -> Bool {
        left.compare(to: right) < 0
    }

    package func hash(into hasher: inout Hasher) { withUnsafeBytes { hasher.combine(bytes: $0) } }

    private func compare(to other: StoredBytes) -> Int {
        withUnsafeBytes { own in other.withUnsafeBytes { Int(KeyOrder.compare(own, $0)) } }
    }
}
