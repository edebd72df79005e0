//  Creates a data directory from a backup: `snapshot restore`.

import Crypto
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import Glibc
import RuntimeCore
import RuntimePosix

/// One run of `snapshot restore`: copies a backup into a new data directory, and makes it a member
/// of a new cluster.
struct SnapshotRestore {
    /// The length of the SHA-256 digest at the end of a saved snapshot. The size of a database is a
    /// multiple of 512 bytes, so the file size shows whether there is a digest.
    private static let digestBytes = 32
    private static let sectorBytes = 512
    private static let chunkBytes = 1 << 20

    let source: String
    /// The backup, if `source` is a URL.
    var backup: BackupSource?
    let directory: DataDirectory
    let initialCluster: InitialCluster
    let skipsDigest: Bool
    /// `--bump-revision`; `nil` if it is not given.
    let givenBump: UInt64?
    var skipsChecksums = false
    var identities: [AgeKey] = []
    private let files = PosixFileSystem()

    /// Creates the data directory. After a failure, deletes everything that it has created.
    func run() async throws(ToolError) {
        let madeRoot = try checkDirectories()
        let fields: KeyValuePairs = [
            "path": source, "wal-dir": directory.wal, "data-dir": directory.root,
            "snap-dir": directory.snapshots,
        ]
        ToolOutput.note("restoring snapshot", fields)
        do {
            try files.createDirectory(directory.root, permissions: 0o700)
            try files.createDirectory(directory.snapshots, permissions: 0o700)
            var revision = RestoredRevision(
                given: givenBump, isShared: initialCluster.members.count > 1,
                isScheduled: backup != nil)
            if let backup {
                try await fetch(backup)
                try verifyPages()
                revision.highest = backup.highestRevision
            } else {
                let hasDigest = try copyDatabase()
                try verifyPages()
                replayLog(ontoBackup: hasDigest, revision: &revision)
                revision.highest = highestRevisionBesideSource
            }
            let revisionBump = try revision.bump {
                let backend = try DatabaseFile.open(directory.database)
                defer { backend.close() }
                return try RevisionBump.latest(in: backend)
            }
            if revisionBump > 0 {
                ToolOutput.note("bumping latest revision", ["bump-amount": "\(revisionBump)"])
            }
            let corruption = try ProgressLine.during("preparing \(directory.database)") {
                try Bootstrap.restore(
                    directory, in: files, localID: initialCluster.local.id,
                    initialMembers: initialCluster.members, revisionBump: revisionBump)
            }
            if let corruption {
                ToolOutput.note("cannot restore the keys of the v2 API", ["error": "\(corruption)"])
            }
            for member in initialCluster.members { reportAdded(member) }
            try Ownership.restore(directory)
        } catch {
            removeAll(madeRoot)
            if let error = error as? FileError { throw ToolError(error) }
            if let error = error as? BootstrapError { throw ToolError(error) }
            throw error as? ToolError ?? ToolError("\(error)")
        }
        ToolOutput.note("restored snapshot", fields)
    }

    /// Verifies the checksums of the copied database. With `--skip-checksums`, deletes the
    /// checksums instead.
    private func verifyPages() throws {
        if skipsChecksums {
            ToolOutput.note(
                "ignoring the checksums; keys may be wrong or missing", ["path": source],
                level: "warn")
            return try Backend.removeChecksums(path: directory.database, in: files)
        }
        let backend = try Backend.openReadOnly(path: directory.database, in: files, buckets: [])
        defer { backend.close() }
        do {
            try backend.showingProgress("checking") { try backend.committedSnapshot().verify() }
        } catch BackendError.corrupt(let reason) {
            throw ToolError(
                "\(source) is corrupted (\(reason)). Restore another backup, or another member's "
                    + "database. If this is the last copy, --skip-checksums restores it, but "
                    + "keys may be wrong or missing")
        }
    }

    /// Prints etcd's log message "added member". Some scripts wait for it.
    private func reportAdded(_ member: Member) {
        let cluster = clusterID(of: initialCluster.members.map(\.id))
        ToolOutput.note(
            "added member",
            [
                "cluster-id": String(cluster, radix: 16), "added-peer-id": "\(member.id)",
                "added-peer-peer-urls": member.peerURLs.joined(separator: ","),
            ])
    }

    /// Checks that the data directory is empty or missing, and that the WAL directory is missing.
    /// Returns true if the data directory is missing.
    private func checkDirectories() throws(ToolError) -> Bool {
        let root = try? files.info(directory.root)
        if root != nil, (try? files.list(directory.root))?.isEmpty != true {
            throw ToolError("data-dir \"\(directory.root)\" not empty or could not be read")
        }
        do throws(FileError) {
            if try files.info(directory.wal) == nil { return root == nil }
        } catch {
            throw ToolError(error)
        }
        throw ToolError("wal-dir \"\(directory.wal)\" exists")
    }

