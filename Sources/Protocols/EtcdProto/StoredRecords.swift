//  Records of long responses. They stay where they are stored until they are sent.

package import RuntimeCore

/// A list of references to encoded `KeyValue`s in the memory of an owner, such as a committed state
/// of the database. Each reference takes 16 bytes.
package struct StoredRecords: Sendable {
    private struct Place {
        /// The address of the record in the owner's memory, or the index of a copied record.
        let address: UInt
        let count: UInt32
        let isCopy: Bool
    }

    private let owner: any AnyObject & Sendable
    private var places: [Place] = []
    private var copies: [Bytes] = []
    private var copiedBytes = 0
    /// The size of all records with tag and length.
    package private(set) var encodedBytes = 0

    /// Creates an empty list.
    ///
    /// - Parameter owner: retained, so that its memory stays valid.
    package init(owner: any AnyObject & Sendable) { self.owner = owner }

    package var count: Int { places.count }

    /// The heap memory that the list retains.
    package var memoryBytes: Int { places.capacity * MemoryLayout<Place>.stride + copiedBytes }

    package mutating func reserve(count: Int) { places.reserveCapacity(count) }

    subscript(index: Int) -> StoredBytes {
        let place = places[index]
        if place.isCopy { return .heap(copies[Int(place.address)]) }
        return .inPlace(owner: owner, address: place.address, count: Int(place.count))
    }

    /// Appends a record in the owner's memory. It must not change while the owner exists.
    package mutating func append(inPlace record: UnsafeRawBufferPointer) {
        append(UInt(bitPattern: record.baseAddress), record.count, isCopy: false)
    }

    /// Appends a record that is stored elsewhere.
    package mutating func append(_ record: Bytes) {
        append(UInt(copies.count), record.count, isCopy: true)
        copies.append(record)
        copiedBytes += record.count
    }

    private mutating func append(_ address: UInt, _ count: Int, isCopy: Bool) {
        places.append(Place(address: address, count: UInt32(count), isCopy: isCopy))
        encodedBytes += FrameHead(field: 1, count: count).count + count
    }

    package func withRecord<Result>(
        _ index: Int, _ body: (UnsafeRawBufferPointer) -> Result
    ) -> Result {
        let place = places[index]
        if place.isCopy { return copies[Int(place.address)].withUnsafeBytes(body) }
        return withExtendedLifetime(owner) {
            body(
                UnsafeRawBufferPointer(
                    start: UnsafeRawPointer(bitPattern: place.address), count: Int(place.count)))
        }
    }
}

/// The tag and the length before an element of a list.
struct FrameHead {
    /// The encoded tag and length, packed little-endian: the first byte is the lowest one.
    private var bytes: UInt64
    private(set) var count: Int

    /// Encodes a tag and a length.
    ///
    /// - Parameters:
    ///   - field: below 16, so that the tag takes one byte.
    ///   - length: less than 4 GiB.
    init(field: Int, count length: Int) {
        bytes = UInt64(field << 3 | 2)
        count = 1
        var rest = UInt64(length)
        while rest >= 0x80 {
            bytes |= (rest & 0x7F | 0x80) << (8 * count)
            rest >>= 7
            count += 1
        }
        bytes |= rest << (8 * count)
        count += 1
    }

    func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        Swift.withUnsafeBytes(of: bytes.littleEndian) { bytes in
            body(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
        }
    }
}
