//  `snapshot remove`: deletes the backups of one backup line.

import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig

enum SnapshotRemove {
    static let command = ToolCommand(
        use: "remove <url> --line {id}",
        short: "Deletes the backups of a backup line that is no longer in use",
        flags: [
            .text("line", "ID of the backup line, as snapshot list shows it", isRequired: true),
            .unsigned("keep", "Number of the newest backups of the line to keep"),
        ] + BackupSource.storeFlags,
        argumentCount: 1, argumentsMax: 1, body: { try await remove($0) })

    private static func remove(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let store = try BackupSource.store(at: invocation.arguments[0], invocation)
        let id = invocation.text("line")
        // With an empty ID, `BackupSource.line` would select the only line, and it would be
        // deleted.
        if id.isEmpty { throw ToolError("--line is empty", exitCode: ToolExit.badArguments) }
        do {
            let line = try BackupSource.line(id, of: await store.backups(), in: store.url)
            for backup in line.backups.dropLast(Int(clamping: invocation.unsigned("keep"))) {
                try await store.remove(backup.file)
                ToolOutput.write("removed \(store.url)/\(backup.name)\n")
            }
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        return 0
    }
}
