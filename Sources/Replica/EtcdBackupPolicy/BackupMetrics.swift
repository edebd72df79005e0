//  Metrics of scheduled backups.

package import RuntimeCore

/// The metrics `etcd_swift_backup_*` of one member. Usable from any thread.
package final class BackupMetrics: Sendable {
    /// The state of the store's report that this cluster lacks the data of earlier backups.
    package enum LossReport: Sendable {
        case absent, open
        /// An operator has dismissed it, or only a copy of the cluster has the higher revisions.
        case dismissed
    }

    struct Values: Sendable {
        /// The time of the newest known backup; 0 if there is none.
        var newestUnixSeconds = 0
        var newestBytes = 0
        var durationSeconds = 0.0
        var failures: UInt64 = 0
        var consecutiveFailures = 0
        var lost: UInt64 = 0
        var unusable = 0
        var otherLines = 0
        var laterLines = 0
        var revisionWentBack = false
        /// Whether the archive of a line that this member has left had a higher revision.
        var isBehindArchive = false
        var lossReport = LossReport.absent
        var isStoreFull = false
    }

    private let intervalSeconds: Double
    private let recipientsHash: UInt32
    private let values = Locked(Values())

    /// - Parameter recipients: the public keys to which this member encrypts its backups.
    package init(intervalNanoseconds: Int64, recipients: [[UInt8]] = []) {
        recipientsHash = Set(recipients).reduce(0) { $0 &+ CRC32C.extend(0, with: Bytes($1)) }
        intervalSeconds = Double(intervalNanoseconds) / 1e9
    }

    func update(_ body: (inout Values) -> Void) { values.withLock { body(&$0) } }

    /// The number of other backup lines at this member's last turn.
    package var otherLines: Int { values.withLock { $0.otherLines } }

    package var lossReport: LossReport {
        get { values.withLock { $0.lossReport } }
        set { update { $0.lossReport = newValue } }
    }

    /// Whether the backups or the archive have found a higher revision than the member's.
    package var hasFoundLoss: Bool { values.withLock { $0.revisionWentBack || $0.isBehindArchive } }

    /// Whether the cluster lacks data that a backup has, and no operator has dismissed that.
    package var reportsLoss: Bool {
        values.withLock {
            $0.lossReport == .open
                || $0.lossReport == .absent && ($0.revisionWentBack || $0.isBehindArchive)
        }
    }

    package func noteFailure() {
        update {
            $0.failures += 1
            $0.consecutiveFailures += 1
        }
    }

    func note(newest backup: StoredBackup?) {
        update {
            $0.newestUnixSeconds = backup.map { CivilDate($0.name.time).unixSeconds } ?? 0
            $0.newestBytes = backup?.file.size ?? 0
        }
    }

    package func write(into text: inout MetricsText) {
        let values = values.withLock { $0 }
        text.gauge(
            "etcd_swift_backup_interval_seconds", "Time from one scheduled backup to the next.",
            intervalSeconds)
        text.gauge(
            "etcd_swift_backup_recipients_hash",
            "Hash of the keys to which this member encrypts backups; 0 without encryption.",
            Double(recipientsHash))
        text.gauge(
            "etcd_swift_backup_newest_timestamp_seconds",
            "Unix time of the newest backup that this member knows; 0 for none.",
            Double(values.newestUnixSeconds))
        text.gauge(
            "etcd_swift_backup_newest_size_bytes", "Size of the newest backup.",
            Double(values.newestBytes))
        text.gauge(
            "etcd_swift_backup_duration_seconds",
            "Time that this member's last backup took, including its verification.",
            values.durationSeconds)
        text.counter(
            "etcd_swift_backup_failures_total", "Backups that this member could not make.",
            values.failures)
        text.counter(
            "etcd_swift_backup_lost_total", "Earlier backups that were found corrupted or missing.",
            values.lost)
        text.gauge(
            "etcd_swift_backup_consecutive_failures",
            "Failures of this member since it last made or found the backup of an interval.",
            Double(values.consecutiveFailures))
        text.gauge(
            "etcd_swift_backup_unusable",
            "Corrupted or missing backups in the time that the retention covers.",
            Double(values.unusable))
        text.gauge(
            "etcd_swift_backup_other_lines",
            "Backup lines in the store other than the line of this cluster.",
            Double(values.otherLines))
        text.gauge(
            "etcd_swift_backup_later_lines",
            "Other backup lines that were written during a pause in the line of this cluster.",
            Double(values.laterLines))
        text.gauge(
            "etcd_swift_backup_revision_went_back",
            "1 if a backup has writes that the cluster lacks, until that is dismissed.",
            reportsLoss ? 1 : 0)
        text.gauge(
            "etcd_swift_backup_store_full",
            "1 if backups were deleted early to make room for the newest backup.",
            values.isStoreFull ? 1 : 0)
    }
}
