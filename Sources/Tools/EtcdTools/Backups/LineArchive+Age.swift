//  Whether a backup line still gets its backups and segments, for the drill and `list --check`.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

extension LineArchive {
    private static let intervalVariable = "ETCD_BACKUP_INTERVAL"
    /// The time that a member with very short intervals is given for its startup.
    private static let graceSeconds = 5.0

    /// Throws if the alert `EtcdBackupTooOld` would fire for this line, or if its archive has
    /// stopped, as for `EtcdArchiveLags`.
    func requireRecent(_ access: StoreAccess) throws(ToolError) {
        let own = access.local.settings?.config.backup.flatMap {
            OwnCluster.isSame("\($0.location)", store.url) ? $0 : nil
        }
        let newest = line.newest.name
        let age =
            Double(SystemClock().now().wall.unixNanoseconds - newest.time.unixNanoseconds) / 1e9
        let known = try Self.givenInterval() ?? own?.intervalNanoseconds
        let interval = Double(known ?? line.estimatedIntervalNanoseconds) / 1e9
        if age > 2.5 * interval + Self.graceSeconds {
            throw ToolError(
                "the newest backup is too old: \(store.url)/\(newest) was made \(Int(age)) s ago, "
                    + "but one is due every \(Int(interval)) s"
                    + (known == nil ? " (if that is wrong, set \(Self.intervalVariable))" : "")
                    + "; it can still be restored; see troubleshooting.md#backup-failed")
        }
        // An idle cluster uploads nothing, so only a backup with later writes is evidence.
        guard let pause = own?.archiveNanoseconds, let last = segments.last?.name,
            last.revision < newest.revision, age > 6 * Double(pause) / 1e9 + Self.graceSeconds
        else { return }
        // After the segments that stay for a move, the retention has deleted those up to the oldest
        // backup that it keeps.
        let kept = DataMove.kept(by: moves, of: line.backups)
        if moves.contains(where: { last.last <= $0.end }),
            line.backups.first(where: { !kept.contains($0) && $0.name.index >= last.last })?.name
                .revision == newest.revision
        {
            return
        }
        throw ToolError(
            "the archive has stopped at revision \(last.revision), but the newest backup has "
                + "revision \(newest.revision); see troubleshooting.md#archiving-failed")
    }

    private static func givenInterval() throws(ToolError) -> Int64? {
        guard let text = ProcessEnvironment.variables[intervalVariable], !text.isEmpty else {
            return nil
        }
        guard let interval = try? GoSyntax.duration(text), interval > 0 else {
            throw ToolError(
                "\(intervalVariable)=\(text) is no duration such as 1h",
                exitCode: ToolExit.badArguments)
        }
        return interval
    }
}
