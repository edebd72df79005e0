//  Merges flags, variables and files: a flag overrides a variable, a variable a KEY=VALUE file; a
//  YAML file replaces everything else. Overridden settings are reported.

import CommandLineParser

/// Collects the settings, with notices and problems about their sources.
struct SettingSources {
    var settings = Settings()
    var notices: [ConfigNotice] = []
    var problems: [ConfigProblem] = []
    /// The errors in the syntax of the command line. The program exits with code 2 for these
    /// errors, and with code 1 for the errors in `problems`.
    var flagErrors: [String] = []
    /// The variables of a KEY=VALUE file that are no settings, such as the password of root.
    var otherEntries: [String: String] = [:]
    var unread: [UnreadSetting] = []
    /// The lines of the variables that come from an environment file.
    var passed: [String: SettingOrigin] = [:]
    var environment: [String: String]
    let arguments: MemberArguments

    init(arguments: MemberArguments, environment: [String: String]) {
        self.arguments = arguments
        self.environment = environment
        flagErrors = arguments.errors
    }

    /// The file from `--config-file` or its variable.
    var configFile: String? {
        if let path = arguments.configFile, !path.isEmpty { return path }
        return environment["ETCD_CONFIG_FILE"].flatMap { $0.isEmpty ? nil : $0 }
    }

    var rootPassword: RootPasswordSource? {
        RootPasswordSource(environment) ?? RootPasswordSource(otherEntries)
    }

    /// Reads all settings from the file, the variables and the flags.
    ///
    /// - Parameter contents: returns the content of a file. Its error becomes a problem.
    mutating func read(contents: (String) throws -> [UInt8]) {
        for name in arguments.ignored {
            warn(name, "flag is no longer supported - ignoring", ["flag-name": name])
        }
        if let path = arguments.oldConfigFile {
            unread.append(
                UnreadSetting(name: "config-file", text: path, cause: "--config is ignored"))
        }
        if arguments.flags.isEmpty,
            environment.contains(where: {
                !$0.value.isEmpty && Setting.with(variable: $0.key) != nil
            })
        {
            settings.preferredForm = .variable
        }
        for path in environment[Setting.serviceFileVariable]?.split(separator: "\n") ?? [] {
            checkServiceFile(String(path), contents: contents)
        }
        var isComplete = false
        do {
            if let path = configFile { isComplete = try readFile(path, contents: contents) }
        } catch {
            // The error contains the path, as in `open /x: no such file or directory`.
            problem("config-file", "\(error)")
        }
        for (variable, text) in environment.sorted(by: { $0.key < $1.key })
        where Setting.with(variable: variable) == nil {
            // Docker keeps whatever precedes a name in its file. Swapped letters count, too.
            let prefix = variable.uppercased().drop { !$0.isLetter && $0 != "_" }.trimmingPrefix(
                "EXPORT "
            ).prefix(5)
            guard prefix.last == "_", prefix.sorted() == "ETCD_".sorted() else { continue }
            if !text.isEmpty { reportUnknownVariable(variable, text) }
        }
        if isComplete { reportIneffective() } else { readVariables() }
        readFlags(areIgnored: isComplete)
        for setting in Setting.all where settings.isSet(setting.name) && !setting.hasPassword {
            noteSettings(
                in: settings.text(setting.name),
                "--\(setting.name) has another setting in its value")
        }
        for file in unread where file.name == "config-file" && configFile == nil {
            note(file: file, contents: contents)
        }
    }

    // MARK: Flags

    /// As in etcd, the syntax is checked even if a YAML file replaces the flags.
    private mutating func readFlags(areIgnored: Bool) {
        for (flag, text) in arguments.flags {
            guard let setting = Setting.named(flag.name) else { continue }
            do {
                let value = try setting.read(text ?? "true")
                if areIgnored { continue }
                override(setting, by: "--\(flag.name)", value)
                assign(value, to: setting, origin: .flag, spelling: flag.name)
            } catch {
                reportFlag(flag, text ?? "", setting, error)
            }
        }
    }

    private mutating func reportFlag(
        _ flag: ToolFlag, _ text: String, _ setting: Setting, _ error: ValueError
    ) {
        let rejection = flag.rejection(of: setting.shown(text), error.description, dialect: .go)
        let advice = advice(text, setting, .flag)
        let correction = advice.text + advice.lines.map { "\n   correct: \($0)" }.joined()
        flagErrors.append(rejection.description + correction)
    }

    // MARK: Variables

