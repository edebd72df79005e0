//  `snapshot remove`: deletes the backups of one backup line.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdToolSupport
import RuntimeCore

enum SnapshotRemove {
    static let entry = ToolCommand(
        use: "remove [URL] --line ID [options]",
        short: "Delete the backups of a backup line that is no longer in use. A backup "
            + "line is the backups of one cluster, until it is restored or copied.",
        example: examples,
        flags: [
            .text("line", "ID of the backup line, as snapshot list shows it.", placeholder: "ID"),
            .text("keep", "Number of the newest backups to keep.", placeholder: "N"),
            .boolean("yes", "Delete without asking."),
        ] + StoreAccess.memberFlags)

    private static let examples = """
          # Delete all but the newest backup of a line. snapshot list shows the IDs of the lines.
          etcd-swift snapshot remove s3://backups/etcd --line 5c1f0e7a --keep 1
        """

    static let command = ToolCommand(
        use: "remove [url] --line {id}",
        short: "Deletes the backups of a backup line that is no longer in use",
        flags: [
            .text("line", "ID of the backup line, as snapshot list shows it", isRequired: true),
            .unsigned("keep", "Number of the newest backups of the line to keep"),
            .boolean("yes", "Delete without asking"),
        ] + StoreAccess.memberFlags,
        argumentsMax: 1, body: { try await remove($0) })

    private static func remove(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let store = try StoreAccess(invocation).store()
        let id = invocation.text("line")
        // With an empty ID, `BackupSource.line` would select the only line, and it would be
        // deleted.
        if id.isEmpty { throw ToolError("--line is empty", exitCode: ToolExit.badArguments) }
        do {
            let files = try await store.files()
            let line = try BackupSource.line(id, of: files, in: store.url)
            let chosen = Array(line.backups.dropLast(Int(clamping: invocation.unsigned("keep"))))
            ToolOutput.writeError(
                chosen.map { "\($0.name), \(SizeText.text($0.file.size))\n" }.joined()
                    + "This deletes \(BackupSource.count(chosen)) of cluster "
                    + "\(line.newest.name.cluster), and keeps "
                    + "\(line.backups.count - chosen.count).\n"
            )
            let kept = line.backups.dropFirst(chosen.count).first?.name.index ?? .max
            let segments = try await store.archive(of: id).compactMap(StoredSegment.init)
                .count { !chosen.isEmpty && $0.name.last <= kept }
            if segments > 0 {
                ToolOutput.writeError("It also deletes their archive segments (\(segments)).\n")
            }
            if DataLossReport.open(in: files).contains(where: { $0.line != id }) {
                ToolOutput.writeError(
                    "Warning: a cluster has started without the data of earlier backups. Unless "
                        + "you have restored it, these may be the only copy.\n")
            }
            if !chosen.isEmpty, !invocation.isOn("yes") { try ToolInput.confirm("Delete them?") }
            // The segments go first, because a line without backups can no longer be named.
            if segments > 0 { try await store.removeSegments(of: id, through: kept) }
            if segments > 0, kept == .max { try await store.remove(SegmentName.closure(id)) }
            for backup in chosen {
                try await store.remove(backup.file)
                ToolOutput.write("removed \(store.url)/\(backup.name)\n")
            }
            let rest = Array(line.backups.dropFirst(chosen.count))
            // In reverse, so that an interruption leaves no report without its dismissal.
            for file in files.reversed() where file.name.hasPrefix("etcd-line-\(id).") {
                let pinned = DataMove(file.name).map { DataMove.kept(by: [$0], of: rest) }
                if rest.isEmpty || !chosen.isEmpty && pinned?.isEmpty == true {
                    try await store.remove(file.name)
                }
            }
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        return 0
    }
}
