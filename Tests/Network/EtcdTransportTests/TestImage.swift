//  A database image that tests can delay and truncate.

import EtcdTransport
import RuntimeCore
import Synchronization
import TestSupport

final class TestImage: DatabaseImage {
    enum Failure: Error { case unreadable }

    let imageBytes: Int
    /// Reads beyond this size fail.
    private let readableBytes: Int
    private let gate: Latch?
    private let seed: UInt64
    private let highest = Atomic<Int>(0)

    init(bytes: Int, seed: UInt64 = 1, readable: Int = .max, gate: Latch? = nil) {
        imageBytes = bytes
        readableBytes = readable
        self.gate = gate
        self.seed = seed
    }

    /// The end of the data that was read.
    var readBytes: Int { highest.load(ordering: .sequentiallyConsistent) }

    func readImage(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws -> Int {
        gate?.wait()
        if offset + buffer.count > readableBytes { throw Failure.unreadable }
        // Shorter than requested, as reads can be.
        let count = buffer.count > 1 ? buffer.count * 2 / 3 : buffer.count
        for place in 0..<count { buffer[place] = Self.byte(at: offset + place, seed) }
        _ = highest.max(offset + count, ordering: .sequentiallyConsistent)
        return count
    }

    var content: [UInt8] { (0..<imageBytes).map { Self.byte(at: $0, seed) } }

    private static func byte(at place: Int, _ seed: UInt64) -> UInt8 {
        UInt8(truncatingIfNeeded: (UInt64(place) &+ seed) &* 0x9E37_79B9_7F4A_7C15 >> 56)
    }
}