    private mutating func readVariables() {
        let flagged = Set(arguments.flags.compactMap { Setting.named($0.flag.name)?.name })
        for (variable, text) in environment.sorted(by: { $0.key < $1.key })
        where !text.isEmpty {
            guard let (name, setting) = Setting.with(variable: variable) else { continue }
            if flagged.contains(setting.name) {
                warn(
                    setting.name,
                    "conflicting environment variable \"\(variable)\" is shadowed by "
                        + "corresponding command-line flag (either unset environment variable or "
                        + "disable flag)", [:])
                continue
            }
            let isValid = take(
                text, for: setting, key: variable, spelling: name, passed[variable] ?? .variable
            ) { () throws(ValueError) in try setting.read(text) }
            guard isValid else { continue }
            notices.append(
                ConfigNotice(
                    .info, setting: setting.name, "recognized and used environment variable",
                    ["variable-name": variable, "variable-value": setting.shown(text)]))
        }
    }

    private mutating func reportUnknownVariable(_ variable: String, _ text: String) {
        if variable == "ETCD_VERSION" {
            warn(variable, "cannot set the version by a variable; ignored", [:])
        } else if variable == "ETCD_VERIFY" {
            warn(variable, "ETCD_VERIFY is a test switch of etcd without effect here", [:])
        } else if !Setting.otherVariables.contains(variable) {
            reportUnknown(variable, text, at: passed[variable] ?? .variable)
        }
    }

    // MARK: Shared steps

    /// Notes the settings that an unknown variable or key has for certain.
    mutating func noteUnknown(_ key: String, _ text: String, at origin: SettingOrigin) {
        let cause = (origin == .variable ? "" : "\(origin.text): ") + "\(key) is unknown"
        if let name = UnreadSetting.name(of: key) {
            unread.append(
                UnreadSetting(
                    name: name, text: text, cause: cause,
                    yieldsToYAML: !origin.isYAML || Setting.named(name)?.kind != .bool,
                    isAddressed: key.hasPrefix("ETCD_CFG_")))
        }
        // The units of other packages put such a variable on the command line.
        let words = key.split(separator: "_").filter { $0 != "EXTRA" }
        if words.count == 2, ["ETCD", "DAEMON"].contains(words[0]),
            ["ARGS", "FLAGS", "OPTIONS", "OPTS"].contains(words[1])
        {
            noteSettings(in: text, "\(cause), and has flags in its value")
        }
    }

    /// Notes the flags and variables within a text that is ignored.
    mutating func noteSettings(in text: String, _ cause: String) {
        unread += UnreadSetting.mentioned(in: text).map {
            UnreadSetting(name: $0.name, text: $0.text, cause: cause)
        }
    }

    /// Warns about an unknown variable or key, without its value, which may be a password.
    mutating func reportUnknown(_ key: String, _ text: String, at origin: SettingOrigin) {
        noteUnknown(key, text, at: origin)
        var hint = ""
        let old = key.dropFirst("ETCD_".count).lowercased().replacing("_", with: "-")
        if let successor = Setting.removedFlags[old], key.hasPrefix("ETCD_") {
            hint = "removed in etcd 3; use \(Setting.variable(for: successor))"
        } else if origin.isYAML, let name = UnreadSetting.name(of: key) {
            let place = Setting.named(name)?.yamlKey
            hint = place.map { "in a file it belongs to \($0)" } ?? "a YAML file cannot set it"
        } else if let name = UnreadSetting.name(of: key) ?? UnreadSetting.name(like: key) {
            let path = Setting.named(name)?.yamlKey ?? name
            hint = "did you mean \(origin.isYAML ? path : Setting.variable(for: name))?"
        }
        if origin == .variable {
            let fields: KeyValuePairs = ["environment-variable": key, "hint": hint]
            return warn(key, "unrecognized environment variable", fields)
        }
        warn(
            key, "unrecognized key in the configuration file",
            ["key": key, "place": origin.text, "hint": hint])
    }

    /// Notes the settings of a configuration file whose flag or variable is misspelt.
    private mutating func note(file: UnreadSetting, contents: (String) throws -> [UInt8]) {
        var other = SettingSources(
            arguments: MemberArguments([]),
            environment: ["ETCD_CONFIG_FILE": file.text.withoutQuotes])
        other.read(contents: contents)
        let names = Setting.all.map(\.name).filter(other.settings.isSet)
        var found = names.map { ($0, other.settings.text($0)) }
        if other.rootPassword != nil { found.append(("root-password", Secrets.mask)) }
        for (name, text) in found {
            unread.append(
                UnreadSetting(
                    name: name, text: text, cause: file.cause,
                    advice: "--config-file \(Settings.shellQuoted(file.text))"))
        }
    }

