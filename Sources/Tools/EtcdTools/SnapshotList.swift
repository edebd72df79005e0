//  Lists the backups at a URL: `snapshot list`.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import RuntimeCore
import RuntimePosix

enum SnapshotList {
    static let command = ToolCommand(
        use: "list <url>", short: "Lists the backups in a directory or an S3-compatible store",
        flags: [.boolean("check", "Read all backups and verify their SHA-256 and checksums")]
            + BackupSource.storeFlags,
        argumentCount: 1, argumentsMax: 1, body: { try await list($0) })

    /// Prints the list, and returns the exit code. It is 1 if `--check` finds a corrupted backup.
    private static func list(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        try ResultFormat.check(invocation)
        let store = try BackupSource.store(at: invocation.arguments[0], invocation)
        var rows: [[String]] = []
        var isCorrupted = false
        do throws(BackupError) {
            let backups = try await ProgressLine.duringRequest("listing \(store.url)") {
                () async throws(BackupError) in try await store.backups()
            }
            for backup in backups {
                var row = [
                    backup.name.description, CivilDate(backup.name.time).text(),
                    "\(backup.name.revision)", SizeText.text(backup.file.size),
                    backup.name.cluster, backup.name.line,
                ]
                if invocation.isOn("check") {
                    let error = await corruption(of: backup.file, in: store)
                    if let error { ToolOutput.note(error, level: "error") }
                    isCorrupted = isCorrupted || error != nil
                    row.append(error == nil ? "ok" : "damaged")
                }
                rows.append(row)
            }
        } catch {
            throw ToolError("\(error)")
        }
        let headings = ["name", "time", "revision", "size", "cluster", "line", "check"]
        switch invocation.text("write-out") {
        case "simple":
            ToolOutput.write(rows.map { $0.joined(separator: ", ") + "\n" }.joined())
        case "table":
            let count = invocation.isOn("check") ? 7 : 6
            ToolOutput.write(ResultTable.text(Array(headings.prefix(count)), rows))
        case let format: throw ResultFormat.unsupported(format)
        }
        return isCorrupted ? ToolExit.failure : 0
    }

    private static func corruption(of file: StoredFile, in store: any BackupStore) async -> String?
    {
        let progress = ProgressLine("checking \(file.name)")
        defer { progress.finish() }
        // The check of the pages needs a local copy. A full disk must not count as corruption of
        // the backup.
        let copy = try? TemporaryFile()
        defer { copy?.close() }
        var isCopied = true
        do throws(BackupError) {
            try await store.check(file) { offset, bytes in
                isCopied = isCopied && (try? copy?.file.write(bytes, at: offset)) != nil
                progress.advance(to: offset + bytes.count, of: file.size)
            }
        } catch {
            return error.description
        }
        var reason = "there is no room for a copy in TMPDIR"
        if let copy, isCopied {
            do throws(BackendError) {
                let backend = try Backend.openReadOnly(
                    path: copy.file.path, in: PosixFileSystem(), buckets: [])
                defer { backend.close() }
                try backend.committedSnapshot().verify()
                return nil
            } catch {
                if case .corrupt = error {
                    return "\(store.url)/\(file.name) is corrupted: \(error)"
                }
                reason = error.description
            }
        }
        ToolOutput.note(
            "verified only the SHA-256", ["name": file.name, "reason": reason], level: "warn")
        return nil
    }
}
