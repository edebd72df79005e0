//  Summarises a backup: `snapshot status`.

import CommandLineParser
import Dispatch
import EtcdBackend
import EtcdMVCC
import EtcdStateMachine
import EtcdToolSupport
import RuntimeCore

/// The hash and sizes of a database file.
struct SnapshotStatus: Sendable, Equatable {
    /// The hash of all records in all buckets.
    var hash: UInt32 = 0
    /// The revision of the last record.
    var revision: Int64 = 0
    /// The number of keys that are not deleted.
    var totalKeys = 0
    /// The number of records in all buckets.
    var totalRecords = 0
    var totalBytes = 0
    /// The etcd release whose storage schema the database has; `nil` before 3.6.
    var version: SemanticVersion?

    /// Checks the pages of the file and reads all of it. Changes nothing.
    init(of path: String, timeout: LockTimeout = .none) throws(ToolError) {
        let backend = try DatabaseFile.open(path, timeout: timeout)
        defer { backend.close() }
        // Counting the keys takes as long as the other passes, so it runs beside them.
        let counted = Locked<Result<Int, ToolError>>(.success(0))
        let counting = DispatchGroup()
        DispatchQueue.global().async(group: counting) {
            let result = Result { () throws(ToolError) in try Self.countKeys(in: path) }
            counted.withLock { $0 = result }
        }
        try ProgressLine.during("checking \(path)", of: 3 * backend.views.inUseBytes) {
            () throws(ToolError) in
            defer { counting.wait() }
            try checkAndHash(backend)
            try Self.checkDigest(of: path)
        }
        totalKeys = try counted.withLock { $0 }.get()
    }

    private mutating func checkAndHash(_ backend: Backend) throws(ToolError) {
        let problems = backend.check()
        if !problems.isEmpty {
            throw ToolError(
                "snapshot file integrity check failed. \(problems.count) errors found.\n"
                    + problems.joined(separator: "\n"))
        }
        totalBytes = backend.views.sizeBytes
        var last = Int64(0)
        var records = 0
        hash = backend.views.view().hash { bucket, key in
            records += 1
            if bucket == StoreBuckets.key.name, let key = RevisionKey(key) {
                last = key.revision.main
            }
            return false
        }
        if let corruption = backend.views.corruption { throw ToolError(corruption) }
        revision = last
        totalRecords = records
        version = DatabaseRecords.schemaVersion(in: backend).flatMap { $0 < .etcd36 ? nil : $0 }
    }

    private static func checkDigest(of path: String) throws(ToolError) {
        do throws(FileError) {
            guard try SnapshotRestore.hasWrongDigest(path) else { return }
        } catch {
            throw ToolError(error)
        }
        throw ToolError(
            "snapshot file integrity check failed. The sha256 at the end of \(path) does not "
                + "match, so the file has changed since it was saved. Use another backup.")
    }

    private static func countKeys(in path: String) throws(ToolError) -> Int {
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        do throws(MVCCError) {
            return try MVCCStore.open(backend: backend).reader.keyCount
        } catch {
            throw ToolError(error)
        }
    }

    var result: ToolResult {
        ToolResult(values: [
            ToolResult.Field(
                json: "hash", fields: "Hash", table: "hash", shown: String(hash, radix: 16),
                value: .number(Int64(hash))),
            ToolResult.Field(
                json: "revision", fields: "Revision", table: "revision", shown: "\(revision)",
                value: .number(revision)),
            ToolResult.Field(
                json: "totalKey", fields: "Keys", table: "total keys", shown: "\(totalKeys)",
                value: .number(Int64(totalKeys))),
            ToolResult.Field(
                json: "totalSize", fields: "Size", table: "total size",
                shown: SizeText.text(totalBytes), value: .number(Int64(totalBytes))),
            ToolResult.Field(
                json: "version", fields: "Version", table: "version", shown: versionText,
                value: .text(versionText)),
        ])
    }

    /// The result as etcdctl 3.3 to 3.5 print it. They count records as keys, and show no version.
    private var formerResult: ToolResult {
        var former = self
        former.totalKeys = totalRecords
        return ToolResult(values: former.result.values.dropLast())
    }

    private var versionText: String { version.map { "\($0)" } ?? "" }

    static let entry = ToolCommand(
        use: "status FILE",
        short: "Show the hash, revision, number of keys and size of a backup file.",
        example: """
              # Check a backup, and show its revision and size
              etcd-swift snapshot status backup.db --write-out table
            """)

    static let command = ToolCommand(
        use: "status <filename>", short: "Gets backend snapshot status of a given file",
        body: { invocation in
            guard invocation.arguments.count == 1 else {
                throw ToolError(
                    "snapshot status requires exactly one argument",
                    exitCode: ToolExit.badArguments)
            }
            try DatabaseFile.checkPresent(invocation.arguments[0])
            if BackupSource.isEncrypted(invocation.arguments[0]) {
                throw ToolError(
                    "\(invocation.arguments[0]) is encrypted; check it with snapshot restore "
                        + "--dry-run --identity-file PATH")
            }
            try ResultFormat.check(invocation)
            let status = try SnapshotStatus(
                of: invocation.arguments[0], timeout: invocation.lockTimeout)
            let result = invocation.program == "etcdctl" ? status.formerResult : status.result
            ToolOutput.write(try ResultFormat.text(result, invocation.text("write-out")))
            return 0
        })
}
