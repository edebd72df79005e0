//  The values that `import` takes for broken JSON or YAML.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("The syntax of values", .oneAtATime)
struct ValueSyntaxTests {
    private func isValid(_ value: Bytes, _ key: String) -> Bool {
        ValueSyntax.flaw(of: value, as: Bytes(key)) == nil
    }

    @Test(
        "files as people save them are valid",
        arguments: [
            ("a.json", "\u{FEFF}{\r\n\t\"a\": 1\r\n}\r\n"), ("a.json", "5"), ("a.json5", "{a"),
            ("a.yml", "\u{FEFF}a: 1\r\n\t# comment\r\n"), ("a.yaml", ""), ("json", "{"),
            ("a.yaml", "---\na: &x !Ref b\n? [1]\n: *x\n...\n---\nb: 2\n"),
        ])
    func valid(key: String, value: String) { #expect(isValid(Bytes(value), key)) }

    @Test(
        "a flaw is found anywhere",
        arguments: [
            ("a.json", ""), ("A.JSON", "{\"a\":1,}"), ("a.json", "{}{}"), ("a.json", "]"),
            ("a.yml", "a: 1\n---\nb: [\n"), ("a.Yaml", "a: *missing\n"), ("a.yml", "a:\n\tb: 1\n"),
            ("a.yml", String(repeating: "[", count: 5_000)),
        ])
    func invalid(key: String, value: String) { #expect(!isValid(Bytes(value), key)) }

    @Test(
        "a document is valid, and no longer once it is cut off", arguments: 0..<4 as Range<UInt64>)
    func truncation(seed: UInt64) {
        var random = RandomSource(seed: seed)
        func value(_ depth: Int) -> String {
            let parts = (0..<(depth > 0 ? random.next() % 4 : 0)).map { _ in value(depth - 1) }
            switch random.next() % 4 {
            case 0: return "[\(parts.joined(separator: ", "))]"
            case 1: return "{\(parts.map { "\"k\": \($0)" }.joined(separator: ",\n "))}"
            case 2: return "\"值]\\\"\""
            default: return "\(random.next() % 1_000)"
            }
        }
        for _ in 0..<50 {
            let text = Bytes("[\(value(4))]")
            let cut = text.prefix(Int.random(in: 1..<text.count, using: &random))
            for key in ["a.json", "a.yml"] { #expect(isValid(text, key) && !isValid(cut, key)) }
        }
    }
}
