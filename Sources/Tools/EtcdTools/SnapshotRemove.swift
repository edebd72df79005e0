//  Removes the backups of one line of history: `snapshot remove`.

import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig

enum SnapshotRemove {
    static let command = ToolCommand(
        use: "remove <url> --line {id}",
        short: "Removes the backups of a line of history that no cluster continues",
        flags: [
            .text("line", "The line, as snapshot list shows it", isRequired: true),
            .unsigned("keep", "How many of its newest backups to keep"),
        ] + BackupSource.storeFlags,
        argumentCount: 1, argumentsMax: 1, body: { try await remove($0) })

    private static func remove(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let store = try BackupSource.store(at: invocation.arguments[0], invocation)
        let id = invocation.text("line")
        // An empty id would select the only line.
        if id.isEmpty { throw ToolError("--line is empty", exitCode: ToolExit.badArguments) }
        do {
            let line = try BackupSource.line(id, of: await store.backups(), in: store.url)
            for backup in line.backups.dropLast(Int(clamping: invocation.unsigned("keep"))) {
                try await store.remove(backup.file.name)
                ToolOutput.write("removed \(store.url)/\(backup.name)\n")
            }
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        return 0
    }
}
