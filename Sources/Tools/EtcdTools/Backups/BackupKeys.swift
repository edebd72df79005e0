//  Reads the keys of a backup for the client's command `undo --from-backup`.

import CommandLineParser
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
package import EtcdToolSupport
import Raft
import RuntimeCore
import RuntimePosix

/// The implementation of `BackupReader`. It is not part of `EtcdCtl`, so that the client does not
/// depend on the storage modules.
package enum BackupKeys {
    package static let reader = BackupReader(
        flags: [BackupSource.lineFlag] + BackupDownload.flags + StoreAccess.flags,
        read: { try await read($0, $1) })

    private static func read(
        _ query: BackupReader.Query, _ invocation: ToolInvocation
    ) async throws -> BackupReader.Content {
        let source = query.source
        let isURL = BackupSource.isURL(source)
        if isURL, !BackupSource.namesFile(source) { return try await readStore(query, invocation) }
        let (store, file) = try await find(query, invocation)
        guard isURL || BackupSource.isEncrypted(source) else {
            let progress = ProgressLine("reading \(file.name)")
            defer { progress.finish() }
            try await store.readDatabase(file, identities: []) { offset, _ in
                progress.advance(to: offset, of: file.size)
            }
            progress.finish()
            return try content(of: source, name: source, query.range)
        }
        let copy = try TemporaryFile()
        defer { copy.close() }
        try await BackupDownload(StoreAccess(invocation)).fetch(
            file, from: store, to: copy.file.path)
        return try content(of: copy.file.path, name: source, query.range)
    }

    /// Returns the single file that the query names.
    private static func find(
        _ query: BackupReader.Query, _ invocation: ToolInvocation
    ) async throws -> (store: any BackupStore, file: StoredFile) {
        let source = query.source
        try BackupSource.rejectDirectory(source)
        if query.time != nil {
            throw ToolError(
                "a time can only select a backup from a URL such as file:///PATH; for a file, "
                    + "give --to a revision or omit --to",
                exitCode: ToolExit.badArguments)
        }
        guard BackupSource.isURL(source) else { return try BackupSource.local(source) }
        let name = String(source.split(separator: "/").last ?? "")
        let store = try StoreAccess(invocation).store(at: parentPath(of: source))
        let file = try await store.list(prefix: name).first { $0.name == name }
        guard let file else { throw ToolError("there is no backup \(source)") }
        return (store, file)
    }

    /// Reads exactly the state that the query names from the backups and the archive of a store.
    private static func readStore(
        _ query: BackupReader.Query, _ invocation: ToolInvocation
    ) async throws -> BackupReader.Content {
        let access = try StoreAccess(invocation)
        let store = try access.store(at: query.source)
        let id = invocation.text("line")
        let line = try BackupSource.line(id, of: await store.files(), in: query.source)
        if id.isEmpty { try line.require(cluster: query.cluster, in: query.source) }
        let archive = try await LineArchive(line, in: store, BackupDownload(access))
        let copy = try TemporaryFile()
        defer { copy.close() }
        func read(_ backup: StoredBackup) async throws -> BackupReader.Content {
            _ = try await archive.fetch(backup, to: copy.file.path)
            return try content(of: copy.file.path, name: "\(store.url)/\(backup.name)", query.range)
        }
        do {
            let point: RestorePoint
            if let time = query.time {
                point = try await archive.point(at: time)
            } else if let revision = query.range?.revision, revision > 0 {
                // The history in the next backup has this revision, unless that was compacted.
                if let next = line.backups.first(where: { $0.name.revision >= revision }) {
                    do { return try await read(next) } catch {
                        ToolOutput.note(
                            "trying the archive",
                            ["error": ToolError(any: error).message])
                    }
                }
                point = try archive.point(revision: revision)
            } else if archive.segments.last?.name.last ?? 0 > line.newest.name.index {
                throw ToolError(
                    "the archive has later states than the newest backup, "
                        + "\(store.url)/\(line.newest.name), so the undo needs the moment before "
                        + "the mistake")
            } else {
                return try await read(line.newest)
            }
            let origin = try await archive.reach(point, at: copy.file.path)
            let name = origin.last == nil ? origin.url : "the archive in \(store.url)"
            return try content(of: copy.file.path, name: name, query.range)
        } catch let error as ToolError {
            throw ToolError(
                "\(error.message).\nNothing was changed. Give --to a revision or a time that the "
                    + "store has, or give --from-backup a file without --to. An earlier state also "
                    + "reverts good writes, so name only the affected keys, and add --keep-new.")
        }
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
            guard let pairs = try SavedV2Keys.keys(in: backend) else {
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
