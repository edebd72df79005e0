//  The commands besides running a member, selected by the program name or the first argument.

import CProcess
import EtcdConfig
import EtcdCtl
import EtcdDiagnosis
import EtcdDiscovery
import EtcdHelmHook
import EtcdProxyCommands
import EtcdTools
import Glibc
import RuntimePosix

/// The table of subcommands, with the function that runs each of them.
enum Subcommand {
    /// A function that runs one subcommand.
    ///
    /// - Parameters:
    ///   - program: the program's name.
    ///   - arguments: the arguments after the subcommand.
    /// - Returns: the exit code.
    private typealias Body =
        @Sendable (_ program: String, _ arguments: [String]) async -> Int32

    private static let client = EtcdCtl(
        v2Backup: V2BackupCommand.command, offline: RecoveryTools.ofClient,
        backups: BackupKeys.reader)

    private static let bodies: [String: Body] = [
        "check": tool("check"),
        "ctl": { await client.run(arguments: $1, calledAs: "\($0) ctl") },
        "defrag": tool("defrag"),
        "diagnose": { await DiagnoseCommand.run(program: $0, arguments: $1) },
        "discovery": { await DiscoveryCommand.run(arguments: $1) },
        "etcdctl": { await client.run(arguments: $1) },
        "gateway": { await GatewayCommand.run(arguments: $1) },
        "grpc-proxy": { await GRPCProxyCommand.run(arguments: $1) },
        "hashkv": tool("hashkv"),
        "healthcheck": { await HealthcheckCommand.run(arguments: $1) },
        "helm-hook": { await HelmHookCommand.run(program: $0, arguments: $1) },
        "migrate": tool("migrate"),
        "recover": tool("recover"),
        "snapshot": tool("snapshot"),
    ]

    /// Runs the command for the program name or the first argument.
    ///
    /// - Parameters:
    ///   - program: `argv[0]`, with or without a path.
    ///   - arguments: the arguments without the program name.
    /// - Returns: the exit code, or `nil` to start a member.
    static func run(program: String, arguments: [String]) async -> Int32? {
        let name = program.split(separator: "/").last.map { String($0) } ?? "etcd-swift"
        let role = ProgramRole.ofProcess(program: program)
        guard let code = await run(role, name: name, arguments) else { return nil }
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

    private static func run(_ role: ProgramRole, name: String, _ arguments: [String]) async
        -> Int32?
    {
        switch role {
        case .client: return await client.run(arguments: arguments)
        case .utility: return await RecoveryTools.run(program: "etcdutl", arguments: arguments)
        case .server: break
        }
        if arguments == ["version", "--verbose"] || Set(arguments) == ["--version", "--verbose"] {
            FileDescriptors.write(ProgramVersion.text + linkedLibraries, to: STDOUT_FILENO)
            return 0
        }
        if arguments.first == "help", let topic = arguments.dropFirst().first {
            let words = Array(arguments.dropFirst(2)) + ["--help"]
            // The client has its own command `help`, so it gets the arguments unchanged.
            if CommandLineAdvice.clientCommands.contains(topic) {
                return await client.run(arguments: arguments, calledAs: "\(name) ctl")
            }
            if topic == "ctl" { return await client.run(arguments: [], calledAs: "\(name) ctl") }
            if topic == "etcdctl" { return await client.run(arguments: []) }
            return await bodies[topic]?(name, words)
        }
        guard let first = arguments.first, let body = bodies[first] else { return nil }
        return await body(name, Array(arguments.dropFirst()))
    }

    /// The lines that `--verbose` adds to the version.
    private static var linkedLibraries: String {
        let lines = String(cString: process_linked_libraries())
        return lines.isEmpty ? "Only builds by scripts/build.sh list their libraries.\n" : lines
    }

    private static func tool(_ command: String) -> Body {
        { await RecoveryTools.run(program: $0, arguments: [command] + $1) }
    }
}
