//  CRC-32C by the processor's instruction and by tables.

import TestSupport
import Testing

@testable import RuntimeCore

@Suite(.oneAtATime) struct ChecksumTests {
    @Test("the check values of RFC 3720 B.4")
    func knownValues() {
        #expect(CRC32C.checksum(Bytes(Array(repeating: 0, count: 32))) == 0x8A91_36AA)
        #expect(CRC32C.checksum(Bytes(Array(repeating: 0xFF, count: 32))) == 0x62A8_AB43)
        #expect(CRC32C.checksum(Bytes(Array(0..<32))) == 0x46DD_794E)
    }

    @Test("instruction and tables agree at every length and alignment")
    func agreement() {
        var random = RandomSource(seed: 1)
        let bytes = Bytes((0..<80).map { _ in UInt8(random.below(256)) })
        for start in 0..<8 {
            for end in start...bytes.count {
                let crc = UInt32(truncatingIfNeeded: random.next())
                let part = bytes[start..<end]
                let expected = part.withUnsafeBytes { CRC32C.extendByTables(crc, with: $0) }
                #expect(CRC32C.extend(crc, with: part) == expected)
            }
        }
    }

    @Test("instruction and tables agree on data that the instruction processes in lanes")
    func lanes() {
        var random = RandomSource(seed: 2)
        let bytes = Bytes((0..<100_000).map { _ in UInt8(random.below(256)) })
        for size in [256, 768, 1_024, 1_536, 4_096]
            + stride(from: 8_192, to: bytes.count, by: 8_192)
        {
            for count in [size - 1, size, size + 9] {
                let crc = UInt32(truncatingIfNeeded: random.next())
                let part = bytes.dropFirst(count % 5).prefix(count)
                let expected = part.withUnsafeBytes { CRC32C.extendByTables(crc, with: $0) }
                #expect(CRC32C.extend(crc, with: part) == expected)
            }
        }
    }
}
