//  The table of all commands, which the program name or the first argument selects from.

import CommandLineParser
import EtcdCtl
import EtcdDiagnosis
import EtcdDiscovery
import EtcdHelmHook
import EtcdProxyCommands
import EtcdSetup
import EtcdTools
import Glibc
import RuntimePosix

/// The program as a library: from command-line arguments to the exit code.
package enum Program {
    /// A command below `etcd-swift`, with the function that runs it.
    struct Command: Sendable {
        let entry: ToolCommand
        /// Whether another module implements the command. Only then does `help COMMAND` show its
        /// own help, and does `CommandLineAdvice.forTool` follow its errors.
        var isTool = true
        /// Takes the name of the program and the arguments after the command, and returns the exit
        /// code.
        let run: @Sendable (_ program: String, _ arguments: [String]) async -> Int32
    }

    /// The commands in the order of the help and the manual page.
    static let commands: [Command] =
        [
            Command(entry: MemberCommand.configEntry, isTool: false) {
                await MemberCommand.runConfig($1)
            },
            Command(entry: HealthcheckCommand.entry) {
                await HealthcheckCommand.run(arguments: $1)
            },
            Command(entry: DiagnoseCommand.entry, run: DiagnoseCommand.run),
            Command(entry: SetupCommand.entry, run: SetupCommand.run),
        ]
        + RecoveryTools.entries.map { entry in
            Command(entry: entry) {
                await RecoveryTools.run(
                    program: $0, arguments: [entry.name] + $1, v2Keys: V2SnapshotKeys.saver)
            }
        } + [
            TextCommands.version, TextCommands.help,
            clientCommand,
            Command(entry: DiscoveryCommand.entry) { await DiscoveryCommand.run(arguments: $1) },
            Command(entry: GatewayCommand.entry) { await GatewayCommand.run(arguments: $1) },
            Command(entry: GRPCProxyCommand.entry) { await GRPCProxyCommand.run(arguments: $1) },
            Command(entry: HelmHookCommand.entry, run: HelmHookCommand.run),
            TextCommands.completion, TextCommands.man,
        ]

    private static let clientCommand = Command(entry: EtcdCtl.entry) {
        await client.run(arguments: $1, calledAs: "\($0) ctl")
    }

    static let client = EtcdCtl(
        v2Backup: V2BackupCommand.command, offline: RecoveryTools.ofClient,
        backups: BackupKeys.reader)

    /// Runs the command for the program name or the first argument, or else a member.
    ///
    /// - Parameters:
    ///   - program: `argv[0]`, with or without a path.
    ///   - arguments: the arguments without the program name.
    /// - Returns: the exit code.
    package static func run(program: String, arguments: [String]) async -> Int32 {
        let name = program.split(separator: "/").last.map { String($0) } ?? "etcd-swift"
        let role = ProgramRole.ofProcess(program: program)
        let rest = Array(arguments.dropFirst())
        let code: Int32
        switch (role, arguments.first) {
        case (.client, _): code = await client.run(arguments: arguments)
        case (.utility, _): code = await RecoveryTools.run(program: "etcdutl", arguments: arguments)
        case (.server, "etcdctl"): code = await client.run(arguments: rest)
        case (.server, "__complete"):
            return TextCommands.print(ToolCompletion(rest, root: root, dialect: .go).text)
        case (.server, _) where Set(arguments) == ["--version", "--verbose"]:
            return await TextCommands.version.run(name, ["--verbose"])
        case (.server, let first):
            guard let command = command(named: first) else {
                return await MemberCommand.run(arguments)
            }
            code = await command.run(name, rest)
            guard command.isTool else { return code }
        }
        // A script that has succeeded gets no advice.
        if code != 0 || isatty(STDERR_FILENO) == 1 {
            var advice = CommandLineAdvice.forTool(
                program: name, arguments, environment: ProcessEnvironment.variables,
                hasFailed: code != 0)
            if code != 0, role == .server {
                advice += CommandLineAdvice.forClientCommandOfSameName(program: name, arguments)
            }
            if !advice.isEmpty { FileDescriptors.write(advice, to: STDERR_FILENO) }
        }
        return code
    }

    static func command(named name: String?) -> Command? {
        // Scripts run the client in loops, and building the table would take a tenth of its time.
        name == clientCommand.entry.name ? clientCommand : commands.first { $0.entry.name == name }
    }
}
