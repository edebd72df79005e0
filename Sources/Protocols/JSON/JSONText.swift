//  Writes JSON strings, identical to the output of Go's encoder.

package import RuntimeCore

/// How a JSON string shows the bytes of its text that are not valid UTF-8.
package enum InvalidUTF8 {
    /// Each becomes `\ufffd`, as in Go.
    case replaced
    /// They have become U+FFFD already, and that character is written as `\ufffd`.
    case repaired
    /// They stay as they are. The result is not valid JSON, but `JSONReader` reads it.
    case kept
}

extension JSONValue {
    /// Appends a quoted string. Like Go, escapes `<`, `>`, `&`, U+2028 and U+2029 in addition to
    /// JSON's rules, and writes `\ufffd` for every byte that is not valid UTF-8.
    package static func writeString(_ text: Bytes, into output: inout [UInt8]) {
        output.append(UInt8(ascii: "\""))
        output.appendEscaped(text)
        output.append(UInt8(ascii: "\""))
    }

    /// Returns a quoted string, as `writeString` writes it.
    package static func quoted(_ text: String) -> String {
        var output: [UInt8] = []
        writeString(Bytes(text), into: &output)
        return String(decoding: output, as: UTF8.self)
    }

    /// Appends an array of strings.
    package static func writeStrings(_ texts: [String], into output: inout [UInt8]) {
        output.append(UInt8(ascii: "["))
        for (position, text) in texts.enumerated() {
            if position > 0 { output.append(UInt8(ascii: ",")) }
            writeString(Bytes(text), into: &output)
        }
        output.append(UInt8(ascii: "]"))
    }
}

