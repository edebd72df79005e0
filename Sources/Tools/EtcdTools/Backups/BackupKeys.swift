//  Reads the keys of a backup for the client's command `undo --from-backup`.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
package import EtcdCommandLine
import EtcdConfig
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore
import RuntimePosix

/// The implementation of `BackupReader`. It is not part of `EtcdCtl`, so that the client does not
/// depend on the storage modules.
package enum BackupKeys {
    /// How much older than the requested time a backup may be if `--yes` skips the confirmation. It
    /// is twice the default of `--backup-interval`.
    private static let distanceSecondsMax = 2 * 3600

    package static let reader = BackupReader(
        flags: [BackupSource.lineFlag, ProgramCommand.identityOption] + StoreAccess.flags,
        read: { try await read($0, $1) })

    private static func read(
        _ query: BackupReader.Query, _ invocation: ToolInvocation
    ) async throws -> BackupReader.Content {
        let (store, file) = try await find(query, invocation)
        let name = BackupSource.isURL(query.source) ? "\(store.url)/\(file.name)" : query.source
        let progress = ProgressLine("reading \(file.name)")
        defer { progress.finish() }
        guard BackupSource.isURL(query.source) || BackupSource.isEncrypted(query.source) else {
            try await store.readDatabase(file, identities: []) { offset, _ in
                progress.advance(to: offset, of: file.size)
            }
            progress.finish()
            return try content(of: query.source, name: name, query.range)
        }
        let copy = try TemporaryFile()
        defer { copy.close() }
        try await store.readDatabase(file, identities: BackupSource.identities(invocation)) {
            offset, bytes in
            try copy.file.write(bytes, at: offset)
            progress.advance(to: offset, of: file.size)
        }
        progress.finish()
        return try content(of: copy.file.path, name: name, query.range)
    }

    private static func find(
        _ query: BackupReader.Query, _ invocation: ToolInvocation
    ) async throws -> (store: any BackupStore, file: StoredFile) {
        let source = query.source
        let isURL = BackupSource.isURL(source)
        if !isURL, (try? PosixFileSystem().info(source))?.isDirectory == true {
            throw ToolError(
                "\(source) is a directory; give the path of a backup file, or the directory's URL "
                    + "as file:///PATH")
        }
        if !isURL || BackupSource.namesFile(source) {
            if query.time != nil {
                throw ToolError(
                    "a time can only select a backup from a URL such as file:///PATH; for a file, "
                        + "give --to a revision or omit --to",
                    exitCode: ToolExit.badArguments)
            }
            guard isURL else { return try BackupSource.local(source) }
            let name = String(source.split(separator: "/").last ?? "")
            let store = try StoreAccess(invocation).store(at: parentPath(of: source))
            let file = try await store.list(prefix: name).first { $0.name == name }
            guard let file else { throw ToolError("there is no backup \(source)") }
            return (store, file)
        }
        let store = try StoreAccess(invocation).store(at: source)
        let all = try await store.files()
        let line = try BackupSource.line(invocation.text("line"), of: all, in: source)
        if invocation.text("line").isEmpty, line.newest.name.cluster != query.cluster {
            throw ToolError(
                "the backups in \(source) are of cluster \(line.newest.name.cluster), but this "
                    + "cluster is \(query.cluster); to use them anyway, add --line \(line.id)")
        }
        if let revision = query.range?.revision, revision > 0 {
            // Takes the first backup that has the revision. A later one may have compacted it.
            guard let backup = line.backups.first(where: { $0.name.revision >= revision }) else {
                throw ToolError(
                    "the newest backup in \(source) ends at revision \(line.newest.name.revision)")
            }
            return (store, backup.file)
        }
        guard let time = query.time else { return (store, line.newest.file) }
        guard let backup = try BackupSource.select(CivilDate(time).text(), from: line) else {
            throw ToolError("the oldest backup in \(source) is \(line.backups[0].name)")
        }
        let seconds = CivilDate(time).unixSeconds - CivilDate(backup.name.time).unixSeconds
        let distance = "\(seconds / 3600)h\(seconds / 60 % 60)m\(seconds % 60)s"
        ToolOutput.write("The backup is \(distance) older than the requested time.\n")
        if seconds > distanceSecondsMax, invocation.isOn("yes"), !invocation.isOn("dry-run") {
            throw ToolError(
                "the backup is too old for --yes, and nothing was changed; to use it, give "
                    + "--from-backup \(store.url)/\(backup.name) without --to")
        }
        return (store, backup.file)
    }

    /// Reads keys from the database file at `path`.
    ///
    /// - Parameter range: the v3 keys to read; `nil` reads all v2 keys instead.
    private static func content(
        of path: String, name: String, _ range: RangeRequest?
    ) throws -> BackupReader.Content {
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        let cluster = DatabaseRecords.membership(in: backend, otherwise: Cluster())
        var origin = BackupReader.Origin(
            members: Set(cluster.members.map(\.id.rawValue)),
            history: LineageRecord(in: backend).lineage.id.text)
        guard let range else {
            guard let pairs = try V2KeysRecords.keys(in: backend) else {
                throw ToolError("\(name) has no v2 keys; backups made by etcd do not contain them")
            }
            return BackupReader.Content(file: name, revision: 0, pairs: pairs, origin: origin)
        }
        let store = try backend.openStore()
        let oldest = max(1, store.reader.compactRevision)
        let newest = store.reader.currentRevision
        let revision = range.revision > 0 ? range.revision : newest
        guard revision >= oldest, revision <= newest else {
            throw ToolError("\(name) has the revisions \(oldest) to \(newest), but not \(revision)")
        }
        let pairs = Array(try store.reader.range(range).kvs)
        origin.revision = newest
        return BackupReader.Content(file: name, revision: revision, pairs: pairs, origin: origin)
    }
}
