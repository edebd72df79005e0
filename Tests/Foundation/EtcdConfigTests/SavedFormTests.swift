//  Properties of the parsers of flags, KEY=VALUE files and YAML files.

import EtcdConfig
import RuntimeCore
import TestSupport
import Testing

private let vital = [
    ("data-dir", "/var/lib/数据"), ("client-cert-auth", "true"), ("trusted-ca-file", "/tls/ca.crt"),
    ("backup-url", "file:///backups"), ("peer-client-cert-auth", "true"),
    ("initial-cluster", "default=http://localhost:2380,b=http://127.0.0.1:12380"),
]
private let others = [("max-wals", "7"), ("cors", "http://a:1,http://b:2"), ("pre-vote", "false")]
private let comments: [[UInt8]] =
    ["# ETCD_NAME=\"x", "\t# name: 'x", "#\u{301} \u{85}x \u{2028}y \u{1B}", "# \\", "", " \t"]
    .map { Array($0.utf8) } + [[0x23, 0xC5, 0xE4, 0xD6, 0xC3, 0xC2, 0x81], [0x23, 0x20, 0xE9]]

/// The settings of one case, and the ways to write them.
private struct Sample {
    var random: RandomSource
    var settings: [(name: String, value: String)] = []

    init(seed: UInt64) {
        random = RandomSource(seed: seed)
        settings = (vital + others).shuffled(using: &random).dropFirst(pick(0, 2, 5)).map(\.self)
    }

    mutating func pick<Value>(_ values: Value...) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }

    mutating func flags() -> [String] {
        settings.flatMap { name, value in
            let flag = pick("-", "--") + name
            if value == "true" { return [pick(flag, flag + "=true", flag + "=1")] }
            return value == "false" ? [flag + "=false"] : pick([flag, value], ["\(flag)=\(value)"])
        }
    }

    mutating func keyValueLines() -> [String] {
        settings.map { name, value in
            let quote = pick("", "\"", "'")
            let wrapped = quote == "'" ? value : value.replacing(",", with: pick(",", ",\\\n"))
            return pick("", " ", "\t") + Setting.variable(for: name) + pick("=", " = ") + quote
                + wrapped + quote
        }
    }

    mutating func yamlLines() -> [String] {
        settings.map { name, value in
            let key = (Setting.named(name)?.yamlKey ?? name).split(separator: ".")
            let quote = pick("", "\"", "'")
            return (key, "\(key[key.count - 1])" + pick(": ", " :   ") + quote + value + quote)
        }.sorted { $0.0[0] < $1.0[0] }.reduce(into: []) { lines, entry in
            guard entry.0.count > 1 else { return lines.append(entry.1 + pick("", " # 注释")) }
            if !lines.contains("\(entry.0[0]):") { lines.append("\(entry.0[0]):") }
            lines.append("  " + entry.1)
        }
    }

    /// Saves the lines with other line ends, blanks, comments and a byte order mark.
    mutating func saved(_ lines: [String]) -> [UInt8] {
        let end = pick("\n", "\r\n")
        var file: [UInt8] = pick([], [0xEF, 0xBB, 0xBF])
        for line in lines {
            for _ in 0..<pick(0, 0, 1, 2) {
                file += comments[Int.random(in: comments.indices, using: &random)] + end.utf8
            }
            file += (line.replacing("\n", with: end) + pick("", " ", "\t") + end).utf8
        }
        return file.dropLast(pick(0, end.utf8.count))
    }

    /// Deletes, doubles or replaces one character of a name, or inserts one.
    mutating func misspelt(_ text: String, in name: String) -> String {
        var letters = Array(name)
        let place = Int.random(in: letters.indices, using: &random)
        letters.replaceSubrange(
            place...place, with: pick("", "x", "_", " ", "\(letters[place])\(letters[place])"))
        return text.replacing(name, with: String(letters), maxReplacements: 1)
    }
}

private func outcome(_ flags: [String]) -> ConfigOutcome { load(flags) }

private func outcome(_ bytes: [UInt8]) -> ConfigOutcome {
    ConfigLoader.load(arguments: ["--config-file=/c"], environment: [:], readFile: { _ in bytes })
}

/// Returns a text that is equal for equal configurations; `nil` if the member does not start.
private func effect(_ outcome: ConfigOutcome) -> String? {
    guard case .run(let config, _) = outcome else { return nil }
    let parts: [Any] = [
        config.dataDirectory, config.clientTLS, config.peerTLS, config.initialClusterText,
        config.backup?.location as Any, config.maxWALs, config.cors, config.preVote,
    ]
    return "\(parts)"
}

@Suite("Forms of the same settings", .oneAtATime)
struct SavedFormTests {
    @Test("harmless changes never change the result")
    func harmless() throws {
        for seed: UInt64 in 0..<120 {
            var sample = Sample(seed: seed)
            let clean = try #require(effect(outcome(sample.settings.map { "--\($0)=\($1)" })))
            #expect(effect(outcome(sample.flags())) == clean, "\(seed)")
            for lines in [sample.keyValueLines(), sample.yamlLines()] {
                let file = sample.saved(lines)
                #expect(effect(outcome(file)) == clean, "\(String(file: file))\n\(outcome(file))")
            }
        }
    }

    @Test("a typing error in a name never changes the result in silence")
    func names() throws {
        for seed: UInt64 in 0..<120 {
            var sample = Sample(seed: seed)
            let clean = effect(outcome(sample.flags()))
            let setting = try #require(Setting.named(sample.settings[0].name))
            let key = try #require(
                setting.yamlKey?.split(separator: ".").randomElement(using: &sample.random))
            let flags = sample.flags()
            let texts = [
                sample.misspelt(
                    sample.keyValueLines().joined(separator: "\n"), in: setting.variable),
                sample.misspelt(sample.yamlLines().joined(separator: "\n"), in: String(key)),
            ]
            let wrong = [sample.misspelt(flags[0], in: setting.name)] + flags.dropFirst()
            for changed in texts.map({ outcome(Array($0.utf8)) }) + [outcome(wrong)] {
                guard let found = effect(changed), found != clean else { continue }
                let isReported = notices(changed).contains {
                    $0.message.hasPrefix("unrecognized") || $0.message.hasSuffix("is ignored")
                }
                #expect(isReported, "\(texts) \(wrong)")
            }
        }
    }

    @Test("bytes that are not text never become a value, and no damage causes a crash")
    func damage() {
        for seed: UInt64 in 0..<200 {
            var sample = Sample(seed: seed)
            let clean = effect(outcome(sample.flags()))
            var file = sample.saved(seed % 2 == 0 ? sample.keyValueLines() : sample.yamlLines())
            let place = Int.random(in: file.indices, using: &sample.random)
            var foreign = file
            foreign.insert(0xFF, at: place)
            let result = outcome(foreign)
            let isReported = notices(result).contains { $0.message.hasPrefix("unrecognized") }
            #expect(
                [nil, clean].contains(effect(result)) || isReported, "\(String(file: foreign))")
            file[place] = UInt8.random(in: 0...255, using: &sample.random)
            _ = outcome(file)
            _ = outcome(Array(file[..<place]))
            _ = outcome(String(file: file).split(whereSeparator: \.isNewline).map { "--\($0)" })
        }
    }
}
