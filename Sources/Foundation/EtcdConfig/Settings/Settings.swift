//  All settings with their values and origins, for the checks and for `config print`.

import CommandLineParser

/// The source of a value.
package enum SettingOrigin: Sendable, Hashable {
    case standard
    case flag
    case variable
    case keyValueFile(path: String, line: Int)
    case yamlFile(path: String, line: Int)

    package var text: String {
        switch self {
        case .standard: "default"
        case .flag: "flag"
        case .variable: "environment variable"
        case .keyValueFile(let path, let line), .yamlFile(let path, let line): "\(path):\(line)"
        }
    }

    /// Returns whether both values come from the same kind of source, ignoring path and line.
    func isLike(_ other: SettingOrigin) -> Bool {
        switch (self, other) {
        case (.flag, .flag), (.variable, .variable), (.keyValueFile, .keyValueFile),
            (.yamlFile, .yamlFile):
            true
        default: false
        }
    }

    var isYAML: Bool { if case .yamlFile = self { true } else { false } }
}

/// The values of the settings that were given, each with its source. All others have their
/// defaults.
package struct Settings: Sendable {
    struct Assignment: Sendable, Hashable {
        let value: SettingValue
        let origin: SettingOrigin
        /// The name as written: the setting's own, or an alias.
        let spelling: String
    }

    private var assignments: [String: Assignment] = [:]
    /// The syntax in which to suggest a setting that the user has not set: flag, variable or file.
    var preferredForm: SettingOrigin = .flag

    func isSet(_ name: String) -> Bool { assignments[name] != nil }
    func origin(_ name: String) -> SettingOrigin { assignments[name]?.origin ?? .standard }
    func spelling(_ name: String) -> String { assignments[name]?.spelling ?? name }

    mutating func assign(
        _ value: SettingValue, to name: String, origin: SettingOrigin, spelling: String
    ) {
        precondition(Setting.named(name)?.name == name, "no setting \(name)")
        assignments[name] = Assignment(value: value, origin: origin, spelling: spelling)
    }

    func value(_ name: String) -> SettingValue {
        if let assignment = assignments[name] { return assignment.value }
        return Settings.setting(name).standardValue
    }

    func text(_ name: String) -> String { value(name).text }

    /// Returns whether a setting was given, with a value that is not blank.
    func hasText(_ name: String) -> Bool { isSet(name) && !text(name).trimmingBlanks.isEmpty }

    /// Whether `--initial-cluster-state` is `new`.
    var isNewCluster: Bool { text("initial-cluster-state") == "new" }

    /// Whether `--initial-cluster-state` is `auto` and `--join` is not set.
    var formsOrJoins: Bool { text("initial-cluster-state") == "auto" && join == nil }

    func flag(_ name: String) -> Bool {
        guard case .flag(let isOn) = value(name) else { Settings.wrongKind(name) }
        return isOn
    }

    func unsigned(_ name: String) -> UInt64 {
        guard case .unsigned(let number) = value(name) else { Settings.wrongKind(name) }
        return number
    }

    func signed(_ name: String) -> Int64 {
        guard case .signed(let number) = value(name) else { Settings.wrongKind(name) }
        return number
    }

    func nanoseconds(_ name: String) -> UInt64 {
        guard case .nanoseconds(let number) = value(name) else { Settings.wrongKind(name) }
        return UInt64(max(0, number))
    }

    /// Returns a duration in milliseconds. It is rounded up, because 0 has a special meaning for
    /// many settings. It is at most 139 years, so that a deadline in nanoseconds does not overflow.
    func milliseconds(_ name: String) -> UInt64 {
        min((nanoseconds(name) + 999_999) / 1_000_000, 1 << 42)
    }

    func urls(_ name: String) -> [ConfigURL] {
        guard case .urls(let urls) = value(name) else { Settings.wrongKind(name) }
        return urls
    }

    func list(_ name: String) -> [String] {
        guard case .list(let items) = value(name) else { Settings.wrongKind(name) }
        return items
    }

    func gates(_ name: String) -> [FeatureGate: Bool] {
        guard case .gates(let values) = value(name) else { Settings.wrongKind(name) }
        return values
    }

    /// Returns the flag, variable or line of a file that sets `name` to `text`, for a suggested
    /// correction.
    ///
    /// - Parameter origin: whose syntax to use; by default, that of the setting's current source.
    func line(_ name: String, _ text: String, as origin: SettingOrigin? = nil) -> String {
        switch origin ?? (isSet(name) ? self.origin(name) : preferredForm) {
        case .standard, .flag:
            if case .bool = Settings.setting(name).kind { return "--\(name)=\(text)" }
            return "--\(name) \(Settings.shellQuoted(text))"
        case .variable: return "\(Setting.variable(for: name))=\(Settings.shellQuoted(text))"
        case .keyValueFile: return "\(Setting.variable(for: name))=\(KeyValueFile.quoted(text))"
        case .yamlFile:
            let key = Settings.setting(name).yamlKey ?? name
            // etcd rejects a number or a boolean in quotes.
            let isText = ValueForm(Settings.setting(name)) == nil
            let value = isText ? "'\(text.replacing("'", with: "''"))'" : text
            return "\(key.replacing(".", with: ": {")): \(value)"
                + String(repeating: "}", count: key.count { $0 == "." })
        }
    }

    /// Returns the line that sets `name` to `text`. If `name` is not set but the setting `model`
    /// is, uses the syntax of `model`'s source.
    func line(_ name: String, _ text: String, like model: String) -> String {
        line(name, text, as: !isSet(name) && isSet(model) ? origin(model) : nil)
    }

    private static func setting(_ name: String) -> Setting {
        guard let setting = Setting.named(name), setting.name == name else {
            preconditionFailure("no setting \(name)")
        }
        return setting
    }

    private static func wrongKind(_ name: String) -> Never {
        preconditionFailure("setting \(name) has another type")
    }

    /// Quotes a text as one word of a shell command.
    package static func shellQuoted(_ text: String) -> String {
        let isPlain =
            !text.isEmpty
            && text.allSatisfy {
                $0.isASCII && ($0.isLetter || $0.isNumber || "-_./:=,@%+".contains($0))
            }
        return isPlain ? text : "'\(text.replacing("'", with: #"'\''"#))'"
    }
}
