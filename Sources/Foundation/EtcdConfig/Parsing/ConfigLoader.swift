//  The entry point: decides from the command line, the environment and a file what the program
//  does.

/// The result of loading the configuration: what the program must do next.
package enum ConfigOutcome: Sendable {
    /// Log the notices, and start a member or a proxy.
    case run(ServerConfig, notices: [ConfigNotice])
    /// Print to standard output, exit 0.
    case help(String)
    /// Print to standard output, exit 0.
    case version(String)
    /// The result of `config check`, or of `config print` for an invalid configuration: print to
    /// standard output, exit with the code.
    case check(text: String, exitCode: Int32)
    /// The result of `config print`: print to standard output, exit 0.
    case print(String)
    /// Print to standard error, exit with the code: 2 for an invalid command line, 1 for an invalid
    /// configuration.
    case failure(message: String, exitCode: Int32)
}

/// The loader that turns a command line, environment variables and a file into a `ConfigOutcome`.
package enum ConfigLoader {
    private enum Purpose { case run, check, print }

    /// Loads the configuration. Has no side effects; all inputs are parameters.
    ///
    /// - Parameters:
    ///   - arguments: the arguments without the program name.
    ///   - readFile: called at most once, for the file of `--config-file`. Its error is printed and
    ///     should contain the path.
    package static func load(
        arguments: [String], environment: [String: String],
        readFile: (String) throws -> [UInt8], host: ConfigHost = ConfigHost()
    ) -> ConfigOutcome {
        var words = arguments
        var purpose = Purpose.run
        switch words.first {
        case "config":
            switch words.dropFirst().first {
            case "check": purpose = .check
            case "print": purpose = .print
            case "help", "-h", "--help", "-help": return .help(HelpText.full)
            case let other:
                let problem = other.map { "\"\($0)\" is not a config command" } ?? "no command"
                return .failure(
                    message: "\(problem): use config check or config print\n", exitCode: 2)
            }
            words.removeFirst(2)
        case "help":
            // `Subcommand` has already handled `help COMMAND` for the commands of other modules.
            guard let topic = words.dropFirst().first, !topic.hasPrefix("-"),
                !ProgramCommand.firstWords.contains(topic)
            else { return .help(HelpText.full) }
            return .failure(
                message: "there is no command \"\(topic)\"\nSee 'etcd-swift --help'.\n", exitCode: 2
            )
        case let command? where ["completion", "man", "version"].contains(command):
            return textCommand(command, Array(words.dropFirst()))
        case "__complete":
            words.removeFirst()
            return .print(ToolCompletion(words, root: ProgramCommand.root, dialect: .go).text)
        default: break
        }
        let parsed = MemberArguments(words)
        if parsed.wantsHelp { return .help(help(for: purpose)) }
        var sources = SettingSources(arguments: parsed, environment: environment)
        sources.read(contents: readFile)
        let isMalformed = !parsed.errors.isEmpty || parsed.stray != nil
        let advice = isMalformed ? CommandLineAdvice.forMember(arguments, parsed: parsed) : ""
        let hint = advice + "See 'etcd-swift --help'.\n"
        if !sources.flagErrors.isEmpty {
            let errors = sources.flagErrors.map { Secrets.hidden(in: $0) + "\n" }
            return .failure(message: errors.joined() + hint, exitCode: 2)
        }
        if let stray = parsed.stray {
            let shown = Secrets.hidden(inAddress: stray)
            return .failure(message: "\"\(shown)\" is not a valid flag\n" + hint, exitCode: 1)
        }
        if parsed.wantsVersion { return .version(ProgramVersion.text) }
        return outcome(purpose, sources, host)
    }

    private static func help(for purpose: Purpose) -> String {
        switch purpose {
        case .run: HelpText.full
        case .check: HelpText.of(command: "config check") + HelpText.settings
        case .print: HelpText.of(command: "config print") + HelpText.settings
        }
    }

    /// Runs a command that only prints a text.
    private static func textCommand(_ command: String, _ words: [String]) -> ConfigOutcome {
        if MemberArguments(words).wantsHelp { return .help(HelpText.of(command: command)) }
        if command == "completion" { return completion(words) }
        guard let extra = words.first else {
            return command == "man" ? .print(ManualPage.roff) : .version(ProgramVersion.text)
        }
        return .failure(message: "\(command) takes no \"\(extra)\"\n", exitCode: 2)
    }

    private static func completion(_ words: [String]) -> ConfigOutcome {
        if words.count == 1, ProgramCommand.shells.contains(words[0]) {
            return .print(ToolCompletion.script(words[0], for: ProgramCommand.root.name))
        }
        let shells = ProgramCommand.shells.joined(separator: ", ")
        let given =
            words.isEmpty
            ? "missing shell" : "no completion for \"\(words.joined(separator: " "))\""
        return .failure(message: "\(given): completion takes one of \(shells)\n", exitCode: 2)
    }

    private static func outcome(
        _ purpose: Purpose, _ sources: SettingSources, _ host: ConfigHost
    ) -> ConfigOutcome {
        let validation = ConfigValidation(sources, host: host)
        let config = validation.config
        var problems = validation.problems
        var isGood: Bool { !problems.contains { $0.severity == .error } }
        if purpose == .check, isGood { problems += host.checkCertificates(config) }
        let details =
            ConfigReport.problems(problems, validation.settings)
            + validation.settings.hidingSecrets(in: ConfigReport.warnings(validation.notices))
        switch purpose {
        case .print:
            let text = ConfigReport.print(validation, config)
            return isGood ? .print(text) : .check(text: text, exitCode: 1)
        case .check:
            return .check(
                text: "configuration: \(ConfigReport.count(problems))\n" + details,
                exitCode: isGood ? 0 : 1)
        case .run:
            guard isGood else {
                return .failure(
                    message: "failed to verify flags: \(ConfigReport.count(problems))\n" + details
                        + "Correct the settings, and run 'etcd-swift config check'; "
                        + "see troubleshooting.md#configuration-errors\n",
                    exitCode: 1)
            }
            // The remaining problems are warnings. They may be mistakes, so they are logged with
            // their corrections.
            let warnings = problems.map {
                ConfigNotice(
                    .warning, setting: $0.setting,
                    validation.settings.hidingSecrets(in: $0.message),
                    ["correct": $0.corrections.joined(separator: "; ")])
            }
            return .run(config, notices: validation.notices + warnings)
        }
    }
}
