//  Every command of ours has an example in its help, and the program accepts every example.

import CommandLineParser
import TestSupport
import Testing

@testable import EtcdConfig
@testable import EtcdCtl
@testable import EtcdDiagnosis
@testable import EtcdDiscovery
@testable import EtcdHelmHook
@testable import EtcdProgram
@testable import EtcdProxyCommands
@testable import EtcdSetup
@testable import EtcdTools

private let client = V3Program.commands(calledAs: "etcd-swift ctl", backups: BackupKeys.reader)

/// The examples of the commands of `etcd-swift`, and of those of `ctl` that etcdctl lacks.
private let examples: [[String]: String] = Dictionary(
    uniqueKeysWithValues: [
        ([], Program.root.example), (["snapshot"], RecoveryTools.entries[0].example),
    ]
        + Program.subcommands.map { ($0.words, $0.command.example) }
        + V3Program.additions(BackupKeys.reader).map { (["ctl", $0.name], $0.example) })
private let commands = examples.keys.sorted { $0.lexicographicallyPrecedes($1) }

/// Splits examples into command lines as a shell does, up to a pipe or a redirection.
private func commandLines(in example: String) -> [[String]] {
    let lines = example.replacing("\\\n", with: " ").split(separator: "\n").map(\.trimmingBlanks)
    return lines.filter { !$0.hasPrefix("#") }.map { line -> [String] in
        var words: [String] = []
        for (place, part) in line.split(separator: "\"").enumerated() {
            words += place % 2 == 1 ? [String(part)] : part.split(separator: " ").map(String.init)
        }
        return Array(words.prefix { $0 != "|" && $0 != ">" })
    }
}

/// Parses a command line of a tool. Returns its help text if it asks for that.
private func parse(_ words: [String], below root: ToolCommand) throws -> String? {
    var path = ToolPath(root: root)
    let rest = try path.resolve(words)
    guard let invocation = try path.parse(rest) else { return path.describedUsage }
    try path.check(invocation)
    try #require(path.command.body != nil)
    return nil
}

/// Passes the arguments to the parser that the program uses for them, and throws if it rejects
/// them. Returns the help text if they ask for that.
private func parse(_ words: [String]) throws -> String? {
    let rest = Array(words.dropFirst())
    let file: (String) -> [UInt8] = { _ in Array("ETCD_NAME=infra0\n".utf8) }
    func root(_ command: ToolCommand) -> ToolCommand {
        ToolCommand(use: "etcd-swift", short: "", subcommands: [command])
    }
    switch words.first ?? "" {
    case "ctl": return try parse(rest, below: client)
    case "diagnose": return try parse(words, below: root(DiagnoseCommand.command))
    case "setup": return try parse(words, below: root(SetupCommand.entry))
    case "helm-hook": return try parse(words, below: root(HelmHookCommand.command))
    case "check", "defrag", "hashkv", "migrate", "recover", "snapshot":
        return try parse(words, below: RecoveryTools.root("etcd-swift"))
    case "discovery":
        if rest.contains("--help") { return DiscoveryCommand.help }
        _ = try DiscoveryCommand.parse(rest)
        return nil
    case "healthcheck":
        switch HealthcheckQuery.read(arguments: rest, environment: [:], readFile: file) {
        case .query: return nil
        case .help(let text): return text
        case .failure(let message, _): throw ValueError(message)
        }
    case "gateway":
        switch GatewayOptions.parse(rest) {
        case .start: return nil
        case .help(let text): return text
        case .failure(let message): throw ValueError(message)
        }
    case "grpc-proxy":
        switch GRPCProxyOptions.parse(rest) {
        case .start: return nil
        case .help(let text): return text
        case .failure(let message): throw ValueError(message)
        }
    case "version", "completion", "man", "help":
        let command = try #require(Program.command(named: words[0]))
        let path = ToolPath(root: command.entry)
        try path.check(#require(try path.parse(rest)))
        return nil
    default:
        let purpose: ConfigLoader.Purpose =
            words.first != "config" ? .run : rest[0] == "check" ? .check : .print
        let flags = Array(words.dropFirst(purpose == .run ? 0 : 2))
        switch ConfigLoader.load(arguments: flags, environment: [:], readFile: file, for: purpose) {
        case .run, .version, .report(_, exitCode: 0): return nil
        case .help: return MemberCommand.help(for: purpose)
        case .report(let message, _), .failure(let message, _): throw ValueError(message)
        }
    }
}

@Suite("Examples in help texts", .oneAtATime)
struct CommandExampleTests {
    @Test("the help of every command shows an example of that command", arguments: commands)
    func shown(words: [String]) throws {
        let example = try #require(examples[words])
        #expect(commandLines(in: example).contains { $0.starts(with: ["etcd-swift"] + words) })
        // These commands print their help themselves (test_first_use.py).
        if ["version", "completion", "man", "help"].contains(words.first) { return }
        let help = try #require(try parse(words + ["--help"]))
        #expect(help.contains("Examples:\n"))
        #expect(help.contains(example))
    }

    @Test("the parsers accept every example", arguments: commands)
    func accepted(command: [String]) throws {
        for line in commandLines(in: try #require(examples[command])) {
            #expect(line.first == "etcd-swift")
            #expect(try parse(Array(line.dropFirst())) == nil, "\(line)")
        }
    }
}