extension [UInt8] {
    /// Appends a literal as it is.
    package mutating func append(_ text: StaticString) {
        append(
            contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// Appends `"name":`. The name must not need escapes.
    package mutating func appendName(_ name: StaticString) {
        append(UInt8(ascii: "\""))
        append(name)
        append("\":")
    }

    package mutating func appendDecimal(signed number: Int64) {
        if number < 0 { append(UInt8(ascii: "-")) }
        appendDecimal(number.magnitude)
    }

    /// Appends the inside of a JSON string.
    package mutating func appendEscaped(_ text: Bytes, invalid: InvalidUTF8 = .replaced) {
        text.withUnsafeBytes { text in
            var plainStart = 0
            var position = 0
            while text.skipPlain(&position) {
                let length = UTF8Text.sequenceLength(text, at: position)
                let isReplacement =
                    invalid == .repaired && UTF8Text.isReplacement(text, at: position)
                if length > 1 && !isReplacement && !UTF8Text.isLineSeparator(text, at: position)
                    || length == 0 && invalid == .kept
                {
                    position += Swift.max(length, 1)
                    continue
                }
                append(contentsOf: text[plainStart..<position])
                appendEscape(of: text, at: position, length: isReplacement ? 0 : length)
                position += Swift.max(length, 1)
                plainStart = position
            }
            append(contentsOf: text[plainStart..<position])
        }
    }

    private mutating func appendEscape(
        of text: UnsafeRawBufferPointer, at position: Int, length: Int
    ) {
        let byte = text[position]
        switch (length, byte) {
        case (0, _): append("\\ufffd")
        case (3, _): append(text[position + 2] == 0xA8 ? "\\u2028" : "\\u2029")
        case (_, UInt8(ascii: "\"")): append("\\\"")
        case (_, UInt8(ascii: "\\")): append("\\\\")
        case (_, UInt8(ascii: "\n")): append("\\n")
        case (_, UInt8(ascii: "\r")): append("\\r")
        case (_, UInt8(ascii: "\t")): append("\\t")
        default:
            append("\\u00")
            append(Self.hexDigit(byte >> 4))
            append(Self.hexDigit(byte & 0xF))
        }
    }

    private static func hexDigit(_ nibble: UInt8) -> UInt8 {
        nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "a") + nibble - 10
    }
}

extension Bytes {
    /// The number of bytes that `appendEscaped` appends.
    package var escapedCount: Int {
        withUnsafeBytes { text in
            var count = text.count
            var position = 0
            while text.skipPlain(&position) {
                let length = UTF8Text.sequenceLength(text, at: position)
                switch text[position] {
                case UInt8(ascii: "\""), UInt8(ascii: "\\"), 0x09, 0x0A, 0x0D: count += 1
                case _ where length <= 1: count += 5
                default: if UTF8Text.isLineSeparator(text, at: position) { count += 3 }
                }
                position += Swift.max(length, 1)
            }
            return count
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Advances `position` to the next byte that may need an escape. Returns false at the end.
    fileprivate func skipPlain(_ position: inout Int) -> Bool {
        while position + 8 <= count {
            let marks = loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian.marks
            position += marks.trailingZeroBitCount / 8
            if marks != 0 { return true }
        }
        while position < count, UInt64(self[position]).marks & 0x80 == 0 { position += 1 }
        return position < count
    }
}

extension UInt64 {
    /// Has the highest bit set in the lowest of the eight bytes that may need an escape in a JSON
    /// string, and in no byte below it. A subtraction sets that bit in a byte that is too small.
    fileprivate var marks: UInt64 {
        let ones: UInt64 = 0x0101_0101_0101_0101
        func equals(_ character: Unicode.Scalar) -> UInt64 {
            (self ^ (ones &* UInt64(character.value))) &- ones
        }
        let special = equals("\"") | equals("\\") | equals("<") | equals(">") | equals("&")
        return (self | (self &- ones &* 0x20) | special) & (ones &* 0x80)
    }
}

/// Validates UTF-8: shortest encodings, no surrogates, no values above U+10FFFF.
package enum UTF8Text {
    /// Returns the length of the encoded character at `position`; 0 if it is invalid.
    static func sequenceLength(_ text: UnsafeRawBufferPointer, at position: Int) -> Int {
        func continues(_ offset: Int, _ range: ClosedRange<UInt8> = 0x80...0xBF) -> Bool {
            position + offset < text.count && range.contains(text[position + offset])
        }
        switch text[position] {
        case 0...0x7F: return 1
        case 0xC2...0xDF: return continues(1) ? 2 : 0
        case 0xE0: return continues(1, 0xA0...0xBF) && continues(2) ? 3 : 0
        case 0xED: return continues(1, 0x80...0x9F) && continues(2) ? 3 : 0
        case 0xE1...0xEF: return continues(1) && continues(2) ? 3 : 0
        case 0xF0: return continues(1, 0x90...0xBF) && continues(2) && continues(3) ? 4 : 0
        case 0xF1...0xF3: return continues(1) && continues(2) && continues(3) ? 4 : 0
        case 0xF4: return continues(1, 0x80...0x8F) && continues(2) && continues(3) ? 4 : 0
        default: return 0
        }
    }

    static func isReplacement(_ text: UnsafeRawBufferPointer, at position: Int) -> Bool {
        position + 2 < text.count && text[position] == 0xEF && text[position + 1] == 0xBF
            && text[position + 2] == 0xBD
    }

    /// Returns whether the character at `position` is U+2028 or U+2029, which Go escapes in JSON.
    static func isLineSeparator(_ text: UnsafeRawBufferPointer, at position: Int) -> Bool {
        position + 2 < text.count && text[position] == 0xE2 && text[position + 1] == 0x80
            && (text[position + 2] == 0xA8 || text[position + 2] == 0xA9)
    }

    /// Returns `bytes` with each invalid byte replaced by U+FFFD, as in Go. Swift's own function
    /// replaces several bytes at once.
    package static func repaired(_ bytes: Bytes) -> String {
        let repaired = bytes.withUnsafeBytes { text in
            var result: [UInt8] = []
            result.reserveCapacity(text.count)
            var position = 0
            while position < text.count {
                let length = sequenceLength(text, at: position)
                if length == 0 {
                    result.append(contentsOf: [0xEF, 0xBF, 0xBD])
                } else {
                    result.append(contentsOf: text[position..<position + length])
                }
                position += max(length, 1)
            }
            return result
        }
        return String(decoding: repaired, as: UTF8.self)
    }
}
