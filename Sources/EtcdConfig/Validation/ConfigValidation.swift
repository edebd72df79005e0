//  Checks all settings and reports all problems at once.

import RuntimeCore

/// Converts settings into a `ServerConfig` and collects problems.
struct ConfigValidation {
    var settings: Settings
    var problems: [ConfigProblem]
    var notices: [ConfigNotice]
    let host: ConfigHost
    /// The advertised URLs, after the default host was replaced.
    var advertisedPeerURLs: [ConfigURL]
    var advertisedClientURLs: [ConfigURL]
    /// `off` until `checkCompaction` has run.
    private(set) var compaction = ServerConfig.Compaction.off
    /// Empty until `checkGates` has run.
    private(set) var featureGates: Set<FeatureGate> = []

    init(_ sources: SettingSources, host: ConfigHost) {
        settings = sources.settings
        problems = sources.problems
        notices = sources.notices
        self.host = host
        advertisedPeerURLs = settings.urls("initial-advertise-peer-urls")
        advertisedClientURLs = settings.urls("advertise-client-urls")
    }

    /// - Returns: the configuration, which is valid only if no problem is an error.
    mutating func run() -> ServerConfig {
        checkSources()
        checkSupport()
        featureGates = checkGates()
        checkTiming()
        checkLimits()
        checkLog()
        checkProtection()
        checkCompaction()
        useDefaultHost()
        checkAddresses()
        let cluster = checkCluster()
        let result = config(cluster, checkTLS())
        checkPeerPort(result)
        return result
    }

    // MARK: Names and paths

    var name: String {
        let name = settings.text("name")
        return name.isEmpty ? "default" : name
    }

    var dataDirectory: String {
        let path = settings.isSet("data-dir") ? settings.text("data-dir") : ""
        return path.isEmpty ? "\(name).etcd" : path
    }

    // MARK: Reporting

    mutating func error(_ setting: String, _ message: String, corrections: [String] = []) {
        problems.append(
            ConfigProblem(.error, setting: setting, message, corrections: corrections))
    }

    mutating func doubt(_ setting: String, _ message: String, corrections: [String] = []) {
        problems.append(
            ConfigProblem(.warning, setting: setting, message, corrections: corrections))
    }

    /// Runs `checks`, and reports their errors as warnings if etcd starts in spite of them.
    mutating func tolerating(if etcdStarts: Bool, _ checks: (inout ConfigValidation) -> Void) {
        let known = problems.count
        checks(&self)
        guard etcdStarts else { return }
        for place in problems.indices.dropFirst(known) { problems[place].severity = .warning }
    }

    mutating func note(
        _ level: ConfigNotice.Level, _ setting: String, _ message: String,
        _ fields: KeyValuePairs<String, String> = [:]
    ) {
        notices.append(ConfigNotice(level, setting: setting, message, fields))
    }

    // MARK: Single settings

    private mutating func checkSources() {
        for entry in host.invalidVariables {
            note(
                .warning, entry, "found invalid environment variable",
                ["environment-variable": entry, "hint": "missing \"=\""])
        }
        for setting in Setting.all
        where setting.kind == .string && settings.isSet(setting.name)
            && setting.name != "initial-cluster"
        {
            let text = settings.text(setting.name)
            guard text.count > 1, let quote = text.first, "\"'".contains(quote), text.last == quote
            else { continue }
            doubt(
                setting.name, "the quotes are part of --\(setting.name): \(setting.shown(text))",
                corrections: [
                    settings.line(setting.name, setting.shown(String(text.dropFirst().dropLast())))
                ])
        }
    }

    private mutating func checkTiming() {
        let heartbeat = settings.unsigned("heartbeat-interval")
        let election = settings.unsigned("election-timeout")
        if heartbeat == 0 {
            error(
                "heartbeat-interval", "--heartbeat-interval must be >0 (set to 0ms)",
                corrections: [settings.line("heartbeat-interval", "100")])
        }
        if settings.milliseconds("compact-hash-check-time") == 0 {
            error(
                "compact-hash-check-time", "--compact-hash-check-time must be >0 (set to 0s)",
                corrections: [settings.line("compact-hash-check-time", "1m")])
        }
        if election == 0 {
            error(
                "election-timeout", "--election-timeout must be >0 (set to 0ms)",
                corrections: [settings.line("election-timeout", "1000")])
            return
        }
        let (least, overflows) = heartbeat.multipliedReportingOverflow(by: 5)
        if overflows || election < least {
            error(
                "election-timeout",
                "--election-timeout[\(election)ms] should be at least as 5 times as "
                    + "--heartbeat-interval[\(heartbeat)ms]",
                corrections: overflows || least > ConfigBounds.electionMillisecondsMax
                    ? [settings.line("heartbeat-interval", String(max(1, election / 10)))]
                    : [settings.line("election-timeout", String(least))])
        }
        if election > ConfigBounds.electionMillisecondsMax {
            error(
                "election-timeout",
                "--election-timeout[\(election)ms] is too long, and should be set less than "
                    + "\(ConfigBounds.electionMillisecondsMax)ms",
                corrections: [
                    settings.line("election-timeout", String(ConfigBounds.electionMillisecondsMax))
                ])
        }
    }

