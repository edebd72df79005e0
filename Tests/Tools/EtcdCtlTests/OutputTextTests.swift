//  Keys and values that are printed in runs equal those printed character by character.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite(.oneAtATime) struct OutputTextTests {
    private func plainQuote(_ scalar: Unicode.Scalar?, _ bytes: [UInt8]) -> String {
        let short: [Unicode.Scalar: String] = [
            "\"": "\\\"", "\\": "\\\\", "\u{7}": "\\a", "\u{8}": "\\b", "\u{c}": "\\f", "\n": "\\n",
            "\r": "\\r", "\t": "\\t", "\u{b}": "\\v", " ": " ",
        ]
        let hidden: [Unicode.GeneralCategory] = [
            .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .spaceSeparator,
            .unassigned,
        ]
        if let scalar, let escape = short[scalar] { return escape }
        if let scalar, !hidden.contains(scalar.properties.generalCategory) { return String(scalar) }
        guard let scalar, !scalar.isASCII else {
            return "\\x" + String(bytes[0], radix: 16, width: 2)
        }
        let isLong = scalar.value > 0xFFFF
        return (isLong ? "\\U" : "\\u") + String(scalar.value, radix: 16, width: isLong ? 8 : 4)
    }

    @Test func quotesAndHex() {
        var random = RandomSource(seed: 1)
        let chinese = Bytes(
            String(String.UnicodeScalarView((0x4D00...0xA100).compactMap(Unicode.Scalar.init))))
        for text in (0..<300).map({ _ in random.mixedText() }) + [chinese] {
            let quoted: OutputText = "\(quoted: text)"
            let inside = text.plainCharacters.flatMap { plainQuote($0, $1).utf8 }
            #expect(quoted.bytes == [0x22] + inside + [0x22])
            var hex = OutputText()
            hex.add(line: text.prefix(2_000), isHex: true)
            let digits = text.prefix(2_000).array.flatMap {
                "\\x\(String($0, radix: 16, width: 2))".utf8
            }
            #expect(hex.bytes == digits + [0x0A])
        }
    }
}
