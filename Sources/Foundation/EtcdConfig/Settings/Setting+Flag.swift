//  The settings as flags, for the parser and for completions.

package import CommandLineParser

extension ToolFlag {
    /// All flags of a member except `--help`. Deprecated aliases and ignored flags are hidden.
    package static let ofMember: [ToolFlag] = {
        var flags: [ToolFlag] = [
            .text("config-file", "Read the settings from this file."),
            .boolean("version", "Show the version."),
        ]
        flags += Setting.ignoredFlags.map { ToolFlag.boolean($0, "").hidden() }
        for setting in Setting.all {
            flags += ([setting.name] + setting.aliases).map { name in
                var flag: ToolFlag =
                    setting.kind == .bool ? .boolean(name, setting.help) : .text(name, setting.help)
                flag.choices = setting.choices
                return flag.hidden(name != setting.name)
            }
        }
        return flags
    }()
}

extension Setting {
    /// Returns the setting that a misspelt flag probably means.
    static func similar(to name: String) -> String? {
        closest(to: name, among: all.map(\.name) + ["config-file", "version", "help"])
    }

    /// Whether the value is the path of a file or a directory.
    var isPath: Bool {
        let others = ["audit-log", "discovery-cert", "discovery-key", "discovery-cacert"]
        return kind == .string
            && (name.hasSuffix("-file") || name.hasSuffix("-dir") || others.contains(name))
    }

    /// The values that shell completion offers for this setting.
    fileprivate var choices: [String] {
        if let words = Setting.wordsOfTexts[name] { return words }
        switch kind {
        case .bool: return ["true", "false"]
        case .choice(let choices): return choices
        case .gates: return FeatureGate.allCases.map { "\($0.rawValue)=\(!$0.isEnabledByDefault)" }
        case .string, .uint, .int, .duration, .urls, .list: return []
        }
    }

    /// The valid values of some string settings, for completion. The parser accepts any text for
    /// these settings, and the validation checks it.
    private static let wordsOfTexts: [String: [String]] = [
        "log-level": ServerConfig.LogLevel.allCases.map(\.rawValue),
        "log-format": ServerConfig.LogFormat.allCases.map(\.rawValue),
        "log-outputs": ["default", "stderr", "stdout", "systemd/journal"],
        "metrics": ServerConfig.MetricsDetail.allCases.map(\.rawValue),
        "auto-compaction-mode": ["periodic", "revision", "quota"],
        "tls-min-version": ["TLS1.2", "TLS1.3"],
        "tls-max-version": ["TLS1.2", "TLS1.3"],
        "auth-token": ["simple", "jwt,"],
        "logger": ["zap"],
    ]
}

extension ValueForm {
    /// Returns `nil` unless the setting is a boolean, a number or a duration.
    init?(_ setting: Setting) {
        let kind: ToolFlag.Kind =
            switch setting.kind {
            case .bool: .boolean
            case .uint(let bits): .unsigned(bits: bits)
            case .int: .signed
            case .duration: .duration
            case .string, .urls, .list, .choice, .gates: .text
            }
        self.init(kind, name: setting.name, help: setting.help)
    }
}
