//  Rules about scheduled backups, from the metrics `etcd_swift_backup_*`.

extension Diagnosis {
    private static let backupList = Finding.Command.program("snapshot list URL -w table")

    /// Reports members whose backups fail. The finding is a problem if the backups of all voters
    /// fail, and otherwise a warning.
    static let failingBackups: Rule = { measured in
        let voters = backupVoters(measured)
        let failing = voters.filter { $0.backup("consecutive_failures") > 0 }
        guard let first = failing.first else { return [] }
        return [
            Finding(
                failing.count == voters.count ? .problem : .warning, "backups-fail",
                "the backups of \(names(failing)) fail",
                evidence: "\(Int(first.backup("consecutive_failures"))) failures in a row on "
                    + "\(first.title) (etcd_swift_backup_consecutive_failures)",
                step: "correct the error in the member's log; see troubleshooting.md#backup-failed",
                next: .log(matching: "backup", member: first.title))
        ]
    }

    /// Reports that the newest backup is older than 2.5 backup intervals, like the alert
    /// `EtcdBackupTooOld`. The age is measured by each member's own clock. This rule also detects a
    /// backup store that hangs, which causes no counted failures.
    static let oldBackup: Rule = { measured in
        let ages = backupVoters(measured).map { member in
            let now = measured.now + Int(member.clockLead?.lowerBound ?? 0)
            let newest = member.backup("newest_timestamp_seconds")
            let age = newest > 0 ? Double(now) - newest : member.metrics?.uptime(now: now) ?? 0
            return (member: member, seconds: age, exists: newest > 0)
        }
        // The five extra seconds allow for the startup of a member with a very short interval.
        guard let least = ages.min(by: { $0.seconds < $1.seconds }),
            least.seconds > 2.5 * least.member.backup("interval_seconds") + 5
        else { return [] }
        return [
            Finding(
                .problem, "backup-overdue",
                least.exists ? "the newest backup is too old" : "no backup is known",
                evidence: "no backup for \(Int(least.seconds)) s, but one is due every "
                    + "\(Int(least.member.backup("interval_seconds"))) s "
                    + "(etcd_swift_backup_newest_timestamp_seconds)",
                next: .log(matching: "backup", member: least.member.title))
        ]
    }

    /// Reports changes that have not become restorable in six upload intervals. The finding is only
    /// a warning if another member sees no such lag, because then that member may do the uploads.
    static let archiveLag: Rule = { measured in
        let members = measured.members.filter { $0.backup("archive_interval_seconds") > 0 }
        let lagging = members.filter {
            $0.backup("archive_lag_seconds") > 6 * $0.backup("archive_interval_seconds")
        }
        guard let first = lagging.first else { return [] }
        let seconds = Int(first.backup("archive_lag_seconds").rounded(.up))
        return [
            Finding(
                lagging.count == members.count ? .problem : .warning, "archive-lags",
                "the archive lags on \(names(lagging))",
                evidence:
                    "the changes of the last \(seconds) s "
                    + "may not be restorable (etcd_swift_backup_archive_lag_seconds)",
                step:
                    "correct the error in the log; see troubleshooting.md#archiving-failed",
                next: .log(matching: "archiv", member: first.title))
        ]
    }

    /// Reports voters that encrypt to different keys. Any voter may make the next backup, so one
    /// that was forgotten in a change of keys writes backups with the old key, or without
    /// encryption.
    static let backupRecipients: Rule = { measured in
        let groups = Dictionary(grouping: backupVoters(measured)) { $0.backup("recipients_hash") }
        guard groups.count > 1 else { return [] }
        let evidence = groups.sorted { $0.key < $1.key }.map { hash, members in
            "\(hash == 0 ? "no encryption" : "one set of keys") on \(names(members))"
        }
        return [
            Finding(
                .warning, "backup-keys-differ", "the members encrypt backups differently",
                evidence: evidence.joined(separator: "; "),
                step:
                    "give all members the same --backup-recipients; see backup.md#change-the-keys",
                next: backupList)
        ]
    }

    /// Reports what members have noticed in the backup store: other backup lines, corrupted or
    /// missing backups, and a lack of space.
    static let backupStore: Rule = { measured in
        func finding(
            _ severity: Finding.Severity, _ name: String, _ summary: String, metric: String
        ) -> Finding? {
            guard let member = measured.members.first(where: { $0.backup(metric) > 0 }) else {
                return nil
            }
            return Finding(
                severity, name, summary,
                evidence: "etcd_swift_backup_\(metric) is \(Int(member.backup(metric))) on "
                    + member.title,
                next: .log(matching: "backup", member: member.title), backupList)
        }
        let loss = measured.members.first { $0.backup("revision_went_back") > 0 }.map { member in
            Finding(
                .problem, "revision-went-back",
                "the cluster lacks data that its backup store has: it has started empty, or its "
                    + "revision went back",
                evidence: "etcd_swift_backup_revision_went_back is 1 on \(member.title)",
                step: "mount the right volumes, or restore a backup; if the cluster is meant to "
                    + "lack that data, run snapshot dismiss; see "
                    + "troubleshooting.md#revision-went-back",
                next: .memberProgram("snapshot restore --dry-run", member: member.title))
        }
        let lines =
            loss
            ?? finding(
                .warning, "later-backups",
                "another cluster has made backups in the place of this one, which may run on "
                    + "volumes from before a restore; see "
                    + "troubleshooting.md#found-backups-of-another-backup-line",
                metric: "later_lines")
            ?? finding(
                .note, "backups-of-others",
                "the backup store has other backup lines, which may hold keys that this cluster "
                    + "lacks; see troubleshooting.md#found-backups-of-another-backup-line",
                metric: "other_lines")
        return [
            lines,
            finding(
                .warning, "backups-lost", "backups are corrupted or missing", metric: "unusable"),
            finding(
                .warning, "backup-store-full",
                "the backup store is full, so old backups are deleted early", metric: "store_full"),
        ].compactMap(\.self)
    }

    /// Returns the warning about backups that is appended to the evidence of the alarm CORRUPT. A
    /// valid SHA-256 proves only that a backup is unchanged, not that the member that wrote it had
    /// the right keys.
    static func suspectBackups(of member: UInt64, _ measured: Measurements) -> String {
        if backupVoters(measured).isEmpty { return "" }
        return "; the backups that \(member == 0 ? "any member" : measured.title(of: member)) made "
            + "since the last clean check are suspect, and no backup is deleted during the alarm"
    }

    private static func backupVoters(_ measured: Measurements) -> [Measurements.Member] {
        measured.members.filter { !$0.isLearner && $0.backup("interval_seconds") > 0 }
    }
}

extension Measurements.Member {
    /// Returns the value of the metric `etcd_swift_backup_<name>`, or 0.
    func backup(_ name: String) -> Double {
        metrics?.value("etcd_swift_backup_\(name)") ?? 0
    }
}
