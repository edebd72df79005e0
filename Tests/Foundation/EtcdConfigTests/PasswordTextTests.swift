//  A secret is read exactly as it was given, or rejected with the reason.

import CommandLineParser
import EtcdConfig
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct PasswordTextTests {
    /// Pieces that a careless reader would trim, split at, normalize or join with a neighbour.
    private static let pieces = [
        "a", "Z", " ", "\t", ":", "=", "#", "\"", "'", "\\", "%41", "\u{301}", "e\u{301}", "é",
        "\u{600}", "\u{85}", "\u{A0}", "\u{2028}", "\u{3000}", "\u{B}", "\u{C}", "密", "🔑",
    ]

    private func password(_ random: inout RandomSource) -> String {
        (0..<Int.random(in: 0...8, using: &random)).map { _ in
            Self.pieces[Int.random(in: Self.pieces.indices, using: &random)]
        }.joined()
    }

    @Test("Every password keeps its bytes, with any line ending and in any form")
    func keepsBytes() throws {
        var random = RandomSource(seed: 1)
        for _ in 0..<1_000 {
            let text = password(&random)
            let bytes = Array(text.utf8)
            for ending in ["", "\n", "\r\n", "\n\n", "\r\n\r\n", "\n\(text)", "\r\n\(text)\r\n"] {
                #expect(Array(try PasswordText.read(file: bytes + ending.utf8).utf8) == bytes)
            }
            #expect(Array(try PasswordText.read(value: text).utf8) == bytes)
            let (name, given) = PasswordText.split("\u{600}:" + text)
            #expect(name == "\u{600}" && given.map { Array($0.utf8) } == bytes)
        }
    }

    @Test("Of any bytes that are accepted, only line endings and repetitions are left out")
    func losesNothing() {
        var random = RandomSource(seed: 2)
        let parts: [[UInt8]] = [
            [0x61], [0x20], [0x0A], [0x0D], [0x0D, 0x0A], [0], [0xFF], [0xC3], [0xA4],
            [0xEF, 0xBB, 0xBF],
        ]
        var accepted = 0
        for _ in 0..<10_000 {
            let bytes = (0..<Int.random(in: 1...5, using: &random)).flatMap { _ in
                parts[Int.random(in: parts.indices, using: &random)]
            }
            guard let text = try? PasswordText.read(file: bytes) else { continue }
            accepted += 1
            let lines = bytes.replacing([0x0D, 0x0A], with: [0x0A]).split(separator: 0x0A)
            #expect(lines.allSatisfy { $0.elementsEqual(text.utf8) }, "\(bytes)")
            #expect(bytes.starts(with: text.utf8), "\(bytes)")
        }
        #expect(accepted > 500)
    }

    @Test(
        "An error gives the cause",
        arguments: [
            ([0x61, 0xE4, 0x0A], "not UTF-8"), ([0xFF, 0xFE, 0x61, 0], "not UTF-8"),
            ([0x61, 0, 0x0A, 0], "zero byte"), ([0xEF, 0xBB, 0xBF, 0x61], "byte order mark"),
            ([0x61, 0x0D], "carriage return"), ([0x61, 0x0A, 0x62], "more than one line"),
            ([0x0A, 0x61], "more than one line"),
        ] as [([UInt8], String)])
    func causes(bytes: [UInt8], cause: String) {
        let error = #expect(throws: ValueError.self) { try PasswordText.read(file: bytes) }
        #expect(error?.description.contains(cause) == true)
    }

    @Test("A byte order mark does not matter in a file of age identities")
    func identities() throws {
        let key = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
        #expect(
            try AgeKey.identities(in: String(file: Array("\u{FEFF}# created\r\n\(key)\r\n".utf8)))
                == AgeKey.identities(in: key))
    }
}
