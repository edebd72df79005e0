//  Formats problems and effective settings.

enum ConfigReport {
    /// Returns all problems, numbered, with the corrected lines.
    static func problems(_ problems: [ConfigProblem], _ settings: Settings) -> String {
        var text = ""
        for (position, problem) in problems.enumerated() {
            let word = problem.severity == .error ? "error" : "warning"
            text += "\(position + 1). \(word): \(problem.message)\n"
            if Setting.named(problem.setting) != nil, settings.isSet(problem.setting) {
                text += "   set by: \(settings.origin(problem.setting).text)\n"
            }
            for line in problem.corrections { text += "   correct: \(line)\n" }
        }
        return settings.hidingSecrets(in: text)
    }

    /// Returns a count such as `2 errors, 1 warning`.
    static func count(_ problems: [ConfigProblem]) -> String {
        let errors = problems.count { $0.severity == .error }
        let warnings = problems.count - errors
        let parts = [(errors, "error"), (warnings, "warning")].filter { $0.0 > 0 }
            .map { "\($0.0) \($0.1)\($0.0 == 1 ? "" : "s")" }
        return parts.isEmpty ? "no problems" : parts.joined(separator: ", ")
    }

    /// Returns a line `note: …` for each notice of the level `warning`.
    static func warnings(_ notices: [ConfigNotice]) -> String {
        notices.filter { $0.level == .warning }.map { notice in
            let fields = notice.fields.filter { !$0.value.isEmpty }
                .map { "\($0.key): \($0.value)" }
            return "note: \(notice.message)"
                + (fields.isEmpty ? "" : " (\(fields.joined(separator: ", ")))") + "\n"
        }.joined()
    }

    /// Returns the effective settings as a KEY=VALUE file that loads to the same values. Defaults,
    /// secrets and problems are comments.
    static func print(_ validation: ConfigValidation, _ config: ServerConfig) -> String {
        let settings = validation.settings
        var text = ""
        for section in SettingSection.allCases {
            text += "#[\(section.rawValue)]\n"
            for setting in Setting.all where setting.section == section {
                let value = effective(setting, settings, config)
                let shown = setting.shown(value)
                let line = "\(setting.variable)=\(KeyValueFile.quoted(shown))"
                let isSet = settings.isSet(setting.name)
                if isSet { text += "# \(settings.origin(setting.name).text)\n" }
                text += isSet && shown == value ? line : "#" + line.replacing("\n", with: "\n#")
                text += "\n"
            }
            text += "\n"
        }
        text += config.rootPassword.map(lines) ?? ""
        let problems = validation.problems
        text += "# \(count(problems))\n"
        for line in self.problems(problems, settings).split(separator: "\n") {
            text += "# \(line)\n"
        }
        return text
    }

    /// A password is printed empty, so that a member does not start from this file without it.
    private static func lines(of password: RootPasswordSource) -> String {
        switch password {
        case .file(let path):
            "\(RootPasswordSource.fileVariable)=\(KeyValueFile.quoted(path))\n\n"
        case .text:
            """
            # The password is hidden. Fill it in before you use this file.
            #\(RootPasswordSource.variable)="\(Secrets.mask)"
            \(RootPasswordSource.variable)=""\n\n
            """
        }
    }

    private static func effective(
        _ setting: Setting, _ settings: Settings, _ config: ServerConfig
    ) -> String {
        switch setting.name {
        case "name": config.name
        case "data-dir": config.dataDirectory
        case "initial-advertise-peer-urls":
            config.initialAdvertisePeerURLs.map(\.text).joined(separator: ",")
        case "advertise-client-urls":
            config.advertiseClientURLs.map(\.text).joined(separator: ",")
        case "initial-cluster" where !settings.isSet("initial-cluster"):
            config.initialClusterText
        default: settings.text(setting.name)
        }
    }
}
