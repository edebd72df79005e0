//  Routines that read bytes in runs give the same result as plain ones.

import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct ByteRunTests {
    @Test("a table of escapes replaces each byte", arguments: [0, 1, 5, 6, 200])
    func escapes(printable: Int) {
        var random = RandomSource(seed: UInt64(printable))
        var texts: [UInt8: String] = [0x0A: "", 0x00: "1234567"]
        while texts.count < printable + 2 {
            texts[UInt8(32 + random.below(224))] = String(repeating: "e", count: random.below(8))
        }
        let escapes = ByteEscapes { texts[$0] }
        for _ in 0..<150 {
            let text = random.mixedText()
            let expected = text.array.flatMap { texts[$0].map { Array($0.utf8) } ?? [$0] }
            #expect(escapes.escaped(text).array == expected)
            #expect(text.withUnsafeBytes(escapes.count) == expected.count)
        }
        let longest = Bytes([UInt8](repeating: 0, count: 1_000))
        #expect(escapes.escaped(longest).text == String(repeating: "1234567", count: 1_000))
    }

    @Test("UTF-8 is valid where the standard library accepts it")
    func utf8() {
        var random = RandomSource(seed: 1)
        for _ in 0..<600 {
            let text = random.mixedText()
            let scalars = text.plainCharacters.map(\.scalar)
            #expect(text.isUTF8 == !scalars.contains(nil))
            #expect(
                Array(UTF8Text.repaired(text).unicodeScalars) == scalars.map { $0 ?? "\u{FFFD}" })
            var found: [UInt32] = []
            text.withUnsafeBytes {
                UTF8Text.split($0, isSpecial: { _ in true }) { _, after in
                    if case .character(let value) = after { found.append(value) }
                }
            }
            #expect(found == scalars.compactMap { $0?.value }.filter { $0 > 0x7F })
        }
    }

    @Test func searches() {
        var random = RandomSource(seed: 2)
        for _ in 0..<300 {
            let text = random.mixedText()
            let start = random.below(text.count + 1)
            let rest = text.array[start...]
            #expect(text.firstIndex(of: 0x80, from: start) == rest.firstIndex(of: 0x80))
            #expect(
                text.withUnsafeBytes { UTF8Text.endOfASCII(in: $0, from: start) }
                    == rest.firstIndex { $0 > 0x7F } ?? text.count)
            #expect(text.equals(text.text) == text.isUTF8)
        }
    }

    @Test func hexDigits() {
        for byte in UInt8.min ... .max {
            #expect(HexDigit.value(of: byte) == UInt8(String(Unicode.Scalar(byte)), radix: 16))
        }
    }

    @Test("a running checksum is that of the joined parts")
    func runningChecksum() {
        var random = RandomSource(seed: 3)
        var running = CRC32C.Running()
        var expected: UInt32 = 0
        for round in 0..<300 {
            let part =
                round % 100 == 50 ? Bytes([UInt8](repeating: 7, count: 60_000)) : random.mixedText()
            part.withUnsafeBytes { running.add($0) }
            expected = CRC32C.extend(expected, with: part)
            let value = running.value
            #expect(value == expected)
        }
    }

    @Test("the radix sort is a stable sort", arguments: [0, 1, 2, 24, 25, 1_500], [false, true])
    func radixSort(count: Int, isDescending: Bool) {
        var random = RandomSource(seed: UInt64(count))
        func check<Key: RadixKey>(_ keys: [Key]) {
            var sorted = Array(keys.enumerated())
            let expected = sorted.sorted {
                $0.element == $1.element
                    ? $0.offset < $1.offset : ($0.element < $1.element) != isDescending
            }
            sorted.sort(byKey: { $0.element }, isDescending: isDescending)
            #expect(sorted.map(\.offset) == expected.map(\.offset))
        }
        // Long common prefixes, equal keys, and zeros that a shorter key lacks.
        let stems = [0, 6, 40, 80, 500].map { [UInt8](repeating: 0x61, count: $0) }
        check(
            (0..<count).map { _ in
                let end = (0..<random.below(10)).map { _ in
                    [0, 0, 1, 0xFF][random.below(4)] as UInt8
                }
                return Bytes(stems[random.below(5)] + end)
            })
        check((0..<count).map { _ in Int64(bitPattern: random.next()) >> Int64(random.below(64)) })
    }
}
