//  Replaces bytes by their escapes, for JSON, Go's quoted strings, URLs and hexadecimal output.

/// A table with the text that stands for each byte.
///
/// Real values mix quotes, letters and other scripts, so a branch for each byte would often be
/// mispredicted. The table needs none, and a block without escapes is copied as a whole.
package struct ByteEscapes: Sendable {
    private typealias Vector = SIMD16<UInt8>

    private static var blockBytes: Int { 64 }

    /// For each byte, up to seven bytes of text from the low end on, and their number at the top.
    private let texts: [UInt64]
    private let spaces = Vector(repeating: 0x20)
    /// The bytes from the space on that have an escape; `nil` if there are too many to search for.
    private let searched: (Vector, Vector, Vector, Vector, Vector)?

    /// - Parameter escape: returns up to seven bytes of text; `nil` if the byte stands for itself.
    package init(_ escape: (UInt8) -> String?) {
        var texts: [UInt64] = []
        var escaped: [UInt8] = []
        for byte in UInt8.min ... .max {
            let text: [UInt8] = escape(byte).map { Array($0.utf8) } ?? [byte]
            precondition(text.count < 8, "An escape has at most seven bytes.")
            texts.append(
                text.reversed().reduce(0) { $0 << 8 | UInt64($1) } | UInt64(text.count) << 56)
            if byte >= 0x20, text != [byte] { escaped.append(byte) }
        }
        self.texts = texts
        func vector(_ place: Int) -> Vector {
            Vector(repeating: place < escaped.count ? escaped[place] : 0)
        }
        searched =
            escaped.count > 5 ? nil : (vector(0), vector(1), vector(2), vector(3), vector(4))
    }

    /// Returns the number of bytes that `append` appends.
    package func count(of text: UnsafeRawBufferPointer) -> Int {
        texts.withUnsafeBufferPointer { texts in
            var count = 0
            var position = 0
            while position < text.count {
                let end = min(position + Self.blockBytes, text.count)
                if isPlainBlock(text, at: position) {
                    count &+= Self.blockBytes
                    position = end
                }
                while position < end {
                    count &+= Int(truncatingIfNeeded: texts[Int(text[position])] >> 56)
                    position &+= 1
                }
            }
            return count
        }
    }

    package func append(_ text: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        output.append(converting: text, growth: 8 * Self.blockBytes) { position, target in
            if isPlainBlock(text, at: position) {
                target.copyMemory(from: text.baseAddress! + position, byteCount: Self.blockBytes)
                return (Self.blockBytes, Self.blockBytes)
            }
            let count = min(Self.blockBytes, text.count - position)
            return (count, write(text.baseAddress! + position, count: count, to: target))
        }
    }

    package func escaped(_ text: Bytes) -> Bytes {
        var output: [UInt8] = []
        text.withUnsafeBytes { append($0, to: &output) }
        return Bytes(output)
    }

    /// Writes the texts of some bytes, and returns their length. May overwrite eight bytes more.
    private func write(_ bytes: UnsafeRawPointer, count: Int, to start: UnsafeMutableRawPointer)
        -> Int
    {
        texts.withUnsafeBufferPointer { texts in
            var (next, target) = (bytes, start)
            while next != bytes + count {
                let entry = texts[Int(next.load(as: UInt8.self))]
                target.storeBytes(of: entry.littleEndian, as: UInt64.self)
                target += Int(truncatingIfNeeded: entry >> 56)
                next += 1
            }
            return target - start
        }
    }

    /// Returns whether a whole block begins at `position`, and has no byte with an escape.
    private func isPlainBlock(_ text: UnsafeRawBufferPointer, at position: Int) -> Bool {
        guard let searched, position <= text.count &- Self.blockBytes else { return false }
        var offset = 0
        while offset < Self.blockBytes {
            let bytes = text.loadUnaligned(fromByteOffset: position &+ offset, as: Vector.self)
            let found =
                (bytes .< spaces) .| (bytes .== searched.0) .| (bytes .== searched.1)
                .| (bytes .== searched.2) .| (bytes .== searched.3) .| (bytes .== searched.4)
            let (low, high) = unsafeBitCast(found, to: (UInt64, UInt64).self)
            if low | high != 0 { return false }
            offset &+= Vector.scalarCount
        }
        return true
    }
}

extension [UInt8] {
    /// Appends a converted text, which is collected in a buffer on the stack. Appending each part
    /// by itself would take longer than converting it.
    ///
    /// - Parameters:
    ///   - growth: the most bytes that one call of `convert` overwrites; at most 512.
    ///   - convert: reads at least one byte at `position`, and writes to `target`.
    @inlinable
    package mutating func append(
        converting text: UnsafeRawBufferPointer, growth: Int,
        _ convert: (_ position: Int, _ target: UnsafeMutableRawPointer) -> (read: Int, written: Int)
    ) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 1_024) { buffer in
            var position = 0
            while position < text.count {
                var used = 0
                while position < text.count, used &+ growth <= buffer.count {
                    let (read, written) = convert(position, buffer.baseAddress! + used)
                    position &+= read
                    used &+= written
                }
                append(contentsOf: UnsafeBufferPointer(start: buffer.baseAddress, count: used))
            }
        }
    }
}
