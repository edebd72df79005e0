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
    /// The variables for the password of root in a KEY=VALUE file.
    var rootPasswordEntries: [String: String] = [:]
    private let arguments: MemberArguments
    private let environment: [String: String]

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
        RootPasswordSource(environment) ?? RootPasswordSource(rootPasswordEntries)
    }

    /// Reads all settings from the file, the variables and the flags.
    ///
    /// - Parameter contents: returns the content of a file. Its error becomes a problem.
    mutating func read(contents: (String) throws -> [UInt8]) {
        for name in arguments.ignored {
            warn(name, "flag is no longer supported - ignoring", ["flag-name": name])
        }
        if arguments.flags.isEmpty,
            environment.contains(where: {
                !$0.value.isEmpty && Setting.with(variable: $0.key) != nil
            })
        {
            settings.preferredForm = .variable
        }
        var isComplete = false
        if let path = configFile {
            do {
                let bytes = try contents(path)
                if let text = SettingSources.text(of: bytes) {
                    isComplete = readFile(path, text)
                } else {
                    problem("config-file", "\(path): the file is not UTF-8 text")
                }
            } catch {
                // The error contains the path, as in `open /x: no such file or directory`.
                problem("config-file", "\(error)")
            }
        }
        if isComplete {
            reportIneffective()
        } else {
            readVariables()
            readFlags()
        }
    }

    // MARK: Flags

    private mutating func readFlags() {
        for (flag, text) in arguments.flags {
            guard let setting = Setting.named(flag.name) else { continue }
            do {
                let value = try setting.read(text ?? "true")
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
        where variable.hasPrefix("ETCD_") && !text.isEmpty {
            guard let (name, setting) = Setting.with(variable: variable) else {
                reportUnknownVariable(variable)
                continue
            }
            if flagged.contains(setting.name) {
                warn(
                    setting.name,
                    "conflicting environment variable \"\(variable)\" is shadowed by "
                        + "corresponding command-line flag (either unset environment variable or "
                        + "disable flag)", [:])
                continue
            }
            do {
                let value = try setting.read(text)
                override(setting, by: variable, value)
                assign(value, to: setting, origin: .variable, spelling: name)
                notices.append(
                    ConfigNotice(
                        .info, setting: setting.name, "recognized and used environment variable",
                        ["variable-name": variable, "variable-value": setting.shown(text)]))
            } catch {
                reject(
                    text, of: setting, .variable,
                    "invalid value \"\(setting.shown(text))\" for \(variable): \(error)")
            }
        }
    }

    /// Warns about an unknown `ETCD_*` variable. The value is not logged, because it may be a
    /// password.
    private mutating func reportUnknownVariable(_ variable: String) {
        if Setting.otherVariables.contains(variable) {
            if variable == "ETCD_VERSION" {
                warn(variable, "cannot set the version by a variable; ignored", [:])
            } else if variable == "ETCD_VERIFY" {
                warn(variable, "ETCD_VERIFY is a test switch of etcd without effect here", [:])
            }
            return
        }
        warn(
            variable, "unrecognized environment variable",
            ["environment-variable": variable, "hint": hint(for: variable)])
    }

    /// Suggests the setting that an unknown `ETCD_*` name may mean; empty if none is similar.
    func hint(for variable: String) -> String {
        let name = variable.dropFirst(5).lowercased().replacing("_", with: "-")
        if let successor = Setting.removedFlags[name] {
            return "removed in etcd 3; use \(Setting.variable(for: successor))"
        }
        return Setting.similar(to: name).map { "did you mean \(Setting.variable(for: $0))?" } ?? ""
    }

    // MARK: Shared steps

    mutating func assign(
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

    /// Reports an invalid value of a variable or a file, with advice.
    mutating func reject(
        _ value: String, of setting: Setting, _ origin: SettingOrigin, _ message: String
    ) {
        let advice = advice(value, setting, origin)
        problem(setting.name, message + advice.text, corrections: advice.lines)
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

    /// Decodes UTF-8, or UTF-16 with a byte order mark, which etcd accepts for YAML. Returns `nil`
    /// for other bytes.
    private static func text(of bytes: [UInt8]) -> String? {
        switch bytes.prefix(2) {
        case [0xFF, 0xFE], [0xFE, 0xFF]:
            let (low, high) = bytes[0] == 0xFF ? (0, 1) : (1, 0)
            let units = stride(from: 2, to: bytes.count - 1, by: 2).map {
                UInt16(bytes[$0 + high]) << 8 | UInt16(bytes[$0 + low])
            }
            return String(validating: units, as: UTF16.self)
        default:
            let hasMark = bytes.starts(with: [0xEF, 0xBB, 0xBF])
            return String(validating: bytes.dropFirst(hasMark ? 3 : 0), as: UTF8.self)
        }
    }

    /// Reports flags and variables without effect, because a YAML file replaces them.
    private mutating func reportIneffective() {
        let path = configFile ?? ""
        for (flag, _) in arguments.flags {
            warn(flag.name, "--\(flag.name) has no effect: \(path) replaces all flags", [:])
        }
        for variable in environment.keys.sorted()
        where variable.hasPrefix("ETCD_") && variable != "ETCD_CONFIG_FILE" {
            guard let (name, _) = Setting.with(variable: variable) else { continue }
            warn(name, "\(variable) has no effect: \(path) replaces all variables", [:])
        }
        // As in etcd, their syntax is checked anyway.
        for (flag, text) in arguments.flags {
            guard let setting = Setting.named(flag.name) else { continue }
            do { _ = try setting.read(text ?? "true") } catch {
                reportFlag(flag, text ?? "", setting, error)
            }
        }
    }
}
