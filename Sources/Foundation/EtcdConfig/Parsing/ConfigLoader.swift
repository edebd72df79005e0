//  The entry point: loads the configuration of a member from flags, the environment and a file.

/// The result of loading the configuration: what the program must do next.
package enum ConfigOutcome: Sendable {
    /// Log the notices, and start a member or a proxy.
    case run(ServerConfig, notices: [ConfigNotice])
    /// The flags include `--help`.
    case help
    /// The flags include `--version`.
    case version
    /// The result of a check, or the settings: print to standard output, exit with the code.
    case report(text: String, exitCode: Int32)
    /// Print to standard error, exit with the code: 2 for an invalid command line, 1 for an invalid
    /// configuration.
    case failure(message: String, exitCode: Int32)
}

/// The loader that turns a command line, environment variables and a file into a `ConfigOutcome`.
package enum ConfigLoader {
    /// Whether to start with the configuration, or to report its problems or its values.
    package enum Purpose { case run, check, print }

    /// Loads the configuration. Has no side effects; all inputs are parameters.
    ///
    /// - Parameters:
    ///   - arguments: the flags.
    ///   - readFile: returns the content of a configuration file. Its error is printed, and
    ///     should contain the path.
    ///   - advise: returns lines about what the user may have meant by invalid flags.
    package static func load(
        arguments: [String], environment: [String: String],
        readFile: (String) throws -> [UInt8], host: ConfigHost = ConfigHost(),
        for purpose: Purpose = .run, advise: (MemberArguments) -> String = { _ in "" }
    ) -> ConfigOutcome {
        let parsed = MemberArguments(arguments)
        if parsed.wantsHelp { return .help }
        var sources = SettingSources(arguments: parsed, environment: environment)
        sources.read(contents: readFile)
        let isMalformed = !parsed.errors.isEmpty || parsed.stray != nil
        let hint = (isMalformed ? advise(parsed) : "") + "See 'etcd-swift --help'.\n"
        if !sources.flagErrors.isEmpty {
            let errors = sources.flagErrors.map { Secrets.hidden(in: $0) + "\n" }
            return .failure(message: errors.joined() + hint, exitCode: 2)
        }
        if let stray = parsed.stray {
            let shown = Secrets.hidden(inAddress: stray)
            return .failure(message: "\"\(shown)\" is not a valid flag\n" + hint, exitCode: 1)
        }
        if parsed.wantsVersion { return .version }
        return outcome(purpose, sources, host)
    }

    private static func outcome(
        _ purpose: Purpose, _ sources: SettingSources, _ host: ConfigHost
    ) -> ConfigOutcome {
        let validation = ConfigValidation(sources, host: host)
        let config = validation.config
        var problems = validation.problems
        var isGood: Bool { !problems.contains { $0.severity == .error } }
        if purpose == .check, isGood { problems += host.tryStart(config) }
        let details =
            ConfigReport.problems(problems, validation.settings)
            + validation.settings.hidingSecrets(in: ConfigReport.warnings(validation.notices))
        switch purpose {
        case .print:
            return .report(text: ConfigReport.print(validation, config), exitCode: isGood ? 0 : 1)
        case .check:
            return .report(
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