    /// Assigns the value of a variable or of a line. Returns false after reporting an invalid one.
    @discardableResult
    mutating func take(
        _ text: String, for setting: Setting, key: String, spelling: String,
        _ origin: SettingOrigin, parse: () throws(ValueError) -> SettingValue
    ) -> Bool {
        do {
            let value = try parse()
            if origin == .variable { override(setting, by: key, value) }
            assign(value, to: setting, origin: origin, spelling: spelling)
            return true
        } catch {
            let advice = advice(text, setting, origin)
            problem(
                setting.name,
                "invalid value \"\(setting.shown(text))\" for \(key): \(error)"
                    + (origin == .variable ? "" : " (\(origin.text))") + advice.text,
                corrections: advice.lines)
            return false
        }
    }

    private mutating func assign(
        _ value: SettingValue, to setting: Setting, origin: SettingOrigin, spelling: String
    ) {
        if spelling != setting.name {
            warn(
                setting.name, "--\(spelling) is deprecated, use --\(setting.name)",
                ["deprecated": spelling])
        }
        checkRepetition(of: setting, origin, spelling)
        settings.assign(value, to: setting.name, origin: origin, spelling: spelling)
    }

    /// Reports an error if a setting is given under both its new and its experimental name, as etcd
    /// 3.6 does.
    private mutating func checkRepetition(
        of setting: Setting, _ origin: SettingOrigin, _ spelling: String
    ) {
        let other = settings.spelling(setting.name)
        guard settings.origin(setting.name).isLike(origin), other != spelling,
            [other, spelling].contains(setting.name)
        else { return }
        let alias = other == setting.name ? spelling : other
        guard Setting.exclusiveAliases.contains(alias) else { return }
        problem(
            setting.name,
            "cannot set --\(alias) and --\(setting.name) at the same time, please use "
                + "--\(setting.name) only")
    }

    /// Reports that a flag or variable overrides a different value from a file.
    private mutating func override(
        _ setting: Setting, by writer: String, _ value: SettingValue
    ) {
        let old = settings.origin(setting.name)
        guard case .keyValueFile = old, settings.value(setting.name) != value else { return }
        notices.append(
            ConfigNotice(
                .info, setting: setting.name,
                "\(writer) overrides \(setting.variable) of \(old.text)"))
    }

    mutating func warn(
        _ setting: String, _ message: String, _ fields: KeyValuePairs<String, String>
    ) {
        notices.append(ConfigNotice(.warning, setting: setting, message, fields))
    }

    mutating func problem(_ setting: String, _ message: String, corrections: [String] = []) {
        problems.append(
            ConfigProblem(.error, setting: setting, message, corrections: corrections))
    }

    /// Returns advice about an invalid value: lines to append to its error, and the corrected
    /// setting if there is one. For example, the value may contain quotes by mistake, because
    /// Docker Compose does not remove them in a list of variables.
    private func advice(
        _ value: String, _ setting: Setting, _ origin: SettingOrigin
    ) -> (text: String, lines: [String]) {
        let repair = ValueRepair(value, of: setting)
        let reasons = [repair.extrasText(in: "the value")].compactMap(\.self) + repair.instructions
        let isValid = repair.text != value && (try? setting.read(repair.text)) != nil
        return (
            reasons.map { "\n   \($0)" }.joined(),
            isValid ? [settings.line(setting.name, setting.shown(repair.text), as: origin)] : []
        )
    }

    /// Reports flags and variables without effect, because a YAML file replaces them.
    private mutating func reportIneffective() {
        guard case .yamlFile(let path, _) = settings.preferredForm else { return }
        for (flag, text) in arguments.flags {
            let cause = "--\(flag.name) has no effect: \(path) replaces all flags"
            warn(flag.name, cause, [:])
            if let setting = Setting.named(flag.name) {
                unread.append(UnreadSetting(name: setting.name, text: text ?? "true", cause: cause))
            }
        }
        for (variable, text) in environment.sorted(by: { $0.key < $1.key }) {
            guard let (name, setting) = Setting.with(variable: variable) else { continue }
            let cause = "\(variable) has no effect: \(path) replaces all variables"
            warn(name, cause, [:])
            unread.append(UnreadSetting(name: setting.name, text: text, cause: cause))
        }
    }
}
