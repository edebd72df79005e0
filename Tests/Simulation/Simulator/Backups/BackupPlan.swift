//  The part of a plan in which the members make scheduled backups.

import EtcdBackupPolicy
import RuntimeCore

struct BackupPlan: Sendable {
    var intervalNanoseconds: Int64 = 1_000_000_000
    var retention = BackupSchedule.Retention.newest(3)
    /// The faults of the store.
    var fails = false
    var fills = false
    var corrupts = false
    /// The size of each member's `ArchiveBuffer`; `nil` without an archive.
    var archiveBytes: Int?

    /// Returns `nil` for a run without backups.
    static func draw(_ random: inout RandomSource, for plan: SimulationPlan) -> BackupPlan? {
        switch plan.mutation {
        case .trustsCorruptedBackups?: return BackupPlan(retention: .newest(1), corrupts: true)
        case .keepsTooFewBackups?, .continuesOtherLine?: return BackupPlan()
        case .stopsBackups?: return BackupPlan(fails: true)
        case nil where plan.releases.kind != .mixed && random.oneIn(3):
            let retentions: [BackupSchedule.Retention] = [
                .all, .newest(1), .newest(3), .newest(6), .age(nanoseconds: 4_000_000_000),
            ]
            return BackupPlan(
                intervalNanoseconds: random.oneIn(3) ? 4_000_000_000 : 1_000_000_000,
                retention: retentions[random.below(retentions.count)], fails: random.oneIn(2),
                fills: random.oneIn(2), corrupts: random.oneIn(2),
                archiveBytes: random.oneIn(2) ? 16 << 10 : ArchiveBuffer.standardBytes)
        default: return nil
        }
    }

    var summary: String {
        " backups=\(intervalNanoseconds / 1_000_000_000)s/\(retention) storeFails=\(fails) "
            + "storeFills=\(fills) storeCorrupts=\(corrupts) archive=\(archiveBytes ?? 0)"
    }
}
