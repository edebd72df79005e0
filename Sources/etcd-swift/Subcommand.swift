//  The commands besides running a member, selected by the program name or the first argument.

import EtcdCtl
import EtcdDaemon
import EtcdDiagnosis
import EtcdDiscovery
import EtcdTools

enum Subcommand {
    /// - Parameters:
    ///   - program: the program's name.
    ///   - arguments: the arguments after the subcommand.
    /// - Returns: the exit code.
    private typealias Body =
        @Sendable (_ program: String, _ arguments: [String]) async -> Int32

    private static let bodies: [String: Body] = [
        "check": tool("check"),
        "ctl": { await EtcdCtl.run(arguments: $1) },
        "defrag": tool("defrag"),
        "diagnose": { await DiagnoseCommand.run(program: $0, arguments: $1) },
        "discovery": { await DiscoveryCommand.run(arguments: $1) },
        "etcdctl": { await EtcdCtl.run(arguments: $1) },
        "gateway": { await GatewayCommand.run(arguments: $1) },
        "grpc-proxy": { await GRPCProxyCommand.run(arguments: $1) },
        "hashkv": tool("hashkv"),
        "healthcheck": { await HealthcheckCommand.run(arguments: $1) },
        "migrate": tool("migrate"),
        "recover": tool("recover"),
        "snapshot": tool("snapshot"),
        "version": tool("version"),
    ]

    /// Runs the command for the program name or the first argument.
    ///
    /// - Parameters:
    ///   - program: the name from the system, with or without a path.
    ///   - arguments: the arguments without the program name.
    /// - Returns: the exit code, or `nil` to start a member.
    static func run(program: String, arguments: [String]) async -> Int32? {
        let name = program.split(separator: "/").last.map { String($0) } ?? "etcd-swift"
        switch ProgramRole.ofProcess(program: program) {
        case .client: return await EtcdCtl.run(arguments: arguments)
        case .utility: return await RecoveryTools.run(program: "etcdutl", arguments: arguments)
        case .server: break
        }
        guard let first = arguments.first, let body = bodies[first] else { return nil }
        return await body(name, Array(arguments.dropFirst()))
    }

    private static func tool(_ command: String) -> Body {
        { await RecoveryTools.run(program: $0, arguments: [command] + $1) }
    }
}