    /// Downloads the backup into the data directory. Verifies the digest at its end, and leaves the
    /// digest out of the copy.
    private func fetch(_ backup: BackupSource) async throws {
        let output = try files.open(directory.database, .replace, permissions: 0o600)
        defer { output.close() }
        let progress = ProgressLine("restoring \(backup.file.name)")
        defer { progress.finish() }
        try await backup.store.readDatabase(backup.file, identities: identities) { offset, bytes in
            try output.write(bytes, at: offset)
            progress.advance(to: offset + bytes.count, of: backup.file.size)
        }
        try output.sync()
    }

    /// Copies the source file into the data directory. Verifies the digest at its end unless
    /// `skipsDigest` is set, and leaves the digest out of the copy. Returns whether the file had a
    /// digest.
    private func copyDatabase() throws -> Bool {
        let input = try files.open(source, .read, permissions: 0o600)
        defer { input.close() }
        let size = try input.size()
        let hasDigest = size % Self.sectorBytes == Self.digestBytes
        if !hasDigest, !skipsDigest {
            throw ToolError("snapshot missing hash but --skip-hash-check=false")
        }
        let end = hasDigest ? size - Self.digestBytes : size
        if end == 0 { throw ToolError("invalid database: \(source) is empty") }
        let output = try files.open(directory.database, .replace, permissions: 0o600)
        defer { output.close() }
        var digest = SHA256()
        let progress = ProgressLine("restoring the snapshot")
        defer { progress.finish() }
        var position = 0
        while position < end {
            let bytes = try input.read(
                at: position, count: min(Self.chunkBytes, end - position))
            if bytes.isEmpty { break }
            digest.update(data: bytes)
            try output.write(bytes, at: position)
            position += bytes.count
            progress.advance(to: position, of: end)
        }
        let computed = Array(digest.finalize())
        if hasDigest, !skipsDigest {
            let stored = try input.read(at: end, count: Self.digestBytes)
            if stored != computed {
                throw ToolError("expected sha256 \(list(stored)), got \(list(computed))")
            }
        }
        try output.sync()
        return hasDigest
    }

    /// The path of the source without symbolic links.
    private var realSource: String {
        guard let real = realpath(source, nil) else { return source }
        defer { free(real) }
        return String(cString: real)
    }

    /// The highest revision of the scheduled backups in the directory of the source file; 0 if
    /// there are none.
    private var highestRevisionBesideSource: Int64 {
        let path = realSource
        let folder = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        return ((try? files.list(folder)) ?? []).compactMap { BackupName($0)?.revision }.max() ?? 0
    }

    /// If the source is the database in a data directory, applies that directory's WAL to the
    /// restored copy. After a crash, such a database lacks the last writes, including acknowledged
    /// ones, and the changes of v2 keys since the last snapshot.
    ///
    /// - Parameters:
    ///   - ontoBackup: whether the source is a backup that was put in the place of the database.
    ///   - revision: updated if writes may be missing.
    private func replayLog(ontoBackup: Bool, revision: inout RestoredRevision) {
        let place = "/member/snap/db"
        let path = realSource
        guard path.hasSuffix(place) else { return }
        let origin = DataDirectory(root: String(path.dropLast(place.count)), walDirectory: "")
        // All members need the same state, and the others may be restored from a copy without the
        // WAL.
        if initialCluster.members.count > 1 {
            return ToolOutput.note(
                "ignoring the WAL beside the database; the last writes and v2 keys may be missing",
                [
                    "recommended":
                        "to keep them, restore one member alone, and let the other members join it"
                ],
                level: "warn")
        }
        let (problem, outcome): (String, String)
        do {
            let log = try origin.showingProgress("applying") {
                try Bootstrap.replay(origin, into: directory.database, in: files)
            }
            guard let corruption = log.corruption else {
                ToolOutput.note(
                    "applied the WAL beside the database",
                    ["wal-dir": origin.wal, "index": "\(log.last)"])
                guard ontoBackup, log.beginsWithRestore else { return }
                ToolOutput.note(
                    "the WAL begins with an earlier restore; the result is correct only if the "
                        + "backup is newer than that restore",
                    [
                        "otherwise":
                            "move the backup out of this data directory, and restore it again"
                    ],
                    level: "warn")
                revision.mayPrecedeRestore = true
                return
            }
            problem = corruption
            outcome = log.outcome
        } catch {
            problem = "\(error)"
            outcome = "the last writes may be lost"
        }
        let hasWAL = (try? Bootstrap.hasWAL(origin, in: files)) == true
        let advice =
            "; if the member used --wal-dir, make wal-dir a symbolic link to that directory, and "
            + "restore again"
        ToolOutput.note(
            "cannot apply the whole WAL beside the database",
            ["wal-dir": origin.wal, "error": problem, "result": outcome + (hasWAL ? "" : advice)],
            level: "warn")
        revision.lacksWrites = true
    }

