//  Keys of changed nodes.

import RuntimeCore

/// A key in memory owned elsewhere: a mapped page or a transaction's arena.
struct KeyReference: Sendable {
    let address: UInt
    let count: Int

    init(address: UInt, count: Int) {
        self.address = address
        self.count = count
    }

    /// Refers to `buffer`, which must not be empty. The file format has no empty keys.
    init(_ buffer: UnsafeRawBufferPointer) {
        address = UInt(bitPattern: buffer.baseAddress)
        count = buffer.count
    }

    var pointer: UnsafeRawPointer { UnsafeRawPointer(bitPattern: address)! }

    static func compare(_ left: KeyReference, _ right: KeyReference) -> Int {
        KeyOrder.compare(left.pointer, left.count, right.pointer, right.count)
    }
}
