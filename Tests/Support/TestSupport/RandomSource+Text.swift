//  Texts for the property tests of routines that read bytes in runs.

package import RuntimeCore

extension RandomSource {
    private static let pieces: [[UInt8]] =
        [
            "\"", "\\", "<", ">", "&", "%", "+", "/", " ", "\n", "\t", "\0", "\u{7F}", "é",
            "\u{80}",
            "\u{A0}", "\u{7FF}", "\u{800}", "配置", "\u{4DFF}", "\u{9FFF}", "“", "\u{2027}",
            "\u{2028}", "\u{2029}", "\u{D7FF}", "\u{E000}", "\u{FFFD}", "😀", "\u{10FFFF}",
        ].map { Array($0.utf8) }
        // Characters that are cut off, too long, surrogates, or beyond Unicode.
        + [
            [0x80], [0xC2], [0xE9, 0x85], [0xF0, 0x9F, 0x98], [0xC0, 0x80], [0xC1, 0xBF],
            [0xE0, 0x9F, 0xBF], [0xF0, 0x8F, 0xBF, 0xBF], [0xED, 0xA0, 0x80],
            [0xF4, 0x90, 0x80, 0x80], [0xF8, 0x88, 0x80, 0x80], [0xFF],
        ]

    /// Returns runs of letters of many lengths, special characters and invalid UTF-8. The text is a
    /// slice in the middle of its storage, so that a read beyond its ends shows.
    package mutating func mixedText() -> Bytes {
        var text: [UInt8] = [0xE9]
        for _ in 0..<below(oneIn(20) ? 400 : 12) {
            switch below(8) {
            case 0: text += repeatElement(0x61 + UInt8(below(26)), count: below(150))
            case 1, 2: text += repeatElement(0x30 + UInt8(below(10)), count: below(10))
            case 3: text.append(UInt8(below(256)))
            default: text += Self.pieces[below(Self.pieces.count)]
            }
        }
        return Bytes(text + [0x80, 0x80, 0x80])[1..<text.count]
    }
}

extension Bytes {
    /// The characters as the standard library decodes them, with `nil` for each invalid byte.
    package var plainCharacters: [(scalar: Unicode.Scalar?, bytes: [UInt8])] {
        var characters: [(Unicode.Scalar?, [UInt8])] = []
        var rest = array[...]
        while !rest.isEmpty {
            var (decoder, bytes) = (UTF8(), rest.makeIterator())
            var scalar: Unicode.Scalar?
            if case .scalarValue(let valid) = decoder.decode(&bytes) { scalar = valid }
            let length = scalar.map(UTF8.width) ?? 1
            characters.append((scalar, Array(rest.prefix(length))))
            rest = rest.dropFirst(length)
        }
        return characters
    }
}