    /// Formats bytes as Go does.
    private func list(_ bytes: [UInt8]) -> String {
        "[" + bytes.map { String($0) }.joined(separator: " ") + "]"
    }

    /// Deletes the files that this restore has created, and ignores errors. `checkDirectories` has
    /// made sure that none existed before.
    private func removeAll(_ madeRoot: Bool) {
        _ = try? files.removeTree(directory.wal)
        _ = try? files.removeTree(directory.member)
        if madeRoot { _ = try? files.removeTree(directory.root) }
    }
}

extension SnapshotRestore {
    private static let place = "http://localhost:2380"

    static let command = ToolCommand(
        use: "restore <filename> --data-dir {output dir} [options]",
        short: "Restores an etcd member snapshot to an etcd directory",
        flags: [
            .text("data-dir", "Path to the output data directory"),
            .text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
            .text(
                "initial-cluster", "Initial cluster configuration for restore bootstrap",
                initial: "default=\(place)"),
            .text(
                "initial-cluster-token",
                "Initial cluster token for the etcd cluster during restore bootstrap",
                initial: "etcd-cluster"),
            .text(
                "initial-advertise-peer-urls",
                "List of this member's peer URLs to advertise to the rest of the cluster",
                initial: place),
            .text("name", "Human-readable name for this member", initial: "default"),
            .boolean(
                "skip-hash-check",
                "Ignore snapshot integrity hash value (required if copied from data directory)"),
            .boolean(
                "skip-checksums", "Restore a corrupted database. Keys may be wrong or missing"),
            .unsigned(
                "initial-memory-map-size",
                "Accepted for compatibility with etcd, and has no effect"),
            .unsigned(
                "bump-revision", "How much to increase the latest revision after restore"),
            .boolean(
                "mark-compacted",
                "Mark the latest revision after restore as the point of scheduled compaction "
                    + "(required if --bump-revision > 0, disallowed otherwise)"),
        ],
        body: { try await restore($0) })

    private static func restore(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        guard invocation.arguments.count == 1 else {
            throw ToolError(
                "snapshot restore requires exactly one argument", exitCode: ToolExit.badArguments)
        }
        let source = invocation.arguments[0]
        let isURL = BackupSource.isURL(source)
        for flag in ["at", "line"] where !isURL && invocation.isGiven(flag) {
            throw ToolError(
                "--\(flag) selects a backup of a URL, such as file:///PATH",
                exitCode: ToolExit.badArguments)
        }
        let bump = invocation.unsigned("bump-revision")
        let isGiven = invocation.isGiven("bump-revision")
        if isGiven || !isURL, (bump > 0) != invocation.isOn("mark-compacted") {
            throw ToolError(
                bump > 0
                    ? "--mark-compacted required if --bump-revision > 0"
                    : "--mark-compacted is not allowed without --bump-revision > 0",
                exitCode: ToolExit.badArguments)
        }
        let name = invocation.text("name")
        let given = invocation.text("data-dir")
        let root = given.isEmpty ? "\(name).etcd" : given
        let directory = DataDirectory(root: root, walDirectory: invocation.text("wal-dir"))
        let initialCluster = try InitialCluster(
            name: name, cluster: invocation.text("initial-cluster"),
            token: invocation.text("initial-cluster-token"),
            peerURLs: invocation.text("initial-advertise-peer-urls"))
        let backup =
            isURL
            ? try await ProgressLine.duringRequest("listing \(source)") {
                () async throws(ToolError) in
                try await BackupSource(
                    source, invocation, isShared: initialCluster.members.count > 1)
            } : nil
        try await SnapshotRestore(
            source: backup.map { "\($0.store.url)/\($0.file.name)" } ?? source, backup: backup,
            directory: directory, initialCluster: initialCluster,
            skipsDigest: invocation.isOn("skip-hash-check"), givenBump: isGiven ? bump : nil,
            skipsChecksums: invocation.isOn("skip-checksums"),
            identities: try BackupSource.identities(invocation)
        ).run()
        return 0
    }
}
