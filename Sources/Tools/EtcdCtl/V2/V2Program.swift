//  etcdctl for the v2 API: the tree of its commands, and how a command line is run.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport

struct V2Program {
    private static let flags: [ToolFlag] = [
        .boolean("debug", "output cURL commands which can be used to reproduce the request"),
        .boolean("no-sync", "don't synchronize cluster information before sending request"),
        .text(
            "output", "output response in the given format (`simple`, `extended` or `json`)",
            shorthand: "o",
            initial: "simple"),
        .text(
            "discovery-srv", "domain name to query for SRV records describing cluster endpoints",
            shorthand: "D"),
        .boolean("insecure-discovery", "accept insecure SRV records describing cluster endpoints"),
        .text("peers", "DEPRECATED - \"--endpoints\" should be used instead", shorthand: "C"),
        .text("endpoint", "DEPRECATED - \"--endpoints\" should be used instead"),
        .text(
            "endpoints",
            "a comma-delimited list of machine addresses in the cluster (default: "
                + "\"http://127.0.0.1:2379,http://127.0.0.1:4001\")"),
        .text("cert-file", "identify HTTPS client using this SSL certificate file"),
        .text("key-file", "identify HTTPS client using this SSL key file"),
        .text("ca-file", "verify certificates of HTTPS-enabled servers using this CA bundle"),
        .text(
            "username", "provide username[:password] and prompt if password is not supplied.",
            shorthand: "u"),
        .duration("timeout", "connection timeout per request", initial: "2s"),
        .duration(
            "total-timeout", "timeout for the command execution (except watch)",
            initial: "5s"),
        V2Help.flag, .boolean("version", "print the version", shorthand: "v"),
    ]

    let root: ToolCommand

    init(backup: ToolCommand) {
        root = ToolCommand(
            use: "etcdctl", short: "A simple command line client for etcd.", flags: Self.flags,
            subcommands: [
                backup, V2HealthCommand.command, V2WriteCommands.make,
                V2WriteCommands.makeDirectory, V2WriteCommands.remove,
                V2WriteCommands.removeDirectory, V2ReadCommands.get, V2ReadCommands.list,
                V2WriteCommands.set, V2WriteCommands.setDirectory, V2WriteCommands.update,
                V2WriteCommands.updateDirectory, V2WatchCommands.watch, V2WatchCommands.execute,
                V2MemberCommands.command, V2UserCommands.command, V2RoleCommands.command,
                V2AuthCommands.command,
                ToolCommand(
                    use: "help [command]",
                    short: "Shows a list of commands or help for one command"),
            ])
    }

    /// Returns whether this program knows the command and all flags of a command line.
    func accepts(_ words: [String]) -> Bool {
        var invocation = ToolInvocation(program: root.name)
        var command = root
        var words = Array(words.prefix { $0 != "--" })
        while true {
            let dialect: FlagDialect = command.body == nil ? .go : .urfave
            guard (try? invocation.parse(words, flags: command.flags, dialect: dialect)) != nil
            else { return false }
            words = invocation.arguments
            // The parser takes an unknown flag after an argument for another argument.
            if command.body != nil { return !words.contains { $0.hasPrefix("-") } }
            guard let next = command.subcommands.first(where: { $0.name == words.first }) else {
                return invocation.isOn("version")
            }
            command = next
            words.removeFirst()
        }
    }

    /// Runs one command line, and returns the exit code.
    func run(_ words: [String], calledAs: String? = nil) async -> Int32 {
        var invocation = ToolInvocation(program: root.name)
        invocation.calledAs = calledAs
        var command = root
        var path = root.name
        var words = words
        // The program and each group have their own flags, which end at the name of a subcommand.
        while true {
            if let body = command.body {
                return await run(body, of: command, path: path, words, invocation)
            }
            let isRoot = path == root.name
            let flags = isRoot ? root.flags : [V2Help.flag]
            let programHelp = V2Help.program(command, path: path, flags: flags)
            let help = isRoot ? programHelp : V2Help.group(command, path: path)
            do throws(ValueError) {
                try invocation.parse(words, flags: flags, dialect: .go)
            } catch {
                ToolOutput.write("Incorrect Usage. \(error)\n\n\(help)")
                return report(.plain(error.description))
            }
            if invocation.isOn("help") { return show(help) }
            if invocation.isOn("version") {
                return show("etcdctl version: \(ProgramVersion.etcd)\nAPI version: 2\n")
            }
            guard let name = invocation.arguments.first else { return show(help) }
            words = Array(invocation.arguments.dropFirst())
            let isHelp = name == "help" || name == "h"
            guard let topic = isHelp ? words.first : name else { return show(programHelp) }
            guard let next = command.subcommands.first(where: { $0.name == topic }) else {
                return report(V2CommandError(text: "No help topic for '\(topic)'\n", exitCode: 3))
            }
            command = next
            path = "\(path) \(topic)"
            if isHelp { return show(V2Help.command(command, path: path)) }
        }
    }

    /// Parses the flags of a command and runs it.
    ///
    /// - Parameter global: the flags that were given before the command's name.
    private func run(
        _ body: ToolCommand.Body, of command: ToolCommand, path: String, _ words: [String],
        _ global: ToolInvocation
    ) async -> Int32 {
        let flags = command.flags + [V2Help.flag]
        var invocation = global
        do throws(ValueError) {
            try invocation.parse(words, flags: flags, dialect: .urfave)
        } catch {
            ToolOutput.write("Incorrect Usage: \(error)\n\n\(V2Help.command(command, path: path))")
            return report(.plain(error.description))
        }
        if invocation.isOn("help") { return show(V2Help.command(command, path: path)) }
        do {
            let value = command.takesValue ? invocation.arguments.dropFirst().first : nil
            for word in words.prefix(while: { $0 != "--" }) where word != value {
                try CopiedText.rejectDisguisedFlag(word, among: flags)
            }
            return try await body(invocation)
        } catch let error as ToolError {
            return report(.plain(error.message))
        } catch {
            return report(error as? V2CommandError ?? .plain("\(error)"))
        }
    }

    private func show(_ text: String) -> Int32 {
        ToolOutput.write(text)
        return 0
    }

    private func report(_ error: V2CommandError) -> Int32 {
        ToolOutput.writeError(error.text)
        return error.exitCode
    }
}
