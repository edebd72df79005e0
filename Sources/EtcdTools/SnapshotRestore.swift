//  Creates a data directory from a backup: `snapshot restore`.

import Crypto
import EtcdBackup
import EtcdCommandLine
import EtcdMembership
import EtcdServer
import Glibc
import RuntimeCore
import RuntimePosix

struct SnapshotRestore {
    /// The SHA-256 digest at the end of a saved snapshot. The size of a database is a multiple of
    /// 512 bytes, so the file size shows whether there is a digest.
    private static let digestBytes = 32
    private static let sectorBytes = 512
    private static let chunkBytes = 1 << 20

    let source: String
    /// The backup, if `source` is a URL.
    var backup: BackupSource?
    let directory: DataDirectory
    let initialCluster: InitialCluster
    let skipsDigest: Bool
    let revisionBump: UInt64
    /// Makes restored revisions higher than all that clients may have seen after the backup.
    private static let usualBump: UInt64 = 1_000_000_000
    private let files = PosixFileSystem()

    /// Creates the complete directory; removes it after a failure.
    func run() async throws(ToolError) {
        let madeRoot = try checkPlaces()
        let fields: KeyValuePairs = [
            "path": source, "wal-dir": directory.log, "data-dir": directory.root,
            "snap-dir": directory.snapshots,
        ]
        ToolOutput.note("restoring snapshot", fields)
        do {
            try files.createDirectory(directory.root, permissions: 0o700)
            try files.createDirectory(directory.snapshots, permissions: 0o700)
            if let backup {
                try await fetch(backup)
            } else {
                try copyDatabase()
                replayLog()
            }
            if revisionBump > 0 {
                ToolOutput.note("bumping latest revision", ["bump-amount": "\(revisionBump)"])
            }
            let damage = try ProgressLine.during("preparing \(directory.database)") {
                try Bootstrap.restore(
                    directory, in: files, localID: initialCluster.local.id,
                    initialMembers: initialCluster.members, revisionBump: revisionBump)
            }
            if let damage {
                ToolOutput.note("cannot restore the keys of the v2 API", ["error": "\(damage)"])
            }
            for member in initialCluster.members { reportAdded(member) }
            try Ownership.adopt(directory)
        } catch {
            removeAll(madeRoot)
            if let error = error as? FileError { throw ToolError(error) }
            if let error = error as? BootstrapError { throw ToolError(error) }
            throw error as? ToolError ?? ToolError("\(error)")
        }
        ToolOutput.note("restored snapshot", fields)
    }

    /// Scripts wait for this message.
    private func reportAdded(_ member: Member) {
        let cluster = clusterID(of: initialCluster.members.map(\.id))
        ToolOutput.note(
            "added member",
            [
                "cluster-id": String(cluster, radix: 16), "added-peer-id": "\(member.id)",
                "added-peer-peer-urls": member.peerURLs.joined(separator: ","),
            ])
    }

    /// - Returns: true if the root directory did not exist before.
    private func checkPlaces() throws(ToolError) -> Bool {
        let root = try? files.info(directory.root)
        if root != nil, (try? files.list(directory.root))?.isEmpty != true {
            throw ToolError("data-dir \"\(directory.root)\" not empty or could not be read")
        }
        do throws(FileError) {
            if try files.info(directory.log) == nil { return root == nil }
        } catch {
            throw ToolError(error)
        }
        throw ToolError("wal-dir \"\(directory.log)\" exists")
    }

    /// Writes the database without the digest, which is verified.
    private func fetch(_ backup: BackupSource) async throws {
        let output = try files.open(directory.database, .replace, permissions: 0o600)
        defer { output.close() }
        let progress = ProgressLine("restoring \(backup.file.name)")
        defer { progress.finish() }
        try await backup.store.check(backup.file) { offset, bytes in
            try output.write(bytes, at: offset)
            progress.advance(to: offset + bytes.count, of: backup.file.size)
        }
        try output.sync()
    }

    /// Copies the database without the digest, which is verified.
    private func copyDatabase() throws {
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
    }

    /// After a crash, the database in a data directory lacks the last writes of its log, including
    /// acknowledged ones. If there is no log, only the database is restored.
    private func replayLog() {
        let place = "/member/snap/db"
        guard let real = realpath(source, nil) else { return }
        defer { free(real) }
        let path = String(cString: real)
        guard path.hasSuffix(place) else { return }
        let origin = DataDirectory(root: String(path.dropLast(place.count)), walDirectory: "")
        do {
            let last = try origin.showingProgress("applying") {
                try Bootstrap.replay(origin, into: directory.database, in: files)
            }
            ToolOutput.note(
                "applied the log beside the database", ["wal-dir": origin.log, "index": "\(last)"])
        } catch {
            ToolOutput.note(
                "cannot apply the log beside the database; its last writes may be missing",
                [
                    "wal-dir": origin.log, "error": "\(error)",
                    "recommended": "if the member had a --wal-dir, link it to this place and "
                        + "restore again",
                ])
        }
    }

    /// Formats bytes as Go does.
    private func list(_ bytes: [UInt8]) -> String {
        "[" + bytes.map { String($0) }.joined(separator: " ") + "]"
    }

    /// Removes the created files if possible. All of them are new.
    private func removeAll(_ madeRoot: Bool) {
        _ = try? files.removeTree(directory.log)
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
            .unsigned(
                "initial-memory-map-size",
                "Accepted without effect; the database is mapped with its size"),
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
        // A scheduled backup is always older than the last writes.
        let bumps = isURL && !invocation.isGiven("bump-revision")
        let bump = bumps ? usualBump : invocation.unsigned("bump-revision")
        if !bumps, (bump > 0) != invocation.isOn("mark-compacted") {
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
            skipsDigest: invocation.isOn("skip-hash-check"), revisionBump: bump
        ).run()
        return 0
    }
}
