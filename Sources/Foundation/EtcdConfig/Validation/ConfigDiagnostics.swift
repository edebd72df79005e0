//  Collects what the rules find in a configuration.

/// The problems and notices of one validation, each in the order in which they were reported.
final class ConfigDiagnostics {
    private(set) var problems: [ConfigProblem]
    private(set) var notices: [ConfigNotice]
    private let settings: Settings

    /// Starts with the problems and notices that were found while the settings were read.
    init(_ sources: SettingSources) {
        problems = sources.problems
        notices = sources.notices
        settings = sources.settings
    }

    /// Reports an error, which keeps the member from starting.
    ///
    /// - Parameters:
    ///   - value: a valid value of `setting`, which is shown as a corrected line.
    ///   - corrections: complete lines, for other settings or other advice.
    func error(
        _ setting: String, _ message: String, suggesting value: String? = nil,
        corrections: [String] = []
    ) {
        let lines = value.map { [settings.line(setting, $0)] } ?? []
        problems.append(
            ConfigProblem(.error, setting: setting, message, corrections: lines + corrections))
    }

    /// Reports a probable mistake that does not keep the member from starting. The parameters are
    /// those of `error`.
    func warning(
        _ setting: String, _ message: String, suggesting value: String? = nil,
        corrections: [String] = []
    ) {
        tolerating(if: true) {
            error(setting, message, suggesting: value, corrections: corrections)
        }
    }

    /// Runs `checks`. If `etcdStarts` is true, their errors become warnings, because a
    /// configuration that etcd accepts must work here, too.
    func tolerating<Value>(if etcdStarts: Bool, _ checks: () -> Value) -> Value {
        let known = problems.count
        let value = checks()
        if etcdStarts {
            for index in problems.indices.dropFirst(known) { problems[index].severity = .warning }
        }
        return value
    }

    /// Adds a message that is logged at startup, and does not count as a problem.
    func note(
        _ level: ConfigNotice.Level, _ setting: String, _ message: String,
        _ fields: KeyValuePairs<String, String> = [:]
    ) {
        notices.append(ConfigNotice(level, setting: setting, message, fields))
    }
}
