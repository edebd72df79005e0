//  The two checksums of etcd's files: CRC-32C (WAL, snapshots, hashes) and FNV-1a (the meta pages
//  of the database).

import CChecksum

/// The CRC-32C checksum (Castagnoli; reflected, with all ones as initial value and final xor).
///
/// `extend` continues a finished checksum with more data, which is how the WAL chains its records.
package enum CRC32C {
    /// Slicing-by-8 tables: table k advances a byte that stands k bytes before the end of a word.
    private static let tables: [[UInt32]] = {
        var first = [UInt32](repeating: 0, count: 256)
        for value in 0..<256 {
            var crc = UInt32(value)
            for _ in 0..<8 {
                crc = crc & 1 == 1 ? (crc >> 1) ^ 0x82F6_3B78 : crc >> 1
            }
            first[value] = crc
        }
        var all = [first]
        for level in 1..<8 {
            let previous = all[level - 1]
            all.append(previous.map { ($0 >> 8) ^ first[Int($0 & 0xFF)] })
        }
        return all
    }()
    private static let flat: [UInt32] = tables.flatMap { $0 }

    package static func checksum(_ bytes: Bytes) -> UInt32 { extend(0, with: bytes) }

    /// Returns the checksum of the data that `crc` covers, followed by `bytes`.
    package static func extend(_ crc: UInt32, with bytes: Bytes) -> UInt32 {
        bytes.withUnsafeBytes { extend(crc, with: $0) }
    }

    package static func extend(_ crc: UInt32, with buffer: UnsafeRawBufferPointer) -> UInt32 {
        #if arch(x86_64) || arch(arm64)
            if Instruction.isSupported { return ~Instruction.advance(~crc, over: buffer) }
        #endif
        return extendByTables(crc, with: buffer)
    }

    static func extendByTables(_ crc: UInt32, with buffer: UnsafeRawBufferPointer) -> UInt32 {
        flat.withUnsafeBufferPointer { table in
            var value = ~crc
            var offset = 0
            let count = buffer.count
            while count - offset >= 8 {
                let word = UInt64(
                    littleEndian: buffer.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
                let mixed = word ^ UInt64(value)
                value = table[7 * 256 + Int(mixed & 0xFF)]
                value ^= table[6 * 256 + Int((mixed >> 8) & 0xFF)]
                value ^= table[5 * 256 + Int((mixed >> 16) & 0xFF)]
                value ^= table[4 * 256 + Int((mixed >> 24) & 0xFF)]
                value ^= table[3 * 256 + Int((mixed >> 32) & 0xFF)]
                value ^= table[2 * 256 + Int((mixed >> 40) & 0xFF)]
                value ^= table[1 * 256 + Int((mixed >> 48) & 0xFF)]
                value ^= table[Int(mixed >> 56)]
                offset += 8
            }
            while offset < count {
                value = (value >> 8) ^ table[Int((value ^ UInt32(buffer[offset])) & 0xFF)]
                offset += 1
            }
            return ~value
        }
    }
}

extension CRC32C {
    /// A checksum of many short parts. It collects them, because long runs are three times faster.
    package struct Running: ~Copyable {
        private static var bufferBytes: Int { 16 << 10 }

        private var crc: UInt32 = 0
        private let buffer = UnsafeMutableRawPointer.allocate(byteCount: bufferBytes, alignment: 8)
        private var used = 0

        package init() {}

        deinit { buffer.deallocate() }

        /// The checksum of all parts so far.
        package var value: UInt32 {
            extend(crc, with: UnsafeRawBufferPointer(start: buffer, count: used))
        }

        package mutating func add(_ part: UnsafeRawBufferPointer) {
            guard let start = part.baseAddress else { return }
            if part.count > Self.bufferBytes &- used {
                crc = extend(value, with: part)
                used = 0
            } else {
                (buffer + used).copyMemory(from: start, byteCount: part.count)
                used &+= part.count
            }
        }
    }
}

#if arch(x86_64) || arch(arm64)
    /// Computes CRC-32C with the processor's instruction. It works on the raw CRC register, without
    /// the initial and final xor.
    private enum Instruction {
        static let isSupported = crc32c_is_supported()
        /// The size of each of the three parts (lanes) that are processed in parallel. They are
        /// short, so that a page of the database or a small write has several.
        private static var laneBytes: Int { 256 }

        /// A table for advancing a register over one lane of zeros: the result for each byte
        /// position of the register and each value of that byte.
        private static let laneTable: [UInt32] = {
            let zeros = [UInt8](repeating: 0, count: laneBytes)
            return (0..<4 * 256).map { place in
                crc32c_advance(UInt32(place % 256) << (place / 256 * 8), zeros, laneBytes)
            }
        }()

        /// Advances the register over `buffer`, three lanes at a time. The lanes can be combined
        /// because a CRC is linear: to get the register after two lanes, advance the register of
        /// the first lane over a lane of zeros, and xor the result with the register of the second
        /// lane.
        static func advance(_ register: UInt32, over buffer: UnsafeRawBufferPointer) -> UInt32 {
            guard var next = buffer.baseAddress else { return register }
            var register = register
            var rest = buffer.count
            if rest >= 3 * laneBytes {
                laneTable.withUnsafeBufferPointer { table in
                    func skipLane(_ register: UInt32) -> UInt32 {
                        table[Int(register & 0xFF)] ^ table[256 + Int(register >> 8 & 0xFF)]
                            ^ table[512 + Int(register >> 16 & 0xFF)]
                            ^ table[768 + Int(register >> 24)]
                    }
                    while rest >= 3 * laneBytes {
                        let lanes = crc32c_advance_lanes(register, next, laneBytes)
                        register = skipLane(skipLane(lanes.first) ^ lanes.second) ^ lanes.third
                        next += 3 * laneBytes
                        rest -= 3 * laneBytes
                    }
                }
            }
            return crc32c_advance(register, next, rest)
        }
    }
#endif

/// The 64-bit FNV-1a hash.
package enum FNV1a {
    package static func hash(_ buffer: UnsafeRawBufferPointer) -> UInt64 {
        var value: UInt64 = 0xCBF2_9CE4_8422_2325
        for byte in buffer {
            value = (value ^ UInt64(byte)) &* 0x100_0000_01B3
        }
        return value
    }
}
