//  YAML files of settings, parsed as by etcd.

import EtcdConfig
import TestSupport
import Testing

@Suite("YAML files", .oneAtATime)
struct YAMLFileTests {
    private static func outcome(_ text: String) -> ConfigOutcome {
        load(["--config-file=/c"], files: ["/c": text], host: withData)
    }

    @Test(
        "the name is parsed as by etcd",
        arguments: [
            ("name: x # y", "x"), ("name: x#y", "x#y"), ("name:\tx", "x"),
            ("{\"name\": \"x\"}", "x"),
            ("name: 'x''y'", "x'y"), (#"name: "\x41\u00e9""#, "Aé"), ("name: x 'y'", "x 'y'"),
            ("name: |-\n  x\n  y", "x\ny"), ("name: >-\n  x\n  y", "x y"), ("? name\n: x", "x"),
            ("cors: &a x\nname: *a", "x"), ("name: !!str 5", "5"), ("name: null", "default"),
            ("name: 'null'", "null"), ("name:", "default"), ("", "default"), ("# x", "default"),
            ("%YAML 1.1\n---\nname: x\n...", "x"), ("\u{FEFF}name: x", "x"), ("name: x\r\n", "x"),
            ("<<: {name: x}", "x"), ("<<: [{name: x}, {name: y}]", "x"),
            ("name: x\n<<: {name: y}", "y"), ("'<<': {name: x}", "default"),
        ])
    func name(_ text: String, _ expected: String) {
        #expect(started(Self.outcome(text))?.name == expected)
    }

    @Test(
        "integers are accepted in every YAML form",
        arguments: [
            ("12", 12), ("0x10", 16), ("010", 8), ("0b11", 3), ("1_0", 10), ("+5", 5), ("08", 8),
            ("1e1", 10), ("1.0", 1),
        ])
    func number(_ text: String, _ expected: UInt64) {
        #expect(started(Self.outcome("max-wals: \(text)"))?.maxWALs == expected)
    }

    @Test(
        "likely mistakes cause warnings with their lines",
        arguments: [
            ("name: x\nname: y", "/c: line 2: name replaces the value of line 1"),
            (
                "name: y\n---\nname: x",
                "/c: line 2: the first YAML document ends here; the rest is ignored"
            ),
            (
                "name: y\n...\n]",
                "/c: line 2: the first YAML document ends here; the rest is ignored"
            ),
        ])
    func warnings(_ text: String, _ expected: String) {
        let outcome = Self.outcome(text)
        #expect(started(outcome)?.name == "y")
        let warnings = notices(outcome).filter {
            $0.setting == "config-file" && $0.level == .warning
        }
        #expect(warnings.map(\.message) == [expected])
    }

    @Test(
        "errors have etcd's text and the line",
        arguments: [
            ("name: [x", "line 1: did not find expected ',' or ']'"),
            ("\n\nname: x\n  y: 2", "line 4: mapping values are not allowed in this context"),
            ("name: {}\n\tcors: y", "line 2: found character that cannot start any token"),
            ("name: \"x\n", "line 2: found unexpected end of stream"),
            (
                "name: {\n x: 1\ncors: [",
                "line 3: did not find expected ',' or '}' (while parsing a flow mapping that "
                    + "begins in line 1)"
            ),
            ("name: x\ncors: \u{7}", "line 2: control characters are not allowed"),
            ("name: *x", "line 1: unknown anchor 'x' referenced"),
            ("name: &a [*a]", "line 1: unknown anchor 'a' referenced"),
            ("\n<<: 5", "line 2: map merge requires map or sequence of maps as the value"),
            ("? [name]\n: x", "line 1: a key must be a text"),
            ("%YAML 1.3\n---\nname: x", "line 1: found incompatible YAML document"),
        ])
    func errors(_ text: String, _ expected: String) {
        let (message, code) = failure(Self.outcome(text))
        #expect(
            message.contains("/c: error converting YAML to JSON: yaml: \(expected)"), "\(message)")
        #expect(code == 1)
    }

    @Test(
        "an unknown key only causes a warning, whatever its value",
        arguments: [
            "\n  - a: 1\n    b: [1, {c: 2}]\n  - - x", "{a: [{b: 1}]}", "[[]]", "!!binary eA==",
            "[!!binary eA==]",
        ])
    func unknownKey(_ value: String) {
        let outcome = Self.outcome("extra: \(value)\nname: x")
        #expect(started(outcome)?.name == "x")
        #expect(notices(outcome).contains { $0.message.hasPrefix("unrecognized key") })
    }

    @Test(
        "settings and their maps cannot have such values",
        arguments: [
            ("name: !!binary eA==", "name cannot be !!binary"),
            ("cors: [a, [b]]", "cors cannot be a list of anything but texts"),
            ("client-transport-security:\n  - cert-file: x", "client-transport-security cannot"),
        ])
    func knownKey(_ text: String, _ expected: String) {
        let (message, code) = failure(Self.outcome(text))
        #expect(message.contains("/c: line 1: \(expected)") && code == 1, "\(message)")
    }

    @Test("nesting and aliases cannot exhaust stack, memory or time")
    func bombs() {
        let lists = (1...30).map { "a\($0): &a\($0) {x: *a\($0 - 1), y: *a\($0 - 1)}\n" }.joined()
        let merges = "m: &m {\((0..<2_000).map { "k\($0): 1" }.joined(separator: ", "))}\n"
        let chain = (1...5_000).map { "a\($0): &a\($0) {x: *a\($0 - 1)}\n" }.joined()
        let text = "a: &a \(String(repeating: "x", count: 100_000))\n"
        for (bomb, expected) in [
            ("b: " + String(repeating: "[", count: 1_000_000), "nested more than 100 levels deep"),
            ("b: " + String(repeating: "{a: ", count: 100_000), "nested more than 100 levels deep"),
            ("a0: &a0 {}\n" + chain, "nested more than 100 levels deep"),
            ("a0: &a0 {}\n" + lists, "the aliases up to here expand to too much text"),
            (
                merges + "<<: [\(String(repeating: "*m, ", count: 10_000))]",
                "the aliases up to here expand to too much text"
            ),
            (
                text + "b: [\(String(repeating: "*a, ", count: 100_000))]",
                "the aliases up to here expand to too much text"
            ),
        ] {
            #expect(failure(Self.outcome("name: x\n" + bomb)).message.contains(expected))
        }
    }
}
