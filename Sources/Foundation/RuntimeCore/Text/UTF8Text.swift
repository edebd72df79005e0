//  Finds the bytes of a text that are not valid UTF-8.

/// Validates UTF-8: shortest encodings, no surrogates, no values above U+10FFFF.
@usableFromInline
package enum UTF8Text {
    /// Divides a text into runs of ordinary characters, and what stands between them.
    ///
    /// - Parameters:
    ///   - isSpecial: returns whether a character outside of ASCII ends a run.
    ///   - body: receives each run, and then the special character or the invalid byte that ends
    ///     it. The last run has nothing after it, and may be empty like any other.
    @inlinable
    package static func split(
        _ text: UnsafeRawBufferPointer, isSpecial: (_ scalar: UInt32) -> Bool,
        _ body: (_ run: UnsafeRawBufferPointer, _ after: Irregular?) -> Void
    ) {
        var start = 0
        var position = 0
        while position < text.count {
            if text[position] < 0x80 {
                position = endOfASCII(in: text, from: position)
                continue
            }
            let (scalar, length) = character(in: text, at: position)
            if length > 1, !isSpecial(scalar) {
                position &+= length
                continue
            }
            body(
                UnsafeRawBufferPointer(rebasing: text[start..<position]),
                length > 1 ? .character(scalar) : .invalid(text[position]))
            position += length
            start = position
        }
        body(UnsafeRawBufferPointer(rebasing: text[start...]), nil)
    }

    /// What ends a run of `split`.
    @usableFromInline
    package enum Irregular: Equatable {
        case character(UInt32)
        case invalid(UInt8)
    }

    /// Returns `bytes` with each invalid byte replaced by U+FFFD, as in Go. Swift's own function
    /// replaces several bytes at once.
    package static func repaired(_ bytes: Bytes) -> String {
        var result = ""
        bytes.withUnsafeBytes { text in
            split(text, isSpecial: { _ in false }) { run, after in
                result += String(decoding: run, as: UTF8.self)
                if after != nil { result += "\u{FFFD}" }
            }
        }
        return result
    }

    /// Returns the position of the first byte from `start` on that is not ASCII, or the end.
    @inlinable
    package static func endOfASCII(in text: UnsafeRawBufferPointer, from start: Int = 0) -> Int {
        var position = start
        while position <= text.count &- 8 {
            let word = text.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian
            let marks = word & 0x8080_8080_8080_8080
            if marks != 0 { return position &+ marks.trailingZeroBitCount / 8 }
            position &+= 8
        }
        while position < text.count, text[position] < 0x80 { position &+= 1 }
        return position
    }

    /// Decodes a character that begins with a byte outside of ASCII. An invalid one has length 1.
    @inlinable
    static func character(in text: UnsafeRawBufferPointer, at position: Int)
        -> (scalar: UInt32, length: Int)
    {
        var word: UInt32 = 0
        if position <= text.count &- 4 {
            word = text.loadUnaligned(fromByteOffset: position, as: UInt32.self).bigEndian
        } else {
            for place in position..<text.count {
                word |= UInt32(text[place]) << (24 - 8 * (place - position))
            }
        }
        // The payloads of the three bytes that may continue the character.
        let rest = word >> 4 & 0x3F000 | word >> 2 & 0xFC0 | word & 0x3F
        if word & 0xF0C0_C000 == 0xE080_8000 {
            let scalar = word >> 12 & 0xF000 | rest >> 6
            if scalar >= 0x800, scalar & 0xF800 != 0xD800 { return (scalar, 3) }
        } else if word & 0xE0C0_0000 == 0xC080_0000 {
            let scalar = word >> 18 & 0x7C0 | rest >> 12
            if scalar >= 0x80 { return (scalar, 2) }
        } else if word & 0xF8C0_C0C0 == 0xF080_8080 {
            let scalar = word >> 6 & 0x1C0000 | rest
            if scalar >= 0x10000, scalar <= 0x10FFFF { return (scalar, 4) }
        }
        return (0, 1)
    }
}

extension Bytes {
    package var isUTF8: Bool {
        var isValid = true
        withUnsafeBytes { text in
            UTF8Text.split(text, isSpecial: { _ in false }) { _, after in
                if after != nil { isValid = false }
            }
        }
        return isValid
    }
}
