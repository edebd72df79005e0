//  Changes of single assignments in a KEY=VALUE file.

import CommandLineParser
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdConfig

@Suite("Changing a KEY=VALUE file", .oneAtATime)
struct KeyValueDocumentTests {
    @Test("an assignment replaces its line or its commented default")
    func places() throws {
        var document = try KeyValueDocument(Array("[s]\n#A=\"1\"\n# note\nB=old\nC=3".utf8))
        for key in ["A", "B", "D"] { try document.set(key, to: "x") }
        #expect(document.bytes == Array("[s]\nA=\"x\"\n# note\nB=\"x\"\nC=3\nD=\"x\"\n".utf8))
    }

    @Test("a change keeps all other values and comments, or is refused")
    func randomFiles() throws {
        var random = RandomSource(seed: 3)
        let comment: [UInt8] = [0x23, 0xD6, 0xA4]
        let lines =
            ["A=1", " A = '2'", "#A=", "B=\"x\ny\"", "B=x\\\ny", "C=", "#B=1", "[s]", ""]
            .map { Array($0.utf8) } + [comment]
        var changed = 0
        for _ in 0..<500 {
            let end: [UInt8] = Bool.random(using: &random) ? [10] : [13, 10]
            let chosen = (0..<Int.random(in: 0...5, using: &random)).map { _ in
                lines.randomElement(using: &random)!
            }
            let before = try KeyValueDocument(Array(chosen.joined(separator: end)))
            let key = ["A", "B", "C"].randomElement(using: &random)!
            let value = ["", "a b", "'\"$`\\", "#"].randomElement(using: &random)!
            var document = before
            guard (try? document.set(key, to: value)) != nil else {
                #expect(key == "B" && document.bytes == before.bytes)
                continue
            }
            changed += 1
            #expect(
                KeyValueFile(document.bytes).values == before.values.merging([key: value]) { $1 })
            #expect(document.bytes.ranges(of: comment).count == chosen.count { $0 == comment })
            guard (try? document.remove(key)) != nil else {
                #expect(key == "B")
                continue
            }
            #expect(KeyValueFile(document.bytes).values == before.values.filter { $0.key != key })
        }
        #expect(changed > 400)
    }

    @Test("YAML and invalid lines are refused")
    func otherFiles() {
        for text in ["name: a\n", "A=1\nB\n"] {
            #expect(throws: ValueError.self) { try KeyValueDocument(Array(text.utf8)) }
        }
    }
}
