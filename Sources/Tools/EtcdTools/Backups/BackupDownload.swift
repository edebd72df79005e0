//  Copies a backup to a local file, and verifies it.

import CommandLineParser
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The keys with which a command reads backups, and the checks that its operator has turned off.
struct BackupDownload {
    /// What the progress line calls a download.
    var activity = "reading"
    var identities: [AgeKey] = []
    /// The URL of the store to which this machine's member writes encrypted files.
    var encryptedStore: String?
    var allowsUnencrypted = false
    var skipsChecksums = false

    /// Downloads and decrypts a backup. Verifies the digest at its end, and leaves the digest out
    /// of the copy.
    func fetch(_ file: StoredFile, from store: any BackupStore, to path: String) async throws {
        let output = try PosixFileSystem().open(path, .replace, permissions: 0o600)
        defer { output.close() }
        let progress = ProgressLine("\(activity) \(file.name)")
        defer { progress.finish() }
        let digest = try await store.readDatabase(file, identities: identities) { offset, bytes in
            try output.write(bytes, at: offset)
            progress.advance(to: offset + bytes.count, of: file.size)
        }
        try output.sync()
        // Only encryption makes the file longer than the database with its digest.
        if try file.size <= output.size() + digest.count { warnIfKeyIsUnused() }
    }

    func warnIfKeyIsUnused() {
        if identities.isEmpty { return }
        ToolOutput.note("the backup is not encrypted, so the key was not tested", level: "warn")
    }

    /// Verifies the checksums of the database that was copied from `source` to `path`. With
    /// `skipsChecksums`, deletes the checksums instead.
    func verifyPages(of path: String, from source: String) throws {
        if skipsChecksums {
            ToolOutput.note(
                "ignoring the checksums; keys may be wrong or missing", ["path": source],
                level: "warn")
            return try Backend.removeChecksums(path: path, in: PosixFileSystem())
        }
        let backend = try Backend.openReadOnly(path: path, in: PosixFileSystem(), buckets: [])
        defer { backend.close() }
        do {
            try backend.showingProgress("checking") { try backend.committedSnapshot().verify() }
        } catch BackendError.corrupt(let reason) {
            throw BackupError(
                "\(source) is corrupted (\(reason)). Restore another backup, or another member's "
                    + "database. If this is the last copy, --skip-checksums restores it, but "
                    + "keys may be wrong or missing", kind: .corrupted)
        }
    }
}

extension BackupDownload {
    /// The flags of the commands that read encrypted backups.
    static let flags: [ToolFlag] = [
        .list("identity-file", "Files of age-keygen with the secret keys for encrypted backups."),
        .boolean("allow-unencrypted", "Use unencrypted files where encrypted ones are expected."),
    ]

    /// Reads `flags`. The files of `--identity-file` may be pipes.
    init(_ access: StoreAccess, activity: String = "reading") throws(ToolError) {
        let invocation = access.invocation
        self.init(activity: activity, allowsUnencrypted: invocation.isOn("allow-unencrypted"))
        if let own = access.local.machineSettings?.config.backup, !own.recipients.isEmpty {
            encryptedStore = "\(own.location)"
        }
        for path in invocation.list("identity-file") where invocation.isGiven("identity-file") {
            do {
                // A pipe of another user, as in a container, cannot be opened again.
                let bytes =
                    try path == "/dev/stdin" ? ToolInput.all() : PosixFileSystem().readToEnd(path)
                identities += try AgeKey.identities(in: String(file: bytes))
            } catch {
                let reason =
                    (error as? FileError)?.reason ?? (error as? ToolError)?.message ?? "\(error)"
                throw ToolError("--identity-file \(path): \(reason)")
            }
        }
    }
}
