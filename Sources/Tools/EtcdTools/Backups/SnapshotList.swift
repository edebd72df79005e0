//  Lists the backups at a URL: `snapshot list`.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The rows of one run of `snapshot list`.
struct SnapshotList {
    /// The result of `--check` for one row, from best to worst.
    private enum Verdict: String, CaseIterable {
        case ok
        /// The file matches its digest. There was no key, or no room in `TMPDIR`, to look into it.
        case unchanged
        case damaged, unencrypted
        case noKey = "no-key"

        var isFine: Bool { self == .ok || self == .unchanged }

        /// Runs a check, and prints its error.
        init(of check: () async throws -> Verdict) async {
            do {
                self = try await check()
            } catch {
                ToolOutput.note(ToolError(any: error).message, level: "error")
                let kind = (error as? BackupError)?.kind
                self = kind == .noKey ? .noKey : kind == .unencrypted ? .unencrypted : .damaged
            }
        }
    }

    static let entry = ToolCommand(
        use: "list [URL] [options]",
        short: "List the backups in a directory or an S3-compatible store.",
        example: """
              # List the scheduled backups in an S3 bucket
              etcd-swift snapshot list s3://backups/etcd --write-out table

              # Check all backups in a directory for corruption
              etcd-swift snapshot list file:///var/backups/etcd --check
            """,
        flags: [
            .boolean("check", "Verify every backup and the newest one's age; replay the archive."),
            .text("line", "List only the backup line with this ID.", placeholder: "ID"),
        ] + BackupDownload.flags + StoreAccess.memberFlags)

    static let command = ToolCommand(
        use: "list [url]", short: "Lists the backups in a directory or an S3-compatible store",
        flags: [
            .boolean("check", "Verify every backup and the newest one's age; replay the archive"),
            .text("line", "List only the backup line with this ID"),
        ] + BackupDownload.flags + StoreAccess.memberFlags,
        argumentsMax: 1, body: { try await list($0) })

    private(set) var backupRows: [[String]] = []
    private(set) var periodRows: [[String]] = []
    private var verdicts: Set<Verdict> = []
    private let checks: Bool
    /// Why `--check` fails, although the files may be intact: they are too old, or not this
    /// cluster's.
    private var objection: ToolError?

    /// Whether `--check` has found nothing wrong with the files.
    var isFine: Bool { verdicts.allSatisfy(\.isFine) }