    private mutating func checkLimits() {
        if settings.signed("max-learners") < 0 {
            error(
                "max-learners", "--max-learners must not be negative",
                corrections: [settings.line("max-learners", "1")])
        }
        let request = settings.unsigned("max-request-bytes")
        if request > ConfigBounds.requestBytesAdvised {
            note(
                .warning, "max-request-bytes", "exceeded recommended request limit",
                [
                    "max-request-bytes": String(request),
                    "recommended-request-bytes": String(ConfigBounds.requestBytesAdvised),
                ])
        }
        if request > ConfigBounds.requestBytesMax {
            note(
                .warning, "max-request-bytes",
                "the request limit is reduced to the maximum of a log record",
                [
                    "max-request-bytes": String(request),
                    "used": String(ConfigBounds.requestBytesMax),
                ])
        }
        if settings.signed("quota-backend-bytes") > ConfigBounds.quotaBytesAdvised {
            note(
                .warning, "quota-backend-bytes",
                "quota exceeds the recommended maximum of 8 GiB")
        }
        for name in ["snapshot-count", "snapshot-catchup-entries"]
        where settings.unsigned(name) == 0 {
            let standard = Setting.named(name)?.standard ?? ""
            note(.info, name, "updating \(name) to default", ["given": "0", "updated": standard])
        }
    }

    private mutating func checkCompaction() {
        let mode = settings.text("auto-compaction-mode")
        guard ["", "periodic", "revision", "quota"].contains(mode) else {
            error(
                "auto-compaction-mode", "unknown auto-compaction-mode \"\(mode)\"",
                corrections: [settings.line("auto-compaction-mode", "periodic")])
            return
        }
        let text = settings.text("auto-compaction-retention")
        // As in etcd, an integer is a number of revisions or hours; any other text is a duration.
        if text.isEmpty {
            compaction = .off
        } else if let number = Int64(text), number >= 0 {
            compaction =
                mode == "revision"
                ? .keeping(revisions: number)
                : .keeping(
                    nanoseconds: checkedHours(number) * 3_600_000_000_000, mode: mode)
        } else if let nanoseconds = try? GoSyntax.duration(text) {
            compaction = checkedCompaction(keeping: nanoseconds, written: text, mode: mode)
        } else {
            return error(
                "auto-compaction-retention",
                "error parsing CompactionRetention: time: invalid duration \"\(text)\"")
        }
        if mode == "quota", compaction == .off {
            error(
                "auto-compaction-retention",
                "--auto-compaction-mode quota needs the age of the history that is always kept",
                corrections: [settings.line("auto-compaction-retention", "10m")])
        }
    }

    private mutating func checkedHours(_ hours: Int64) -> Int64 {
        guard hours > ConfigBounds.retentionHoursMax else { return hours }
        doubt(
            "auto-compaction-retention",
            "\(hours) hours are too many; using the most, \(ConfigBounds.retentionHoursMax)")
        return ConfigBounds.retentionHoursMax
    }

    private mutating func checkedCompaction(
        keeping nanoseconds: Int64, written: String, mode: String
    )
        -> ServerConfig.Compaction
    {
        if nanoseconds < 0 {
            doubt(
                "auto-compaction-retention",
                "--auto-compaction-retention \(written) is negative; nothing is compacted")
        }
        guard mode == "revision", nanoseconds > 0 else {
            return .keeping(nanoseconds: nanoseconds, mode: mode)
        }
        // A guess that the operator meant a time would delete history that etcd has kept.
        doubt(
            "auto-compaction-retention",
            "--auto-compaction-mode revision counts revisions: as in etcd, \(written) keeps "
                + "\(nanoseconds) of them",
            corrections: [settings.line("auto-compaction-mode", "periodic")])
        return .keeping(revisions: nanoseconds)
    }
}

/// Limits for single settings.
enum ConfigBounds {
    static let electionMillisecondsMax: UInt64 = 50_000
    static let requestBytesAdvised: UInt64 = 10 << 20
    static let quotaBytesAdvised: Int64 = 8 << 30
    /// What fits into a log record together with the fields that the member adds. A larger request
    /// would be accepted and then stop all members that write it.
    static let requestBytesMax = UInt64(Limits.walRecordBytesMax - 64 << 10)
    /// The maximum number of hours in a duration.
    static let retentionHoursMax = Int64.max / 3_600_000_000_000
    /// The maximum length of keys and texts in a YAML file after expanding aliases. Without a
    /// limit, a few short lines could use any amount of memory.
    static let yamlExpansionMax = 1 << 20
    /// The maximum depth of a YAML file; settings need three.
    static let yamlDepthMax = 100
}
