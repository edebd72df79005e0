//  What the uploads to the archive tell the metrics and the scheduled backups.

package import RuntimeCore

/// The progress of one member's `ArchiveProcedure`. Usable from any thread.
package final class ArchiveStatus: Sendable {
    struct Values: Sendable {
        /// The time of the first change that cannot be restored because of a gap.
        var gapSince: Instant?
        /// The Raft index that an additional backup must contain.
        var requestedBackup: UInt64?
        var isRejected = false
        var isEncrypted = false
        var failures: UInt64 = 0
        var uploadedBytes: UInt64 = 0
    }

    package let buffer: ArchiveBuffer
    let intervalNanoseconds: UInt64
    let backups: BackupMetrics
    let values = Locked(Values())

    package init(_ buffer: ArchiveBuffer, intervalNanoseconds: UInt64, backups: BackupMetrics) {
        self.backups = backups
        self.buffer = buffer
        self.intervalNanoseconds = intervalNanoseconds
    }

    /// When this member applied the oldest change that it does not know to be restorable; `nil` if
    /// all changes are.
    package var lagsSince: Instant? {
        values.withLock { $0.gapSince } ?? buffer.extent.waitingSince
    }

    /// Whether `BackupProcedure` should be woken early, because the archive needs a backup.
    package var requestsBackup: Bool { values.withLock { $0.requestedBackup != nil } }

    /// Whether the last turn has failed because the store was full.
    var isRejected: Bool { values.withLock { $0.isRejected } }

    /// Whether a turn has found an encrypted segment.
    var isEncrypted: Bool { values.withLock { $0.isEncrypted } }

    /// The room that the next uploads need, even if their entries cannot be compressed.
    var pendingBytes: Int { min(buffer.extent.bytes, 2 * buffer.segmentBytes) }

    func takeBackupRequest() -> UInt64? { values.withLock { $0.requestedBackup.take() } }

    package func write(into text: inout MetricsText, now: Instant) {
        let values = values.withLock { $0 }
        text.gauge(
            "etcd_swift_backup_archive_interval_seconds",
            "Time that a change waits for its upload to the archive.",
            Double(intervalNanoseconds) / 1e9)
        text.gauge(
            "etcd_swift_backup_archive_lag_seconds",
            "Age of the oldest change that this member does not know to be restorable.",
            Double(lagsSince.map(now.nanoseconds(since:)) ?? 0) / 1e9)
        text.counter(
            "etcd_swift_backup_archive_failures_total",
            "Failed attempts of this member to list or extend the archive.", values.failures)
        text.counter(
            "etcd_swift_backup_archive_uploaded_bytes_total",
            "Size of the segments that this member has uploaded.", values.uploadedBytes)
    }
}
