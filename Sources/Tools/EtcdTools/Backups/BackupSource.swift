//  Selects one of the backups at a URL, by backup line and time.

import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import RuntimeCore
import RuntimePosix

/// A backup in a directory or an S3-compatible store.
struct BackupSource {
    private static let latest = "latest"

    static let lineFlag = ToolFlag.text(
        "line", "ID of the backup line to use, if the URL has several (see snapshot list)")

    let store: any BackupStore
    /// The file that the URL names, or the first choice of `point`.
    let file: StoredFile
    /// The state to restore; `nil` if the URL names a file.
    private(set) var point: RestorePoint?
    /// All backups in the store, of any backup line.
    let names: [BackupName]

    /// Returns whether the text is a URL and not a file path.
    static func isURL(_ text: String) -> Bool { text.contains("://") }

    /// Returns whether a URL names one backup, and not a store.
    static func namesFile(_ url: String) -> Bool {
        url.hasSuffix(".db") || url.hasSuffix(BackupName.encryptedSuffix)
    }

    /// Returns the file at `path` as a file of a store.
    static func local(_ path: String) throws -> (store: any BackupStore, file: StoredFile) {
        try DatabaseFile.checkPresent(path)
        let name = String(path.split(separator: "/").last ?? "")
        let file = StoredFile(name: name, size: try PosixFileSystem().info(path)?.size ?? 0)
        return (try BackupStores.open(.directory(parentPath(of: path))), file)
    }

    /// Returns whether the file at `path` is readable and encrypted.
    static func isEncrypted(_ path: String) -> Bool {
        let file = try? PosixFileSystem().open(path, .read, permissions: 0o600)
        defer { file?.close() }
        return BackupTransfer.isEncrypted((try? file?.read(at: 0, count: 64)) ?? [])
    }

    /// Reads the keys in the files of `--identity-file`, which may be pipes.
    static func identities(_ invocation: ToolInvocation) throws(ToolError) -> [AgeKey] {
        var keys: [AgeKey] = []
        for path in invocation.list("identity-file") where invocation.isGiven("identity-file") {
            do {
                // A pipe of another user, as in a container, cannot be opened again.
                let bytes =
                    path == "/dev/stdin" ? ToolInput.all() : try PosixFileSystem().readToEnd(path)
                keys += try AgeKey.identities(in: String(decoding: bytes, as: UTF8.self))
            } catch {
                let reason = (error as? FileError)?.reason ?? "\(error)"
                throw ToolError("--identity-file \(path): \(reason)")
            }
        }
        return keys
    }

