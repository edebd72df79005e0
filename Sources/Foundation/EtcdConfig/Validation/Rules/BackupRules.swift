//  Rules for scheduled backups (`--backup-url`).

import CommandLineParser

struct BackupRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    /// Returns the backup settings; `nil` if backups are off or a setting is invalid.
    func check() -> BackupSettings? {
        let url = settings.text("backup-url")
        let archive = UInt64(settings.nanoseconds("backup-archive-interval"))
        if archive > 0, url.isEmpty {
            findings.error(
                "backup-archive-interval", "--backup-archive-interval needs --backup-url")
        } else if archive > 0, !(1_000_000_000...3_600_000_000_000).contains(archive) {
            findings.error(
                "backup-archive-interval", "--backup-archive-interval must be 0, or from 1s to 1h",
                suggesting: "10s")
        }
        if url.isEmpty {
            let unused = ["backup-recipients", "backup-s3-endpoint", "backup-s3-credentials-file"]
            if let name = unused.first(where: settings.hasText) {
                findings.warning(name, "--\(name) is set, but backups are off without --backup-url")
            }
            return nil
        }
        let location = value("backup-url") { () throws(ValueError) in try BackupLocation(url) }
        let text = settings.text("backup-retention")
        let retention = value("backup-retention") { () throws(ValueError) in
            try BackupRetention(text)
        }
        let s3 = value("backup-s3-endpoint") { () throws(ValueError) in
            try S3Settings(text: settings.text)
        }
        let recipients = value("backup-recipients") { () throws(ValueError) in
            try AgeKey.recipients(in: settings.text("backup-recipients"))
        }
        let seconds = Int64(settings.nanoseconds("backup-interval") / 1_000_000_000)
        if seconds == 0 {
            findings.error(
                "backup-interval", "--backup-interval must be at least 1s", suggesting: "1h")
        }
        guard let location, let retention, let s3, let recipients else { return nil }
        var result = BackupSettings(
            location: location, intervalSeconds: seconds, retention: retention, s3: s3,
            recipients: recipients)
        result.archiveNanoseconds = archive > 0 ? archive : nil
        return result
    }

    /// Returns the result of `read`. If it throws, reports the error for the setting `name` and
    /// returns `nil`.
    private func value<Value>(_ name: String, _ read: () throws(ValueError) -> Value) -> Value? {
        do throws(ValueError) {
            return try read()
        } catch {
            findings.error(name, "--\(name): \(error)")
            return nil
        }
    }
}
