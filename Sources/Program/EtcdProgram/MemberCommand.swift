//  The commands that take the settings of a member: the program without a subcommand, and `config`.

import CommandLineParser
import EtcdConfig
import EtcdLogging
import EtcdMemberCommand
import EtcdTools
import Glibc
import RuntimePosix

enum MemberCommand {
    static let configEntry = ToolCommand(
        use: "config", short: "Check or show a configuration.", subcommands: [check, print])

    // The settings are `inheritedFlags`, so that the manual page does not repeat them.
    private static let check = ToolCommand(
        use: "check [flags]",
        short:
            "Check a configuration without starting a member, and suggest a correction "
            + "for each error.",
        example: """
              # Check the configuration of the service before you restart it
              etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.conf
            """,
        inheritedFlags: ToolFlag.ofMember)

    private static let print = ToolCommand(
        use: "print [flags]",
        short:
            "Print the effective configuration as a KEY=VALUE file, with the source of "
            + "each setting.",
        example: """
              # Show all settings, and where each value comes from
              etcd-swift config print --config-file /etc/etcd-swift/etcd-swift.conf
            """,
        inheritedFlags: ToolFlag.ofMember)

    /// Starts a member or a v2 proxy, and returns the exit code when it has ended.
    static func run(_ arguments: [String]) async -> Int32 {
        await load(arguments, for: .run)
    }

    /// - Parameter arguments: the arguments after `config`.
    static func runConfig(_ arguments: [String]) async -> Int32 {
        switch arguments.first {
        case "check": return await load(["config"] + arguments, for: .check)
        case "print": return await load(["config"] + arguments, for: .print)
        case "help", "-h", "--help", "-help": return TextCommands.print(Program.help)
        case let other:
            let problem = other.map { "\"\($0)\" is not a config command" } ?? "no command"
            return TextCommands.reject("\(problem): use config check or config print")
        }
    }

    static func help(for purpose: ConfigLoader.Purpose) -> String {
        if purpose == .run { return Program.help }
        return HelpText.of(purpose == .check ? check : print, below: "etcd-swift config")
            + Setting.helpText
    }

    /// Loads the configuration, and does what the outcome says.
    ///
    /// - Parameter words: the arguments of the program.
    private static func load(_ words: [String], for purpose: ConfigLoader.Purpose) async -> Int32 {
        let flags = purpose == .run ? words : Array(words.dropFirst(2))
        Daemon.trapSignals()
        let variables = ProcessEnvironment.variables
        let start = purpose == .run ? nil : ServiceStart(flags: flags, environment: variables)
        var host = Daemon.host
        if let start { _ = chdir(start.service.resolve(".")) }
        host.tryStart = { config in
            if let start { InstalledService.takeRights(of: start.service) }
            return StartInputs.problems(
                of: config, service: start?.service, environment: start?.environment ?? variables)
        }
        let outcome = ConfigLoader.load(
            arguments: start?.flags ?? flags, environment: start?.environment ?? variables,
            readFile: { try PosixFileSystem().readToEnd($0) }, host: host, for: purpose,
            advise: { CommandLineAdvice.forMember(words, parsed: $0) })
        switch outcome {
        case .run(let config, let notices): return await Daemon.run(config, notices: notices)
        case .help: return TextCommands.print(help(for: purpose))
        case .version: return TextCommands.print(ProgramVersion.text)
        case .report(let text, let exitCode): return TextCommands.print(text, exitCode: exitCode)
        case .failure(let message, let exitCode):
            QueuedLog.reportFailure(message)
            return exitCode
        }
    }
}
