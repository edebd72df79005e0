//  Selects one of the backups at a URL, by backup line and time.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdStateMachine
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// A backup in a directory or an S3-compatible store.
struct BackupSource {
    private static let latest = "latest"

    static let lineFlag = ToolFlag.text(
        "line", "ID of the backup line to use, if the URL has several (see snapshot list)")

    let store: any BackupStore
    /// The file that the URL names, or the first backup of `choice`.
    let file: StoredFile
    /// The state to restore, and the line that has it; `nil` if the URL names a file.
    private(set) var choice: (point: RestorePoint, archive: LineArchive)?
    /// All backups in the store, of any backup line.
    let names: [BackupName]
    /// `nil` unless the line was chosen in the store of this machine's member.
    private var ownURLs: OwnURLs?

    /// Returns whether the text is a URL and not a file path.
    static func isURL(_ text: String) -> Bool { text.contains("://") }

    /// Returns whether a URL names one backup, and not a store.
    static func namesFile(_ url: String) -> Bool {
        url.hasSuffix(".db") || url.hasSuffix(BackupName.encryptedSuffix)
    }

    /// Throws if `path` is a directory, and names what its user may have meant.
    static func rejectDirectory(_ path: String) throws(ToolError) {
        let files = PosixFileSystem()
        guard (try? files.info(path))?.isDirectory == true else { return }
        let isData = files.resolved("\(path)/member") != nil
        throw ToolError(
            "\(path) is a directory; give the path of a backup file, or "
                + (isData
                    ? "see restore.md#from-a-members-database"
                    : "the URL of its scheduled backups: file://\(files.resolved(path) ?? path)"))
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

    /// Finds the file that the URL names, or the state that the flags select.
    ///
    /// - Parameter isShared: whether several members restore this backup. The latest backup and an
    ///   age are then refused, because they may select another state for the last member.
    init(_ url: String, _ access: StoreAccess, _ download: BackupDownload, isShared: Bool)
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
            let own =
                invocation.text("line").isEmpty
                ? OwnCluster(access, url: store.url, isCheck: invocation.isOn("dry-run")) : .unknown
            let urls = OwnURLs(access, url: store.url, files: files)
            ownURLs = urls
            let line = try await Self.line(of: files, in: store, own, urls, access, download)
            let archive = try await LineArchive(line, in: store, download)
            archive.expected = own
            archive.asks = !invocation.isOn("dry-run")
            archive.noteMoves(in: files)
            let point = try await Self.point(invocation, in: archive)
            if isShared, point.isLatest || invocation.text("at").hasSuffix(" ago") {
                try archive.checkEncryption(
                    of: point.backups[0].file, at: point.backups[0].name.index)
                var choice = "this file: \(store.url)/\(point.backups[0].name)"
                if case .index(let index) = point.goal, !archive.segments.isEmpty {
                    choice = "--index \(index)"
                }
                throw ToolError(
                    "every member of --initial-cluster must restore the same backup; give each of "
                        + "them \(choice)")
            }
            choice = (point, archive)
            file = point.backups[0].file
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    /// Returns the line of `--line`, or else the only one that was not made elsewhere. Without that
    /// flag, a drill checks the line of this machine's member, and a restore of that member takes
    /// no other cluster's line.
    private static func line(
        of files: [StoredFile], in store: any BackupStore, _ own: OwnCluster, _ urls: OwnURLs?,
        _ access: StoreAccess, _ download: BackupDownload
    ) async throws(ToolError) -> BackupLine {
        let (invocation, url) = (access.invocation, store.url)
        let (id, isDrill) = (invocation.text("line"), invocation.isOn("dry-run"))
        if id.isEmpty, isDrill { try OwnCluster.requireReadable(access) }
        // The backups of a cluster that has lost its data are no evidence that the data is safe.
        if isDrill, case .recorded(let record) = own,
            !DataLossReport.open(in: files).map(\.line).contains(record.line)
        {
            return try line(record.line, of: files, in: url)
        }
        if !id.isEmpty { return try line(id, of: files, in: url) }
        let listing = StoreListing(files)
        var (files, foreign, preferred) = (files, Set<String>(), "")
        if let urls, listing.lines.count > 1 {
            foreign = await urls.foreignLines(in: store, download)
            let wrong = listing.lines.filter { urls.isWronglyReported($0, foreign: foreign) }
            files.removeAll { file in
                wrong.contains { DataLossReport(line: $0.id).fileName == file.name }
            }
            let reported = DataLossReport.open(in: files).map(\.line)
            let here = listing.lines.filter {
                !foreign.contains($0.id) && (!listing.isEmpty($0) || reported.contains($0.id))
            }
            if here.count == 1, !reported.contains(here[0].id) { preferred = here[0].id }
        }
        let chosen = try line(preferred, of: files, in: url, foreign: foreign)
        try own.require(chosen, in: url, files: files, isCheck: isDrill)
        for line in listing.lines where foreign.contains(line.id) {
            ToolOutput.note(
                "ignoring a backup line that was made at other URLs",
                ["newest": "\(url)/\(line.newest.name)"], level: "warn")
        }
        return chosen
    }

    /// Asks before the latest state of a line is restored, if that was made at other URLs than
    /// those of this machine's member. Throws unless the operator agrees.
    ///
    /// - Parameter members: the members in that state.
    func confirmOrigin(members: [Member]) throws(ToolError) {
        guard let (point, archive) = choice, point.isLatest, case .index(let index) = point.goal,
            ownURLs?.isForeign(archive.line, members: members) == true
        else { return }
        let place = members.flatMap(\.clientURLs).sorted().joined(separator: ",")
        let before = archive.line.backups.last { backup in
            archive.moves.contains { $0.follows(backup.name) }
        }
        try OwnURLs.confirm(
            "the last backups of line \(archive.line.id) were made at other URLs (\(place)), "
                + "perhaps by a copy of this cluster"
                + (before.map {
                    ". The last one before the data moved is \(store.url)/\($0.name)"
                        + (archive.segments.isEmpty
                            ? ""
                            : ", but it lacks the later writes in the archive; to keep those, give "
                                + "--line \(archive.line.id), and --at with an earlier time")
                } ?? ""), advice: "give --line \(archive.line.id) --index \(index)")
    }

    /// Throws if the latest state of a store was chosen, and that is too old to pass a drill.
    func requireRecent(_ access: StoreAccess) throws(ToolError) {
        if let choice, choice.point.isLatest { try choice.archive.requireRecent(access) }
    }

    private static func point(_ invocation: ToolInvocation, in archive: LineArchive) async throws
        -> RestorePoint
    {
        if invocation.isGiven("index") {
            return try archive.point(index: invocation.unsigned("index"))
        }
        if invocation.isGiven("revision") {
            return try archive.point(revision: Int64(clamping: invocation.unsigned("revision")))
        }
        if invocation.text("at") == latest { return try archive.latest() }
        switch try? PastPoint("at", of: invocation) {
        case .time(let time): return try await archive.point(at: time)
        case .age(let age):
            let time = WallTime(unixNanoseconds: SystemClock().now().wall.unixNanoseconds - age)
            return try await archive.point(at: time)
        case .revision, nil:
            throw ToolError(
                "--at \(invocation.text("at")) is neither \(latest) nor \(PastPoint.timeForms); "
                    + "for a revision, use --revision", exitCode: ToolExit.badArguments)
        }
    }

    /// Returns the backup line with this ID, or the only backup line if `id` is empty.
    ///
    /// - Parameter foreign: the IDs of the lines that were made at other URLs.
    static func line(
        _ id: String, of files: [StoredFile], in url: String, foreign: Set<String> = []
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
                + (foreign.contains(line.id) ? "; made at OTHER URLS" : "")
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
}

extension BackupLine {
    /// Throws unless this is a line of the cluster with this ID.
    func require(cluster: String, in url: String) throws(ToolError) {
        if newest.name.cluster == cluster { return }
        throw ToolError(
            "the backups in \(url) are of cluster \(newest.name.cluster), but this cluster is "
                + "\(cluster); to use them anyway, add --line \(id)")
    }
}
