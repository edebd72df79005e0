//  Changes the schema of a database to that of another release: `migrate`.

import CommandLineParser
import EtcdBackend
import EtcdConfig
import EtcdDataDirectory
import EtcdStateMachine
import EtcdToolSupport
import EtcdWAL
import RuntimeCore
import RuntimePosix

/// The command `migrate`. It changes only the schema version in the database, and not the cluster
/// version. So an older release accepts the data directory only after a downgrade of the cluster
/// (Protocol/etcd-3.7.md 2.5).
enum StorageMigration {
    static let entry = ToolCommand(
        use: "migrate --data-dir DIR --target-version X.Y",
        short:
            "Change the storage schema of a stopped member's database to that of another etcd "
            + "release. A migration from etcd to etcd-swift does not need this.",
        example: examples,
        flags: [
            InstalledMember.requiredDirectoryFlag,
            .text("target-version", "The etcd release, at least 3.5.", placeholder: "X.Y"),
            .boolean("force", "Set the schema version even if the checks fail."),
        ])

    private static let examples = """
          # After a downgrade of the cluster, give a stopped member the storage schema of etcd 3.5
          etcd-swift migrate --data-dir /var/lib/etcd-swift --target-version 3.5
        """

    static let command = ToolCommand(
        use: "migrate",
        short: "Migrates schema of etcd data dir files to make them compatible with different etcd "
            + "version",
        flags: [
            .text("data-dir", "Path to the etcd data dir", isRequired: true),
            .text(
                "target-version",
                "Target etcd version to migrate contents of data dir. Minimal value 3.5. Format "
                    + "\"X.Y\" for example 3.6.", isRequired: true),
            .boolean(
                "force",
                "Ignore migration failure and forcefully override storage version. Not "
                    + "recommended."),
        ],
        body: { invocation in
            let directory = DataDirectory(root: invocation.text("data-dir"), walDirectory: "")
            let target: SemanticVersion
            do throws(ToolError) {
                target = try version(invocation.text("target-version"))
            } catch {
                throw ToolError(error.message, exitCode: ToolExit.badArguments)
            }
            // Waits until no member uses the database. It is opened read-only, because opening it
            // for writing would create a missing file.
            try DatabaseFile.open(directory.database, timeout: invocation.lockTimeout).close()
            try migrate(directory, to: target, isForced: invocation.isOn("force"))
            try Ownership.restore(directory)
            return 0
        })

    /// Parses `X.Y`.
    static func version(_ text: String) throws(ToolError) -> SemanticVersion {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2 else {
            throw ToolError("wrong target version format, expected \"X.Y\", got \"\(text)\"")
        }
        guard let version = SemanticVersion(text + ".0") else {
            let part = parts.first { Int($0) == nil } ?? parts[0]
            throw ToolError(
                "failed to parse target version: strconv.ParseInt: parsing \"\(part)\": invalid "
                    + "syntax")
        }
        guard version >= .etcd35 else {
            throw ToolError(
                "target version \"\(text)\" not supported. Minimal \""
                    + "\(SemanticVersion.etcd35.majorMinor)\"")
        }
        return version
    }

    /// Sets the schema version of the database.
    ///
    /// - Parameter isForced: whether to set it even if the WAL requires a newer version, or if this
    ///   program does not know the version.
    static func migrate(
        _ directory: DataDirectory, to target: SemanticVersion, isForced: Bool
    ) throws(ToolError) {
        let files = PosixFileSystem()
        do {
            let required = try directory.showingProgress("reading") {
                try WALVersion.required(by: directory.wal, in: files)
            }
            let backend = try Backend.open(
                path: directory.database, in: files, buckets: V3State.buckets,
                settings: Backend.Settings())
            defer { backend.close() }
            if DatabaseRecords.schemaVersion(in: backend) == target {
                return ToolOutput.note(
                    "storage version up-to-date", ["storage-version": target.majorMinor])
            }
            do throws(SchemaError) {
                try DatabaseRecords.migrate(backend, to: target, logRequires: required)
                ToolOutput.note("updated storage version", ["new-storage-version": "\(target)"])
            } catch {
                guard isForced else { throw ToolError(error.description) }
                DatabaseRecords.setSchema(target, in: backend)
                ToolOutput.note(
                    "forcefully set storage version", ["storage-version": target.majorMinor],
                    level: "warn")
            }
            try backend.commit()
        } catch let error as BackendError {
            throw ToolError(error)
        } catch let error as WALError {
            throw ToolError(error)
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }
}
