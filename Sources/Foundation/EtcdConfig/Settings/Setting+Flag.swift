//  The settings as flags, for the parser and for completions.

extension ToolFlag {
    /// All flags of a member except `--help`. Deprecated aliases and ignored flags are hidden.
    static let ofMember: [ToolFlag] = {
        var flags: [ToolFlag] = [
            .text("config-file", "Read the settings from this file."),
            .boolean("version", "Show the version."),
        ]
        flags += Setting.ignoredFlags.map { ToolFlag.boolean($0, "").hidden() }
        for setting in Setting.all {
            flags += ([setting.name] + setting.aliases).map { name in
                ToolFlag(
                    name: name, kind: setting.kind == .bool ? .boolean : .text, help: setting.help,
                    initial: "", choices: setting.choices, isHidden: name != setting.name)
            }
        }
        return flags
    }()
}

extension Setting {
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
