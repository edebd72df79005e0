//  Rules for timeouts, sizes and counts.

import RuntimeCore

struct LimitRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    func check() {
        checkTiming()
        checkLimits()
    }

    private func checkTiming() {
        let heartbeat = settings.unsigned("heartbeat-interval")
        let election = settings.unsigned("election-timeout")
        if heartbeat == 0 {
            findings.error(
                "heartbeat-interval", "--heartbeat-interval must be >0 (set to 0ms)",
                suggesting: "100")
        }
        if settings.milliseconds("compact-hash-check-time") == 0 {
            findings.error(
                "compact-hash-check-time", "--compact-hash-check-time must be >0 (set to 0s)",
                suggesting: "1m")
        }
        if election == 0 {
            findings.error(
                "election-timeout", "--election-timeout must be >0 (set to 0ms)", suggesting: "1000"
            )
            return
        }
        let (least, overflows) = heartbeat.multipliedReportingOverflow(by: 5)
        if overflows || election < least {
            findings.error(
                "election-timeout",
                "--election-timeout[\(election)ms] should be at least as 5 times as "
                    + "--heartbeat-interval[\(heartbeat)ms]",
                corrections: overflows || least > ConfigBounds.electionMillisecondsMax
                    ? [settings.line("heartbeat-interval", String(max(1, election / 10)))]
                    : [settings.line("election-timeout", String(least))])
        }
        if election > ConfigBounds.electionMillisecondsMax {
            findings.error(
                "election-timeout",
                "--election-timeout[\(election)ms] is too long, and should be set less than "
                    + "\(ConfigBounds.electionMillisecondsMax)ms",
                suggesting: String(ConfigBounds.electionMillisecondsMax))
        }
    }

    private func checkLimits() {
        if settings.signed("max-learners") < 0 {
            findings.error("max-learners", "--max-learners must not be negative", suggesting: "1")
        }
        let priority = settings.signed("leader-priority")
        if !(-100...100).contains(priority) {
            findings.error(
                "leader-priority",
                "--leader-priority must be from -100 to 100 (set to \(priority))",
                suggesting: priority < 0 ? "-100" : "100")
        }
        let request = settings.unsigned("max-request-bytes")
        if request > ConfigBounds.requestBytesAdvised {
            findings.note(
                .warning, "max-request-bytes", "exceeded recommended request limit",
                [
                    "max-request-bytes": String(request),
                    "recommended-request-bytes": String(ConfigBounds.requestBytesAdvised),
                ])
        }
        if request > ConfigBounds.requestBytesMax {
            findings.note(
                .warning, "max-request-bytes",
                "the request limit is reduced to the maximum size of a WAL record",
                [
                    "max-request-bytes": String(request),
                    "used": String(ConfigBounds.requestBytesMax),
                ])
        }
        if settings.signed("quota-backend-bytes") > ConfigBounds.quotaBytesAdvised {
            findings.note(
                .warning, "quota-backend-bytes", "quota exceeds the recommended maximum of 8 GiB")
        }
        for name in ["snapshot-count", "snapshot-catchup-entries"]
        where settings.unsigned(name) == 0 {
            let standard = Setting.named(name)?.standard ?? ""
            findings.note(
                .info, name, "updating \(name) to default", ["given": "0", "updated": standard])
        }
    }
}

/// Upper limits for the values of settings.
enum ConfigBounds {
    static let electionMillisecondsMax: UInt64 = 50_000
    static let requestBytesAdvised: UInt64 = 10 << 20
    static let quotaBytesAdvised: Int64 = 8 << 30
    /// The largest request that fits into a WAL record, together with the fields that the member
    /// adds. A larger request would be accepted, and then stop every member that tries to write it.
    static let requestBytesMax = UInt64(Limits.walRecordBytesMax - 64 << 10)
    /// The maximum number of hours in a duration.
    static let retentionHoursMax = Int64.max / 3_600_000_000_000
    /// The maximum length of keys and texts in a YAML file after expanding aliases. Without a
    /// limit, a few short lines could use any amount of memory.
    static let yamlExpansionMax = 1 << 20
    /// The maximum depth of a YAML file; settings need three.
    static let yamlDepthMax = 100
}
