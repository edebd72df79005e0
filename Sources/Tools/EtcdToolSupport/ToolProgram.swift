//  Runs a command-line tool: finds the command, parses its flags, and reports errors.

package import CommandLineParser

/// A tree of commands with the help texts, messages and exit codes of cobra, the Go library that
/// etcd's tools use.
package struct ToolProgram: Sendable {
    private let root: ToolCommand
    /// Whether help texts begin with the description of the command.
    package var describesCommands = false
    /// The last line of help texts.
    package var helpEnding = ""
    /// Returns the last line of the report about an invalid command line.
    package var errorEnding: @Sendable () -> String = { "" }
    package var errorStyle = ErrorStyle.brief
    /// How the user has called the root command, if not by its name; such as `etcd-swift ctl`.
    package var calledAs: String?

    /// What is printed after the error about an invalid command line.
    package enum ErrorStyle: Sendable {
        /// One line that points to `--help`, so that the error stays on the screen.
        case brief
        /// The usage, as in etcdctl.
        case usage
        /// The usage and the error again, as in etcdutl.
        case usageAndError
    }

    /// The command `completion`, for the programs that have it.
    package static let completion = ToolCommand(
        use: "completion [bash|zsh|fish|powershell]", short: "Generate completion script",
        argumentCount: 1, choices: ToolCompletion.shells, showsFlagsInUse: false,
        body: { invocation in
            ToolOutput.write(
                ToolCompletion.script(invocation.arguments[0], for: invocation.program))
            return 0
        })

    /// Creates a program with the commands of `root` and the command `help`.
    ///
    /// - Parameter helpGroup: the heading under which the list of commands shows `help`.
    package init(root: ToolCommand, helpGroup: String = "") {
        var root = root
        root.subcommands.append(
            ToolCommand(
                use: "help [command]", short: "Help about any command",
                long: """
                    Help provides help for any command in the application.
                    Simply type \(root.name) help [path to command] for full details.
                    """, group: helpGroup, body: { _ in 0 }))
        self.root = root
    }

    /// Runs one command.
    ///
    /// - Parameter arguments: the command, its flags and arguments.
    /// - Returns: the exit code.
    package func run(_ arguments: [String]) async -> Int32 {
        if arguments.first == "__complete" {
            let words = Array(arguments.dropFirst())
            ToolOutput.write(ToolCompletion(words, root: root).text)
            return 0
        }
        var path = ToolPath(root: root)
        let rest: [String]
        do throws(ValueError) {
            rest = try path.resolve(arguments)
        } catch {
            // An unknown flag takes the name of the command for its value.
            let meant = root.subcommands.first { arguments.contains($0.name) }
            return max(reject(error, advice: pointerToHelp(path)), meant?.leastErrorCode ?? 0)
        }
        do throws(ValueError) {
            guard let invocation = try path.parse(rest, line: arguments),
                let body = path.command.body
            else {
                ToolOutput.write(help(path))
                return 0
            }
            try path.check(invocation)
            if invocation.words == ["help"] { return printHelp(invocation) }
            return await run(body, invocation, path.command.leastErrorCode)
        } catch {
            let advice = errorStyle == .brief ? pointerToHelp(path) : path.usage() + "\n"
            return max(reject(error, advice: advice), path.command.leastErrorCode)
        }
    }

    private func run(
        _ body: ToolCommand.Body, _ invocation: ToolInvocation, _ leastErrorCode: Int32
    ) async -> Int32 {
        var invocation = invocation
        invocation.calledAs = calledAs
        do {
            return try await body(invocation)
        } catch {
            let failure = error as? ToolError ?? ToolError("\(error)")
            ToolOutput.writeError("Error: \(failure.message)\n")
            return max(failure.exitCode, leastErrorCode)
        }
    }

    /// Reports an invalid command line, and returns the exit code.
    private func reject(_ error: ValueError, advice: String) -> Int32 {
        let line = "Error: \(error)\n"
        ToolOutput.writeError(
            line + advice + (errorStyle == .usageAndError ? line : "") + errorEnding())
        return ToolExit.failure
    }

    private func pointerToHelp(_ path: ToolPath) -> String {
        "Run '\(calledAs ?? root.name)\(path.text.dropFirst(root.name.count)) --help' for usage.\n"
    }

    // MARK: Help

    private func help(_ path: ToolPath) -> String {
        (describesCommands ? path.describedUsage : path.usage()) + helpEnding
    }

    private func printHelp(_ invocation: ToolInvocation) -> Int32 {
        var path = ToolPath(root: root)
        for word in invocation.arguments {
            guard let next = path.subcommand(word) else {
                let topics = invocation.arguments.joined(separator: " ")
                let top = ToolPath(root: root)
                ToolOutput.writeError(
                    "Unknown help topic [`\(topics)`]\n"
                        + (errorStyle == .brief
                            ? pointerToHelp(top) : top.usage(isRequested: false)))
                return ToolExit.failure
            }
            path.enter(next)
        }
        ToolOutput.write(help(path))
        return 0
    }
}