    /// Finds the file that the URL names, or the state that the flags select.
    ///
    /// - Parameter isShared: whether several members restore this backup. The latest backup is then
    ///   refused, because a newer one may appear before the last member has read it.
    init(_ url: String, _ access: StoreAccess, identities: [AgeKey], isShared: Bool)
        async throws(ToolError)
    {
        let invocation = access.invocation
        do {
            if Self.namesFile(url), let slash = url.lastIndex(of: "/") {
                let name = String(url[url.index(after: slash)...])
                store = try access.store(at: String(url[..<slash]))
                let found = try await store.list(prefix: name).first { $0.name == name }
                guard let found else {
                    throw ToolError(
                        "there is no file \(url)"
                            + (url.hasPrefix("file:")
                                ? "; if another machine has it, copy it here" : ""))
                }
                file = found
                names = try await store.backups().map(\.name)
                return
            }
            store = try access.store(at: url)
            let files = try await store.files()
            names = files.compactMap { BackupName($0.name) }
            var id = invocation.text("line")
            // A drill changes nothing, and must go on working when a restore has added a line.
            if id.isEmpty, invocation.isOn("dry-run"), Set(names.map(\.line)).count > 1 {
                let reported = DataLossReport.open(in: files).map(\.line)
                id = names.last { !reported.contains($0.line) }?.line ?? ""
                ToolOutput.note(
                    "checking one of several backup lines; a restore needs --line", ["line": id])
            }
            let line = try Self.line(id, of: files, in: url)
            let point = try await Self.point(invocation, of: line, in: store, identities)
            if isShared, point.isLatest {
                var choice = "this file: \(store.url)/\(point.backups[0].name)"
                if case .index(let index)? = point.goal { choice = "--index \(index)" }
                throw ToolError(
                    "every member of --initial-cluster must restore the same backup; give each of "
                        + "them \(choice)")
            }
            self.point = point
            file = point.backups[0].file
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    private static func point(
        _ invocation: ToolInvocation, of line: BackupLine, in store: any BackupStore,
        _ identities: [AgeKey]
    ) async throws -> RestorePoint {
        let archive = try await LineArchive(line, in: store)
        if archive.isClosed {
            ToolOutput.note(
                "two clusters have used this line; check whose keys you get", level: "warn")
        }
        if invocation.isGiven("index") {
            return try archive.point(index: invocation.unsigned("index"))
        }
        if invocation.isGiven("revision") {
            return try archive.point(revision: Int64(clamping: invocation.unsigned("revision")))
        }
        let time = invocation.text("at")
        if time == latest { return try archive.latest() }
        guard archive.segments.isEmpty else {
            return try await archive.point(at: parse(time)) {
                try await store.read($0, identities: identities)
            }
        }
        guard let backup = try select(time, from: line) else {
            throw ToolError("the oldest backup in \(store.url) is \(line.backups[0].name)")
        }
        return RestorePoint(backups: [backup])
    }

    /// Parses the value of `--at`, in which the seconds may be omitted.
    private static func parse(_ time: String) throws(ToolError) -> WallTime {
        let full = time.prefix(16) + ":00" + time.dropFirst(16)
        guard let date = CivilDate(rfc3339: time.utf8) ?? CivilDate(rfc3339: full.utf8) else {
            throw ToolError(
                "--at \(time) is neither \(latest) nor a time such as 2026-12-22T07:00Z",
                exitCode: ToolExit.badArguments)
        }
        return date.wallTime
    }

    /// Returns the backup line with this ID, or the only backup line if `id` is empty.
    static func line(
        _ id: String, of files: [StoredFile], in url: String
    ) throws(ToolError) -> BackupLine {
        let lines = BackupLine.all(in: files.compactMap { StoredBackup($0) })
        if lines.isEmpty { throw ToolError("there are no backups in \(url)") }
        let matching = lines.filter { id.isEmpty || $0.id == id }
        if matching.count == 1 { return matching[0] }
        let reported = DataLossReport.open(in: files).map(\.line)
        let choices = lines.sorted { $0.newest.name.time < $1.newest.name.time }.map { line in
            let name = line.newest.name
            return "\n  --line \(line.id): cluster \(name.cluster), \(count(line.backups)) up to "
                + "revision \(name.revision) at \(CivilDate(name.time).text())"
                + (reported.contains(line.id) ? "; LACKS THE DATA of an earlier line" : "")
        }
        throw ToolError(
            (id.isEmpty
                ? "\(url) has \(lines.count) backup lines"
                : "\(url) has no backups of the line \(id)")
                + "; choose a line, or give the URL of a backup file:" + choices.joined()
                + "\nAn archive may have later revisions; snapshot list shows them.")
    }

    /// Returns a text such as `3 backups`.
    static func count(_ backups: [StoredBackup]) -> String {
        backups.count == 1 ? "1 backup" : "\(backups.count) backups"
    }

    /// Returns the newest backup made at or before `time`, or `nil` if all backups are newer.
    ///
    /// - Throws: if the time is invalid, or if the times in the backups' names are out of order.
    static func select(_ time: String, from line: BackupLine) throws(ToolError) -> StoredBackup? {
        let backups = line.backups
        if time == latest { return backups.last }
        let limit = try parse(time)
        guard let place = backups.lastIndex(where: { $0.name.time <= limit }) else {
            return nil
        }
        if let earlier = backups[..<place].first(where: { $0.name.time > limit }) {
            throw ToolError(
                "a clock was wrong: \(earlier.name) was made before \(backups[place].name), so "
                    + "--at cannot select a backup; give the URL of a backup file")
        }
        return backups[place]
    }
}
