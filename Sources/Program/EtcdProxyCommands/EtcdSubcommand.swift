//  The command lines of `gateway start` and `grpc-proxy start`, with etcd's errors and help texts.

import CommandLineParser

/// The parser for `gateway` or `grpc-proxy`: a group whose only command is `start`. As in etcd, it
/// uses cobra's syntax and ignores arguments of `start` that are not flags.
struct EtcdSubcommand: Sendable {
    enum Outcome<Options: Sendable & Hashable>: Sendable, Hashable {
        case start(Options)
        /// To be written to standard output; exit code 0.
        case help(String)
        /// To be written to standard error; exit code 1.
        case failure(String)
    }

    private let group: ToolCommand

    /// - Parameters:
    ///   - entry: the entry of the group.
    ///   - purpose: etcd's description of `start`, such as `start the gateway`.
    init(_ entry: ToolCommand, purpose: String) {
        let start = entry.subcommands[0]
        group = ToolCommand(
            use: entry.name, short: "\(entry.name) related command",
            subcommands: [
                ToolCommand(
                    use: "start", short: purpose, example: start.example, flags: start.flags)
            ])
    }

    /// - Parameters:
    ///   - words: the arguments after the name of the group.
    ///   - options: converts the flags of `start`. Its error is reported like one of the parser.
    func parse<Options>(
        _ words: [String], options: (ToolInvocation) throws(ValueError) -> Options
    ) -> Outcome<Options> {
        var path = ToolPath(root: ToolCommand(use: "etcd-swift", short: ""))
        path.enter(group)
        var rest = words
        do throws(ValueError) {
            if let position = path.firstArgument(of: words) {
                let name = rest.remove(at: position)
                guard name == "start" else { throw path.unknownCommand(name) }
                path.enter(group.subcommands[0])
            }
            guard let invocation = try path.parse(rest), path.command.subcommands.isEmpty else {
                return .help(path.describedUsage)
            }
            // After an empty variable or in a list of a compose file, one flag can take another.
            for flag in path.command.flags {
                let parts = invocation.values(flag.name).flatMap { $0.split(separator: " ") }
                let names = parts.filter { $0.hasPrefix("--") }.map {
                    $0.dropFirst(2).prefix { $0 != "=" }
                }
                guard let other = path.command.flags.first(where: { names.contains($0.name[...]) })
                else { continue }
                throw ValueError(
                    "--\(other.name) is part of the value of --\(flag.name); give each flag its "
                        + "own argument and value")
            }
            return .start(try options(invocation))
        } catch {
            return .failure("Error: \(error)\nRun '\(path.text) --help' for usage.\n")
        }
    }
}

extension ToolInvocation {
    /// Returns a duration in nanoseconds, and rejects a negative one.
    func interval(_ flag: String) throws(ValueError) -> Int64 {
        guard nanoseconds(flag) < 0 else { return nanoseconds(flag) }
        throw ToolFlag.duration(flag, "")
            .rejection(of: text(flag), "it must not be negative", dialect: .cobra)
    }

    /// The elements of `--endpoints`. An occurrence of the flag with an empty value adds nothing.
    var endpoints: [String] {
        guard isGiven("endpoints") else { return list("endpoints") }
        return values("endpoints").filter { !$0.isEmpty }.flatMap { value in
            value.split(separator: ",", omittingEmptySubsequences: false).map { String($0) }
        }
    }
}
