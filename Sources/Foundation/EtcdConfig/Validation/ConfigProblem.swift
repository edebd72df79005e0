//  Errors and warnings about a configuration, and notices to log at startup.

/// An error or warning, with the corrected lines.
package struct ConfigProblem: Sendable, Hashable {
    package enum Severity: Sendable, Hashable {
        /// The member starts, as etcd would, but the setting is probably a mistake.
        case warning
        case error
    }

    package var severity: Severity
    /// The setting that causes the problem.
    package let setting: String
    /// The problem, with etcd's message if it has one.
    package let message: String
    /// The corrected lines, in the format in which the setting was given.
    package let corrections: [String]

    package init(
        _ severity: Severity, setting: String, _ message: String, corrections: [String] = []
    ) {
        self.severity = severity
        self.setting = setting
        self.message = message
        self.corrections = corrections
    }
}

/// A message about the configuration that is logged at startup.
package struct ConfigNotice: Sendable, Hashable {
    package enum Level: Sendable, Hashable {
        case info, warning
    }

    package struct Field: Sendable, Hashable {
        package let key: String
        package let value: String
    }

    package let level: Level
    /// The name of the setting, or of the unknown variable or key.
    package let setting: String
    package let message: String
    /// The fields of the log message, without those whose value is empty.
    package let fields: [Field]

    package init(
        _ level: Level, setting: String, _ message: String,
        _ fields: KeyValuePairs<String, String> = [:]
    ) {
        self.level = level
        self.setting = setting
        self.message = message
        self.fields = fields.filter { !$0.value.isEmpty }
            .map { Field(key: $0.key, value: $0.value) }
    }
}
