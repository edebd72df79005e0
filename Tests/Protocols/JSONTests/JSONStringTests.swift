//  Strings that are written and read in runs equal those made character by character.

import JSON
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct JSONStringTests {
    private func plainEscape(_ text: Bytes, invalid: InvalidUTF8) -> [UInt8] {
        let short: [Unicode.Scalar: String] = [
            "\"": "\\\"", "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t",
        ]
        return text.plainCharacters.flatMap { scalar, bytes in
            guard let scalar else { return invalid == .kept ? bytes : Array("\\ufffd".utf8) }
            if let escape = short[scalar] { return Array(escape.utf8) }
            let isEscaped =
                scalar < " " || "<>&\u{2028}\u{2029}".unicodeScalars.contains(scalar)
                || scalar == "\u{FFFD}" && invalid == .repaired
            return isEscaped ? Array("\\u\(String(scalar.value, radix: 16, width: 4))".utf8) : bytes
        }
    }

    @Test func writing() {
        var random = RandomSource(seed: 1)
        for _ in 0..<300 {
            let text = random.mixedText()
            for invalid in [InvalidUTF8.replaced, .repaired, .kept] {
                var output: [UInt8] = [1]
                output.appendEscaped(text, invalid: invalid)
                #expect(output == [1] + plainEscape(text, invalid: invalid))
            }
            #expect(text.escapedCount == plainEscape(text, invalid: .replaced).count)
        }
    }

    @Test("a string is read back, however its characters are escaped and its parts are cut")
    func reading() throws {
        var random = RandomSource(seed: 2)
        for _ in 0..<300 {
            let text = random.mixedText()
            let inside = text.plainCharacters.flatMap { scalar, bytes in
                guard let scalar, random.oneIn(10) else {
                    return plainEscape(Bytes(bytes), invalid: .kept)
                }
                return scalar.utf16.flatMap { "\\u\(String($0, radix: 16, width: 4))".utf8 }
            }
            var rest = Bytes([0x22] + inside + [0x22])
            #expect(try JSONValue.parse(rest).bytes == text)
            var reader = JSONReader(.empty) {
                let part = rest.prefix(1 + random.below(20))
                rest = rest.dropFirst(part.count)
                return part.isEmpty ? nil : part
            }
            guard case .string(text) = try reader.next() else {
                Issue.record("\(text.array) has changed")
                return
            }
        }
    }

    @Test("feeding a run ends or fails where feeding its bytes does")
    func scanning() {
        var random = RandomSource(seed: 3)
        for _ in 0..<600 {
            var text = [0x22] + plainEscape(random.mixedText(), invalid: .kept) + [0x22, 0x20]
            if random.oneIn(2) {
                text[random.below(text.count)] = [0x22, 0x5C, 0x1F][random.below(3)]
            }
            let expected = Result { () throws(JSONFlaw) -> Int? in
                var scanner = JSONScanner()
                for (position, byte) in text.enumerated() {
                    if try scanner.feed(byte) == .ended { return position + 1 }
                }
                return nil
            }
            let cut = random.below(text.count)
            let found = Result { () throws(JSONFlaw) -> Int? in
                var scanner = JSONScanner()
                for (start, end) in [(0, cut), (cut, text.count)] {
                    let found = try Bytes(text).prefix(end).withUnsafeBytes {
                        text throws(JSONFlaw) in try scanner.feed(text, from: start)
                    }
                    if let found { return found }
                }
                return nil
            }
            #expect(found == expected)
        }
    }
}
