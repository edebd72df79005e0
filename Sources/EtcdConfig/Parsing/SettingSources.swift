//  Merges flags, variables and files: a flag overrides a variable, a variable a KEY=VALUE file; a
//  YAML file replaces everything else. Overridden settings are reported.

/// Collects the settings, with notices and problems about their sources.
struct SettingSources {
    var settings = Settings()
    var notices: [ConfigNotice] = []
    var problems: [ConfigProblem] = []
    /// Errors of the command line itself, which have a different exit code.
    var flagErrors: [String] = []
    private let arguments: Arguments
    private let environment: [String: String]

    init(arguments: Arguments, environment: [String: String]) {
        self.arguments = arguments
        self.environment = environment
        flagErrors = arguments.errors
    }

    /// The file from `--config-file` or its variable.
    var configFile: String? {
        if let path = arguments.configFile, !path.isEmpty { return path }
        return environment["ETCD_CONFIG_FILE"].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// - Parameter contents: reads a file; its error is reported.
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
            nameIneffective()
        } else {
            readVariables()
            readFlags()
        }
    }

    // MARK: Flags

    private mutating func readFlags() {
        for flag in arguments.flags {
            guard let setting = Setting.named(flag.name) else { continue }
            do {
                let value = try setting.read(flag.value ?? "true")
                override(setting, by: "--\(flag.name)", value)
                assign(value, to: setting, origin: .flag, spelling: flag.name)
            } catch {
                reportFlag(flag, setting, error)
            }
        }
    }

    private mutating func reportFlag(
        _ flag: Arguments.Flag, _ setting: Setting, _ error: ValueError
    ) {
        let value = flag.value ?? ""
        let correction = unquoted(value, setting, .flag).map { "\n   correct: \($0)" }.joined()
        flagErrors.append(
            (setting.kind == .bool
                ? "invalid boolean value \"\(value)\" for -\(flag.name): \(error)"
                : "invalid value \"\(value)\" for flag -\(flag.name): \(error)") + correction)
    }

    // MARK: Variables

    private mutating func readVariables() {
        let flagged = Set(arguments.flags.compactMap { Setting.named($0.name)?.name })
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
                        ["variable-name": variable, "variable-value": shown(text, of: setting)]))
            } catch {
                problem(
                    setting.name, "invalid value \"\(text)\" for \(variable): \(error)",
                    corrections: unquoted(text, setting, .variable))
            }
        }
    }

    /// Does not report the value, which may be a password, such as `ETCD_ROOT_PASSWORD` of other
    /// images.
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

    private func hint(for variable: String) -> String {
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

    /// Like etcd 3.6, rejects a setting under its new name and an experimental one.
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

    /// Returns the corrected line if the value is valid without its quotes. Compose files, for
    /// example, pass quotes in a list of variables on to the program.
    func unquoted(_ text: String, _ setting: Setting, _ origin: SettingOrigin) -> [String] {
        let rest = text.withoutQuotes
        guard rest != text, (try? setting.read(rest)) != nil else { return [] }
        return [settings.line(setting.name, rest, as: origin)]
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

    func shown(_ text: String, of setting: Setting) -> String {
        setting.shown(text)
    }

    /// Reports flags and variables without effect, because a YAML file replaces them.
    private mutating func nameIneffective() {
        let path = configFile ?? ""
        for flag in arguments.flags {
            warn(flag.name, "--\(flag.name) has no effect: \(path) replaces all flags", [:])
        }
        for variable in environment.keys.sorted()
        where variable.hasPrefix("ETCD_") && variable != "ETCD_CONFIG_FILE" {
            guard let (name, _) = Setting.with(variable: variable) else { continue }
            warn(name, "\(variable) has no effect: \(path) replaces all variables", [:])
        }
        // As in etcd, their syntax is checked anyway.
        for flag in arguments.flags {
            guard let setting = Setting.named(flag.name) else { continue }
            do { _ = try setting.read(flag.value ?? "true") } catch {
                reportFlag(flag, setting, error)
            }
        }
    }
}

extension Setting {
    /// Whether the value must not be printed.
    private var isSecret: Bool { name == "discovery-password" || name == "discovery-user" }

    /// Returns a command line without secrets.
    package static func shown(commandLine words: [String]) -> [String] {
        var shown: [String] = []
        var pending: Setting?
        for word in words {
            if let setting = pending {
                shown.append(setting.shown(word))
                pending = nil
                continue
            }
            let parts = word.split(separator: "=", maxSplits: 1).map(String.init)
            let name = parts.first.map { $0.drop { $0 == "-" } } ?? ""
            guard word.hasPrefix("-"), let setting = Setting.named(String(name)) else {
                shown.append(word)
                continue
            }
            if parts.count == 2 {
                shown.append("\(parts[0])=\(setting.shown(parts[1]))")
            } else {
                shown.append(word)
                if setting.kind != .bool { pending = setting }
            }
        }
        return shown
    }

    /// Returns the value without secrets.
    func shown(_ text: String) -> String {
        if isSecret { return "***" }
        return ["discovery", "discovery-proxy"].contains(name) ? ConfigURL.withoutUser(text) : text
    }
}
