//  Lists the backups at a URL: `snapshot list`.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import RuntimeCore
import RuntimePosix

enum SnapshotList {
    /// The result of `--check` for one backup.
    private enum Verdict: String {
        case ok, damaged
        /// The encrypted file matches its digest file. No identity was given to look into it.
        case unchanged
        case noKey = "no-key"
    }

    static let command = ToolCommand(
        use: "list [url]", short: "Lists the backups in a directory or an S3-compatible store",
        flags: [
            .boolean("check", "Read all backups and verify their SHA-256 and checksums"),
            ProgramCommand.identityOption,
        ]
            + StoreAccess.flags,
        argumentsMax: 1, body: { try await list($0) })

    /// Prints the list, and returns the exit code. It is 1 if `--check` finds a corrupted backup,
    /// or one that the given identities do not open.
    private static func list(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        try ResultFormat.check(invocation)
        let store = try StoreAccess(invocation).store()
        var rows: [[String]] = []
        var periodRows: [[String]] = []
        let identities = try BackupSource.identities(invocation)
        var verdicts: Set<Verdict> = []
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
                    let verdict = await verdict(on: backup, in: store, identities)
                    verdicts.insert(verdict)
                    row.append(verdict.rawValue)
                }
                rows.append(row)
            }
            for line in BackupLine.all(in: backups).sorted(by: {
                $0.newest.name.time < $1.newest.name.time
            }) {
                for period in try await LineArchive(line, in: store).periods {
                    guard var row = row(for: period, of: line) else { continue }
                    if invocation.isOn("check") {
                        let verdict = await verdict(on: period, in: store, identities)
                        verdicts.insert(verdict)
                        row.append(verdict.rawValue)
                    }
                    periodRows.append(row)
                }
            }
        } catch {
            throw ToolError("\(error)")
        }
        let headings = ["name", "time", "revision", "size", "cluster", "line", "check"]
        switch invocation.text("write-out") {
        case "simple":
            ToolOutput.write((rows + periodRows).map { $0.joined(separator: ", ") + "\n" }.joined())
        case "table":
            let count = invocation.isOn("check") ? 7 : 6
            ToolOutput.write(ResultTable.text(Array(headings.prefix(count)), rows))
            if periodRows.isEmpty { break }
            let titles = ["archive", "from", "to", "revisions", "size", "line", "check"]
            ToolOutput.write(ResultTable.text(Array(titles.prefix(count)), periodRows))
        case let format: throw ResultFormat.unsupported(format)
        }
        if rows.isEmpty { ToolOutput.note("there are no backups", ["url": store.url]) }
        if verdicts.contains(.unchanged) {
            ToolOutput.note("to check the content of encrypted backups, give --identity-file")
        }
        return verdicts.isSubset(of: [.ok, .unchanged]) ? 0 : ToolExit.failure
    }

    /// Returns the row of a period; `nil` if it has no segments, or if it has no backup, but a
    /// later period has one.
    private static func row(for period: ArchivePeriod, of line: BackupLine) -> [String]? {
        guard let last = period.lastSegment else { return nil }
        let backup = period.backups.first?.name
        if backup == nil, line.newest.name.index > period.end { return nil }
        // The time in a backup's name is rounded down.
        let start = backup?.time.advanced(bySeconds: 1) ?? period.segments[0].name.start
        return [
            backup == nil ? "after a gap" : "restorable", CivilDate(start).text(),
            CivilDate(max(start, last.end)).text(),
            "\(backup.map { "\($0.revision)" } ?? "up") to \(last.revision)",
            SizeText.text(period.segments.reduce(0) { $0 + $1.file.size }), line.id,
        ]
    }

    /// Checks the segments of a period, and prints the error of the first bad one.
    private static func verdict(
        on period: ArchivePeriod, in store: any BackupStore, _ identities: [AgeKey]
    ) async -> Verdict {
        if period.backups.isEmpty {
            ToolOutput.note(
                "entries are missing from the archive", ["up-to": "\(period.start)"], level: "error"
            )
            return .damaged
        }
        let progress = ProgressLine("checking the archive", unit: "segments")
        defer { progress.finish() }
        var verdict = Verdict.ok
        do throws(BackupError) {
            for (done, segment) in period.segments.enumerated() {
                progress.advance(to: done, of: period.segments.count)
                if segment.name.isEncrypted, identities.isEmpty {
                    _ = try await store.content(of: segment.file, checksum: segment.name.checksum)
                    verdict = .unchanged
                } else {
                    _ = try await store.read(segment, identities: identities)
                }
            }
        } catch {
            ToolOutput.note(error.description, level: "error")
            return error.kind == .noKey ? .noKey : .damaged
        }
        return verdict
    }

    /// Checks a backup, and prints the error if there is one.
    private static func verdict(
        on backup: StoredBackup, in store: any BackupStore, _ identities: [AgeKey]
    ) async -> Verdict {
        let progress = ProgressLine("checking \(backup.file.name)")
        defer { progress.finish() }
        do throws(BackupError) {
            if identities.isEmpty, backup.name.isEncrypted,
                try await !store.list(prefix: backup.file.digestName).isEmpty
            {
                try await store.check(backup.file) {
                    progress.advance(to: $0, of: backup.file.size)
                }
                return .unchanged
            }
            try await checkContent(of: backup.file, in: store, identities, progress)
            return .ok
        } catch {
            ToolOutput.note(error.description, level: "error")
            return error.kind == .noKey ? .noKey : .damaged
        }
    }

    private static func checkContent(
        of file: StoredFile, in store: any BackupStore, _ identities: [AgeKey],
        _ progress: ProgressLine
    ) async throws(BackupError) {
        // The check of the pages needs a local copy. A full disk must not count as corruption of
        // the backup.
        let copy = try? TemporaryFile()
        defer { copy?.close() }
        var isCopied = true
        try await store.readDatabase(file, identities: identities) { offset, bytes in
            isCopied = isCopied && (try? copy?.file.write(bytes, at: offset)) != nil
            progress.advance(to: offset + bytes.count, of: file.size)
        }
        var reason = "there is no room for a copy in TMPDIR"
        if let copy, isCopied {
            do throws(BackendError) {
                let backend = try Backend.openReadOnly(
                    path: copy.file.path, in: PosixFileSystem(), buckets: [])
                defer { backend.close() }
                try backend.committedSnapshot().verify()
                return
            } catch {
                if case .corrupt = error {
                    throw BackupError("\(store.url)/\(file.name) is corrupted: \(error)")
                }
                reason = error.description
            }
        }
        ToolOutput.note(
            "verified only the SHA-256", ["name": file.name, "reason": reason], level: "warn")
    }
}