    init(_ invocation: ToolInvocation) async throws(ToolError) {
        checks = invocation.isOn("check")
        let access = try StoreAccess(invocation)
        if checks { try access.checkDirectories() }
        let store = try access.store()
        let download = try BackupDownload(access, activity: "checking")
        let id = invocation.text("line")
        if checks, id.isEmpty { try OwnCluster.requireReadable(access) }
        var archives: [LineArchive] = []
        let files: [StoredFile]
        do {
            files = try await ProgressLine.duringRequest("listing \(store.url)") {
                () async throws(BackupError) in try await store.files()
            }
            let lines =
                id.isEmpty
                ? BackupLine.all(in: files.compactMap(StoredBackup.init))
                : [try BackupSource.line(id, of: files, in: store.url)]
            for line in lines.sorted(by: { $0.newest.name.time < $1.newest.name.time }) {
                let archive = try await LineArchive(line, in: store, download)
                archive.noteMoves(in: files)
                await add(archive)
                archives.append(archive)
            }
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        backupRows.sort { $0[0] < $1[0] }
        if archives.isEmpty { report("there are no backups", ["url": store.url]) }
        if archives.isEmpty || !checks && access.record == nil { return }
        do throws(ToolError) {
            var archive = archives[0]
            if id.isEmpty {
                let own = OwnCluster(access, url: store.url, isCheck: true)
                archive = try Self.archive(of: own, among: archives)
                try own.require(archive.line, in: store.url, files: files, isCheck: true)
                try own.require(archive.line, in: store.url, saved: archive.peerURLs)
            }
            if checks { try archive.requireRecent(access) }
        } catch {
            if checks { objection = error } else { ToolOutput.note(error.message, level: "warn") }
        }
    }

    /// Returns the line of this machine's cluster. On another machine, returns the newest line,
    /// because the others may have ended with a restore.
    ///
    /// - Parameter archives: not empty, and sorted by the time of their newest backups.
    private static func archive(of own: OwnCluster, among archives: [LineArchive])
        throws(ToolError) -> LineArchive
    {
        let newest = archives[archives.count - 1]
        if case .recorded(let record) = own {
            if let found = archives.first(where: { $0.line.id == record.line }) { return found }
            throw ToolError(
                "there are no backups of this machine's cluster, whose line is \(record.line); to "
                    + "check another line, add for example --line \(newest.line.id)")
        }
        let fitting = archives.last {
            own.hasID(of: $0.line) || own.hasPeer(among: $0.peerURLs)
        }
        return fitting ?? newest
    }

    private static func list(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        try ResultFormat.check(invocation)
        let list = try await SnapshotList(invocation)
        let headings = ["name", "time", "revision", "size", "cluster", "line", "check"]
        switch invocation.text("write-out") {
        case "simple":
            let rows = list.backupRows + list.periodRows
            ToolOutput.write(rows.map { $0.joined(separator: ", ") + "\n" }.joined())
        case "table":
            let count = list.checks ? 7 : 6
            ToolOutput.write(ResultTable.text(Array(headings.prefix(count)), list.backupRows))
            if list.periodRows.isEmpty { break }
            let titles = ["archive", "from", "to", "revisions", "size", "line", "check"]
            ToolOutput.write(ResultTable.text(Array(titles.prefix(count)), list.periodRows))
        case let format: throw ResultFormat.unsupported(format)
        }
        if list.verdicts.contains(.unchanged), !invocation.isGiven("identity-file") {
            ToolOutput.note("to check the content of encrypted backups, give --identity-file")
        }
        if let objection = list.objection { throw objection }
        return list.isFine ? 0 : ToolExit.failure
    }

    /// Prints that something is missing, which fails `--check`.
    private mutating func report(_ problem: String, _ fields: KeyValuePairs<String, String>) {
        ToolOutput.note(problem, fields, level: checks ? "error" : "warn")
        if checks { verdicts.insert(.damaged) }
    }

    private mutating func add(_ archive: LineArchive) async {
        let moves = archive.moves
        // Segments before the oldest backup are what the retention has yet to delete. Those that
        // stay for a move may have belonged to a later backup, which has expired.
        let periods = archive.periods.drop(while: \.backups.isEmpty).filter { period in
            !period.backups.isEmpty
                || !moves.contains { $0.index <= period.start && period.end <= $0.end }
        }
        let kept = DataMove.kept(by: moves, of: archive.line.backups)
        for backup in archive.line.backups
        where moves.contains(where: { $0.follows(backup.name) }) {
            ToolOutput.note(
                "the data has moved or was copied after this backup", ["name": backup.file.name])
        }
        for (position, period) in periods.enumerated() {
            // The retention leaves a gap after the backups that stay for a move.
            if periods[..<position].last?.backups.last.map(kept.contains) != true {
                await checkGap(before: period, after: periods[..<position], in: archive)
            }
            await add(period, of: archive)
        }
    }

    /// Reports the entries that are missing before a period. It only warns if the archive may not
    /// have been on at that time, or if they may still be uploaded.
    private mutating func checkGap(
        before period: ArchivePeriod, after earlier: ArraySlice<ArchivePeriod>,
        in archive: LineArchive
    ) async {
        guard let previous = earlier.last else { return }
        var isCertain = true
        if period.segments.isEmpty {
            if previous.segments.isEmpty || previous.revision == period.revision { return }
            isCertain = false
        } else if earlier.allSatisfy(\.segments.isEmpty), !period.backups.isEmpty {
            // A new archive begins at a backup, or with an entry whose predecessor was not known.
            if period.start == period.backups[0].name.index { return }
            isCertain = await (try? archive.read(period.segments[0]))?.previous != nil
        }
        if let backup = previous.backups.last, await Self.hasExpired(backup, in: archive) { return }
        let fields: KeyValuePairs = [
            "line": archive.line.id, "entries": "\(previous.end + 1) to \(period.start)",
            "see": "troubleshooting.md#the-archive-has-a-gap",
        ]
        if isCertain { return report("entries are missing from the archive", fields) }
        ToolOutput.note("entries were not archived, or are missing", fields, level: "warn")
    }

    /// Returns whether the retention has deleted a backup since the listing, with all older ones.
    private static func hasExpired(_ backup: StoredBackup, in archive: LineArchive) async -> Bool {
        let lines = BackupLine.all(in: (try? await archive.store.backups()) ?? [])
        guard let present = lines.first(where: { $0.id == archive.line.id })?.backups else {
            return false
        }
        return !present.contains(backup) && present[0].name.index >= backup.name.index
    }

    private mutating func add(_ period: ArchivePeriod, of archive: LineArchive) async {
        var found: Set<Verdict> = period.backups.isEmpty ? [.damaged] : []
        var kept = period.backups[...]
        let ends = period.backups.dropFirst().map(\.name.index) + [period.end]
        for (backup, end) in zip(period.backups, ends) {
            let name = backup.name
            var row = [
                name.description, CivilDate(name.time).text(), "\(name.revision)",
                SizeText.text(backup.file.size), name.cluster, name.line,
            ]
            if checks {
                let verdict = await Self.check(backup, upTo: end, in: archive)
                if !verdict.replay.isFine, await Self.hasExpired(backup, in: archive) {
                    ToolOutput.note("that backup has expired during the check", ["name": "\(name)"])
                    kept = kept.drop { $0 != backup }.dropFirst()
                    if kept.isEmpty { return }
                    continue
                }
                found.formUnion([verdict.backup, verdict.replay])
                row.append(verdict.backup.rawValue)
            }
            backupRows.append(row)
        }
        if checks { verdicts.formUnion(found) }
        guard let last = period.lastSegment else { return }
        let worst = Verdict.allCases.last(where: found.contains) ?? .ok
        let backup = kept.first?.name
        // The time in a backup's name is rounded down.
        let start = backup?.time.advanced(bySeconds: 1) ?? period.segments[0].name.start
        let row = [
            backup == nil ? "after a gap" : worst.isFine ? "restorable" : "has errors",
            CivilDate(min(start, last.end)).text(), CivilDate(last.end).text(),
            "\(backup.map { "\($0.revision)" } ?? "up") to \(last.revision)",
            SizeText.text(period.segments.reduce(0) { $0 + $1.file.size }), archive.line.id,
        ]
        periodRows.append(row + (checks ? [worst.rawValue] : []))
    }

    // MARK: Checks

    /// Does what a restore does with a backup, and with the entries after it up to `end`.
    private static func check(_ backup: StoredBackup, upTo end: UInt64, in archive: LineArchive)
        async -> (backup: Verdict, replay: Verdict)
    {
        let (store, file) = (archive.store, backup.file)
        let hasKey = !archive.download.identities.isEmpty
        let copy = try? TemporaryFile()
        defer { copy?.close() }
        var start: UInt64?
        let verdict = await Verdict {
            try archive.checkEncryption(of: file, at: backup.name.index)
            if !hasKey, backup.name.isEncrypted,
                try await !store.list(prefix: file.digestName).isEmpty
            {
                let progress = ProgressLine("checking \(file.name)")
                defer { progress.finish() }
                try await store.check(file) { progress.advance(to: $0, of: file.size) }
                return .unchanged
            }
            if let copy, PosixFileSystem().availableBytes(at: copy.file.path) ?? .max > file.size {
                start = try await archive.fetch(backup, to: copy.file.path).index
                if let lack = try archive.lackOfV2Keys(in: copy.file.path, from: backup) {
                    throw lack
                }
                return .ok
            }
            // A full disk must not count as corruption of the backup.
            try await store.readDatabase(file, identities: archive.download.identities) { _, _ in }
            ToolOutput.note(
                "verified only the SHA-256",
                ["name": file.name, "reason": "there is no room for a copy in TMPDIR"],
                level: "warn")
            return .unchanged
        }
        guard verdict.isFine else { return (verdict, verdict) }
        let replay = await Verdict {
            let first = backup.name.index
            guard first < end else { return verdict }
            if let copy, let start {
                guard start == first else {
                    throw BackupError(
                        "\(store.url)/\(file.name) has later entries than its name says")
                }
                do {
                    _ = try await archive.replay(
                        onto: copy.file.path, after: start, until: .index(end))
                } catch let error as BackupError where error.kind == .noKey && !hasKey {
                    // Encryption was turned on later. The checksums can still be verified.
                }
            }
            return try await check(
                archive.segments.filter { $0.name.last > first && $0.name.first <= end },
                in: archive)
        }
        return (verdict, replay)
    }

    /// Reads the segments that no replay has needed.
    private static func check(_ segments: [StoredSegment], in archive: LineArchive) async throws
        -> Verdict
    {
        let progress = ProgressLine("checking the archive", unit: "segments")
        defer { progress.finish() }
        var verdict = Verdict.ok
        for (done, segment) in segments.enumerated() where !archive.verified.contains(segment.name)
        {
            progress.advance(to: done, of: segments.count)
            do throws(BackupError) {
                _ = try await archive.read(segment)
            } catch {
                // The checksum in the name is verified before a key is needed.
                guard error.kind == .noKey, archive.download.identities.isEmpty else { throw error }
                verdict = .unchanged
            }
        }
        return verdict
    }
}
