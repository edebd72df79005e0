//  The diff that `diff`, `import` and `undo` show.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdCtl

@Suite("Diffs of values", .oneAtATime)
struct DiffTests {
    private func change(_ old: Bytes?, _ new: Bytes?, key: Bytes = Bytes("/p/k")) -> UndoChange {
        UndoChange(key: key, value: new, present: old.map { KeyValue(key: key, value: $0) })
    }

    private func text(_ changes: [UndoChange], isWhole: Bool = true, isForTerminal: Bool = false)
        -> Bytes
    {
        Bytes(
            Preview(changes, below: Bytes("/p/"), isWhole: isWhole, isForTerminal: isForTerminal)
                .text.bytes)
    }

    /// Applies the hunks of a patch, and checks their line numbers and their context.
    private func apply(_ patch: String, to old: [String]) throws -> [String] {
        var result: [String] = []
        var next = 0
        for line in patch.split(separator: "\n").drop(while: { !$0.hasPrefix("@@") }) {
            if let match = line.wholeMatch(of: /@@ -(\d+)(,\d+)? \+(\d+)(,\d+)? @@/) {
                let start = try #require(Int(match.1)) - (match.2 == ",0" ? 0 : 1)
                result += old[next..<start]
                next = start
                #expect(Int(match.3) == result.count + (match.4 == ",0" ? 0 : 1))
                continue
            }
            if line.first != "-" { result.append(String(line.dropFirst())) }
            if line.first == "+" { continue }
            #expect(old[next] == line.dropFirst())
            next += 1
        }
        return result + old[next...]
    }

    @Test("a patch turns any old lines into the new ones", arguments: 0..<4 as Range<UInt64>)
    func patches(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        for round in 0..<25 {
            let kinds = [2, 20, 5_000].randomElement(using: &random)!
            func lines(_ most: Int) -> [String] {
                (0..<Int.random(in: 0...most, using: &random)).map { _ in
                    "l\(Int.random(in: 0..<kinds, using: &random))"
                }
            }
            let old = lines(round == 0 ? 900 : 40)
            var new = old
            for _ in 0..<Int.random(in: 0..<6, using: &random) {
                let start = Int.random(in: 0...new.count, using: &random)
                let end = Int.random(in: start...min(new.count, start + 300), using: &random)
                new.replaceSubrange(start..<end, with: lines(round == 0 ? 300 : 5))
            }
            let values = [old, new].map { Bytes($0.map { $0 + "\n" }.joined()) }
            #expect(try apply(text([change(values[0], values[1])]).text, to: old) == new)
        }
    }

    @Test("few changes give a short diff, also among repeated lines and after a long deletion")
    func shortDiffs() {
        func counts(_ old: [String], _ new: [String]) -> [Int] {
            let diff = LineDiff(from: Bytes(old.joined()), to: Bytes(new.joined()))
            return [diff.removedCount, diff.addedCount]
        }
        let services = (0..<1_000).flatMap {
            ["{\n", "\"name\": \($0),\n", "\"on\": true\n", "},\n"]
        }
        var shorter = services
        shorter.removeSubrange(400..<2_400)
        shorter[1_502] = "\"on\": false\n"
        #expect(counts(services, shorter) == [2_001, 1])
        let repeated = (0..<4_000).map { "\($0 % 7)\n" }
        var edited = repeated
        for place in [3_900, 2_000, 10] { edited.remove(at: place) }
        #expect(counts(repeated, edited) == [3, 0])
    }

    @Test("no key and no value sends control codes", arguments: [true, false])
    func controlCodes(isForTerminal: Bool) {
        let codes: [Bytes] = [
            Bytes("\u{1B}[2J"), Bytes("a\rb"), [0x9B], Bytes("\u{9B}"), [7], [8], [0], [0x7F],
            Bytes("\u{202E}"),
        ]
        for code in codes {
            let value = Bytes("seen") + code + Bytes("\n")
            for each in [
                change(nil, value), change(value, nil), change(value, value + Bytes("more")),
                change(nil, [], key: Bytes("/p/") + code),
                change([], [49], key: Bytes("/p/") + code),
            ] {
                let shown = text([each], isForTerminal: isForTerminal)
                #expect(shown.array.allSatisfy { $0 == 10 || 32..<127 ~= $0 })
                #expect(shown.text.contains("seen") == each.key.equals("/p/k"))
            }
        }
    }

    @Test("a terminal shows line endings and encodings, and git gets their bytes")
    func invisibleChanges() {
        let changes = [change(Bytes("a\n"), Bytes("\u{FEFF}a\r\n") + [0xD6, 0xD0, 10])]
        #expect(
            text(changes, isForTerminal: true).text.hasSuffix("-a\n+\\ufeffa\\r\n+\\xd6\\xd0\n"))
        #expect(text(changes).hasSuffix(Bytes("-a\n+\u{FEFF}a\r\n+") + [0xD6, 0xD0, 10]))
    }

    @Test(
        "a key that cannot be a file is a comment", arguments: ["", "a//b", "d/", "../x", ".git"])
    func unusualKeys(path: String) {
        let lines = text([change(nil, Bytes("new\n"), key: Bytes("/p/" + path))]).text
            .split(separator: "\n")
        #expect(lines.allSatisfy { $0.hasPrefix("# ") } && lines.last == "# +new")
    }

    @Test("a zero byte does not hide the changes of a long document")
    func zeroByte() {
        let start = "\0\n" + String(repeating: "line\n", count: 2_000)
        #expect(
            text([change(Bytes(start + "a\n"), Bytes(start + "b\n"))]).text.hasSuffix("-a\n+b\n"))
    }

    @Test("a shortened diff has whole patches, and counts exactly what it leaves out")
    func omissions() {
        let long = Bytes((0..<2_000).map { "\($0)\n" }.joined())
        let small = (0..<300).map { change(Bytes("a\n"), Bytes("b\n"), key: Bytes("/p/\($0)")) }
        let shown = text([change(Bytes("x\n"), long)] + small, isWhole: false)
        // Each small patch has six lines.
        #expect(
            shown.hasPrefix(text(Array(small.prefix(166))) + Bytes("# Not shown: 135 of 301 keys")))
        #expect(shown.text.contains("with 2134 added and 135 removed lines"))
        #expect(shown.text.contains("\"/p/k\" is changed: +2000 -1\n"))
        #expect(shown.text.hasSuffix("and 85 more\n"))
        #expect(text(Array(small.prefix(166)), isWhole: false) == text(Array(small.prefix(166))))
    }
}
