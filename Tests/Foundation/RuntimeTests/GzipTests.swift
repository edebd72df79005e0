//  Decompression of samples made by gzip, and of corrupted ones.

import RuntimeCore
import TestSupport
import Testing

@Suite("gzip", .oneAtATime)
struct GzipTests {
    /// `printf '…' | gzip -n`, in hexadecimal.
    private static let samples: [(text: String, gzip: String)] = [
        ("", "1f8b080000000000000303000000000000000000"),
        ("foo", "1f8b08000000000000034bcbcf07002165738c03000000"),
    ]

    private static func bytes(_ hex: String) -> [UInt8] {
        let digits = hex.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count - 1, by: 2).map {
            UInt8(digits[$0] << 4 | digits[$0 + 1])
        }
    }

    private func outcome(_ input: [UInt8], max: Int = 1 << 20) -> Result<String, GzipError> {
        do throws(GzipError) {
            return .success(Bytes(try Gzip.decompressed(Bytes(input), bytesMax: max)).text)
        } catch {
            return .failure(error)
        }
    }

    @Test("short texts with fixed codes")
    func fixed() {
        for (text, hex) in Self.samples {
            #expect(outcome(Self.bytes(hex)) == .success(text))
        }
    }

    @Test("a long text with dynamic codes and copies")
    func dynamic() {
        let text = (0..<400).map { "line \($0 * $0 % 97) of \($0)\n" }.joined()
        #expect(outcome(Self.bytes(GzipSample.lines)) == .success(text))
    }

    @Test("compressed content", arguments: [0, 1, 1_000, 300_000])
    func compressed(count: Int) throws {
        let text = String((0..<count).map { Character("\($0 * $0 % 10)") })
        let compressed = Gzip.compressed(Bytes(text))
        #expect(count < 1_000 || compressed.count < count / 2)
        #expect(outcome(compressed, max: count) == .success(text))
    }

    @Test("incompressible content")
    func stored() {
        let content = Array("stored".utf8)
        let head: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 3]
        let checksum: [UInt8] = [11, 249, 67, 86]
        let block: [UInt8] = [1, 6, 0, 0xF9, 0xFF] + content
        #expect(outcome(head + block + checksum + [6, 0, 0, 0]) == .success("stored"))
        #expect(outcome(head + block + checksum + [7, 0, 0, 0]) == .failure(.wrongChecksum))
        #expect(outcome(head + block + [0, 0, 0, 0, 6, 0, 0, 0]) == .failure(.wrongChecksum))
        #expect(outcome(head + [1, 6, 0, 0xF8, 0xFF] + content) == .failure(.invalidData))
        #expect(outcome(head + [7]) == .failure(.invalidData))
    }

    @Test("several members are one content")
    func members() {
        let foo = Self.bytes(Self.samples[1].gzip)
        #expect(outcome(foo + Self.bytes(Self.samples[0].gzip) + foo) == .success("foofoo"))
    }

    @Test("content beyond the limit is rejected")
    func bound() {
        #expect(outcome(Self.bytes(Self.samples[1].gzip), max: 2) == .failure(.tooLarge))
        #expect(outcome(Self.bytes(Self.samples[1].gzip), max: 3) == .success("foo"))
    }

    @Test("truncated data is an error at every length")
    func truncated() {
        let input = Self.bytes(GzipSample.lines)
        for count in 0..<input.count {
            #expect(throws: GzipError.self) { try outcome(Array(input[..<count])).get() }
        }
    }

    @Test("4 KiB that decompress to 4 MiB")
    func bomb() {
        let input =
            Self.bytes("1f8b0800000000000203edc101010000008220ffaf6e484001")
            + Array(repeating: 0, count: 4_063) + Self.bytes("7c1b6a40471100004000")
        #expect(outcome(input, max: 4 << 20) == .success(String(repeating: "\0", count: 4 << 20)))
        #expect(outcome(input, max: (4 << 20) - 1) == .failure(.tooLarge))
        #expect(outcome(input, max: 0) == .failure(.tooLarge))
    }

    @Test("other formats are rejected")
    func otherFormats() {
        #expect(outcome(Array("abc".utf8)) == .failure(.invalidHeader))
        #expect(outcome([0x1F, 0x8B, 9, 0, 0, 0, 0, 0, 0, 3]) == .failure(.invalidHeader))
        #expect(outcome([0x78, 0x9C, 3, 0, 0, 0, 0, 1]) == .failure(.invalidHeader))
        #expect(outcome([]) == .failure(.truncated))
    }

    @Test("corruption is detected, without a crash")
    func corrupted() {
        let input = Self.bytes(GzipSample.lines)
        let content = outcome(input)
        var random = RandomSource(seed: 7)
        for _ in 0..<3_000 {
            var broken = input
            for _ in 0...random.below(3) {
                broken[random.below(broken.count)] = UInt8(random.below(256))
            }
            let found = outcome(broken, max: 100_000)
            // Only time, level and system can change undetected.
            if case .success = found { #expect(found == content) }
        }
    }
}
