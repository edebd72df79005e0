//  The manual and the sample files in config/ agree with the table of settings.
//  CONFIG_MANUAL_REWRITE=1 regenerates the manual's tables.

import EtcdConfig
import Glibc
import TestSupport
import Testing

/// The top directory of the repository, without symbolic links.
private let root: String = {
    var parts = #filePath.split(separator: "/").map(String.init)
    parts.removeLast()
    guard let real = realpath("/" + parts.joined(separator: "/"), nil) else { return "/" }
    defer { free(real) }
    return String(cString: real).split(separator: "/").dropLast(3).map { "/\($0)" }.joined()
}()

private func text(of path: String) throws -> String {
    let file = try #require(fopen("\(root)/\(path)", "r"), "no \(root)/\(path)")
    defer { fclose(file) }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 1 << 16)
    while true {
        let count = fread(&buffer, 1, buffer.count, file)
        if count == 0 { break }
        bytes += buffer[..<count]
    }
    return String(decoding: bytes, as: UTF8.self)
}

private func write(_ text: String, to path: String) throws {
    let file = try #require(fopen("\(root)/\(path)", "w"))
    defer { fclose(file) }
    fputs(text, file)
}

/// The settings that a new configuration may need, without those that have no effect or exist only
/// for older configurations.
private let current = Setting.all.filter { setting in
    setting.support == .supported && setting.deprecation == nil && setting.name != "debug"
        && !FeatureGate.allCases.contains { $0.formerFlag == setting.name }
}

private let rewrites = getenv("CONFIG_MANUAL_REWRITE") != nil

/// The generated part of the manual.
private func manualTables() -> String {
    var text = ""
    for section in SettingSection.allCases {
        text += "\n### \(section.rawValue)\n\n"
        text += "| flag | variable | YAML key | default | meaning |\n"
        text += "| -- | -- | -- | -- | -- |\n"
        for setting in Setting.all where setting.section == section {
            var meaning = setting.help
            switch setting.support {
            case .supported: break
            case .unsupported(let reason): meaning += " **Not supported**: \(reason)."
            case .accepted(let reason): meaning += " *No effect*: \(reason)."
            }
            if !setting.aliases.isEmpty {
                let names = setting.aliases.map { "`\($0)`" }.joined(separator: ", ")
                meaning += " Deprecated name: \(names)."
            }
            let standard = setting.standard.isEmpty ? "empty" : "`\(setting.standard)`"
            let key = setting.yamlKey.map { "`\($0)`" } ?? "none"
            text += "| `--\(setting.name)` | `\(setting.variable)` | \(key) | \(standard) | "
            text += "\(meaning.replacing("|", with: "\\|")) |\n"
        }
    }
    text += "\n### Feature gates\n\n| gate | default | stage | meaning |\n"
    text += "| -- | -- | -- | -- |\n"
    for gate in FeatureGate.allCases {
        let reason = gate.reasonAlwaysOn.map { " *Always on*: \($0)." } ?? ""
        text += "| `\(gate.rawValue)` | `\(gate.isEnabledByDefault)` | \(gate.stage) | "
        text += "\(gate.help)\(reason) |\n"
    }
    return text + "\n"
}

@Suite("Manual and samples", .oneAtATime)
struct ManualTests {
    @Test("the manual's tables agree with the table of settings")
    func manual() throws {
        let start = "<!-- settings: written by ManualTests.swift -->\n"
        let end = "<!-- end of settings -->\n"
        let manual = try text(of: "config/README.md")
        let head = try #require(manual.split(separator: start).first)
        let tail = try #require(manual.split(separator: end).last)
        let expected = "\(head)\(start)\(manualTables())\(end)\(tail)"
        if rewrites { try write(expected, to: "config/README.md") }
        #expect(manual == expected || rewrites, "run with CONFIG_MANUAL_REWRITE=1")
    }

    @Test("--help begins with one screen, whose commands and flags exist")
    func overview() throws {
        let lines = try text(of: "config/help.txt")
            .split(separator: "\n", omittingEmptySubsequences: false)
        let screen = lines.prefix { $0 != "Usage:" }
        #expect((1...24).contains(screen.count))
        #expect(screen.allSatisfy { $0.count <= 80 })
        for line in screen where line.hasPrefix("  ") {
            let words = line.split(separator: " ").prefix(line.hasPrefix("  --") ? 1 : 2)
            let entry = "  " + words.joined(separator: " ")
            #expect(lines.dropFirst(screen.count).contains { $0.hasPrefix(entry) }, "\(entry)")
        }
    }

    @Test("the KEY=VALUE sample loads, and contains every current setting")
    func keyValueSample() throws {
        let sample = try text(of: "config/etcd-swift.conf")
        #expect(check(["--config-file=/c"], files: ["/c": sample]).code == 0)
        for setting in current {
            #expect(sample.contains("\(setting.variable)="), "\(setting.variable)")
        }
        // Each commented default is the actual one, and can be set.
        let opened = sample.split(separator: "\n").map { line in
            line.hasPrefix("#ETCD_") ? String(line.dropFirst()) : String(line)
        }.joined(separator: "\n")
        let (text, code) = check(["--config-file=/c"], files: ["/c": opened])
        #expect(code == 0, "\(text)")
        #expect(!text.contains("unrecognized") && !text.contains("no effect"), "\(text)")
        let shown = printed(["--config-file=/c"], files: ["/c": opened])
        for setting in Setting.all where setting.support == .supported {
            if setting.standard.contains("${") || setting.standard.isEmpty { continue }
            let quote = setting.standard.contains("\"") ? "'" : "\""
            let line = "\n\(setting.variable)=\(quote)\(setting.standard)\(quote)\n"
            let commented = "\n#" + line.dropFirst()
            if sample.contains("\n#\(setting.variable)=") {
                #expect(shown.contains(line) || shown.contains(commented), "\(setting.name)")
            }
        }
    }

    @Test("the YAML sample loads, and contains every current setting")
    func yamlSample() throws {
        let sample = try text(of: "config/etcd-swift.yml")
        let (text, code) = check(["--config-file=/c"], files: ["/c": sample])
        #expect(code == 0, "\(text)")
        #expect(!text.contains("unrecognized") && !text.contains("no effect"), "\(text)")
        // Even its default value would replace the decision by size.
        #expect(
            started(load(["--config-file=/c"], files: ["/c": sample]))?.setsCatchupEntries == false)
        for setting in current {
            guard let key = setting.yamlKey?.split(separator: ".").last else { continue }
            let isThere = [0, 2, 4, 6].contains { depth in
                sample.contains("\n\(String(repeating: " ", count: depth))\(key):")
            }
            #expect(isThere, "\(key)")
        }
    }

    @Test("the three members of the sample cluster have matching settings")
    func threeNodes() throws {
        var clusters: Set<String> = []
        for name in ["infra0", "infra1", "infra2"] {
            let sample = try text(of: "config/three-node/\(name).conf")
            let (text, _) = check(["--config-file=/c"], files: ["/c": sample])
            #expect(text == "configuration: no problems\n")
            let config = started(load(["--config-file=/c"], files: ["/c": sample]))
            #expect(config?.name == name)
            clusters.insert(config?.initialClusterText ?? "")
        }
        #expect(clusters.count == 1)
    }
}
