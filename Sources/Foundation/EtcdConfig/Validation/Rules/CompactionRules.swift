//  Rules for automatic compaction.

import CommandLineParser

struct CompactionRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    /// Returns the configured automatic compaction; `off` after an error.
    func check() -> ServerConfig.Compaction {
        let mode = settings.text("auto-compaction-mode")
        guard ["", "periodic", "revision", "quota"].contains(mode) else {
            findings.error(
                "auto-compaction-mode", "unknown auto-compaction-mode \"\(mode)\"",
                suggesting: "periodic")
            return .off
        }
        guard let compaction = retention(mode: mode) else { return .off }
        if mode == "quota", compaction == .off {
            findings.error(
                "auto-compaction-retention",
                "--auto-compaction-mode quota needs --auto-compaction-retention, the age of the "
                    + "history to keep",
                suggesting: "10m")
        }
        return compaction
    }

    /// Parses `--auto-compaction-retention`. As in etcd, an integer is a number of revisions or of
    /// hours, and any other text is a duration.
    ///
    /// - Returns: `nil` if the text is neither.
    private func retention(mode: String) -> ServerConfig.Compaction? {
        let text = settings.text("auto-compaction-retention")
        if text.isEmpty { return .off }
        if let number = Int64(text), number >= 0 {
            if mode == "revision" { return .keeping(revisions: number) }
            return .keeping(nanoseconds: checkedHours(number) * 3_600_000_000_000, mode: mode)
        }
        if let nanoseconds = try? GoSyntax.duration(text) {
            return checkedDuration(nanoseconds, written: text, mode: mode)
        }
        findings.error(
            "auto-compaction-retention",
            "error parsing CompactionRetention: time: invalid duration \"\(text)\"; the value "
                + "must be a whole number of "
                + (mode == "revision" ? "revisions" : "hours, or \(ValueForm.durationRule)"))
        return nil
    }

    private func checkedHours(_ hours: Int64) -> Int64 {
        guard hours > ConfigBounds.retentionHoursMax else { return hours }
        findings.warning(
            "auto-compaction-retention",
            "\(hours) hours are too many; using the most, \(ConfigBounds.retentionHoursMax)")
        return ConfigBounds.retentionHoursMax
    }

    private func checkedDuration(_ nanoseconds: Int64, written: String, mode: String)
        -> ServerConfig.Compaction
    {
        if nanoseconds < 0 {
            findings.warning(
                "auto-compaction-retention",
                "--auto-compaction-retention \(written) is negative; nothing is compacted")
        }
        guard mode == "revision", nanoseconds > 0 else {
            return .keeping(nanoseconds: nanoseconds, mode: mode)
        }
        // The operator probably meant a time. But acting on that guess would delete history that
        // etcd has kept.
        findings.warning(
            "auto-compaction-retention",
            "--auto-compaction-mode revision counts revisions: as in etcd, \(written) keeps "
                + "\(nanoseconds) of them",
            corrections: [settings.line("auto-compaction-mode", "periodic")])
        return .keeping(revisions: nanoseconds)
    }
}

extension ServerConfig.Compaction {
    fileprivate static func keeping(revisions: Int64) -> Self {
        revisions > 0 ? .revisions(revisions) : .off
    }

    /// - Parameter mode: the compaction mode. Any value other than `quota` means periodic
    ///   compaction.
    fileprivate static func keeping(nanoseconds: Int64, mode: String) -> Self {
        guard nanoseconds > 0 else { return .off }
        let milliseconds = UInt64(nanoseconds) / 1_000_000
        return mode == "quota"
            ? .quota(milliseconds: milliseconds) : .periodic(milliseconds: milliseconds)
    }
}
