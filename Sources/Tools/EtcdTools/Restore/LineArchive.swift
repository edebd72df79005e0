//  Downloads a backup, and replays the archive after it, for `restore`, `list --check` and `undo`.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdStateMachine
import EtcdToolSupport
import Raft
import RuntimeCore
import RuntimePosix

/// The backups and the segments of one backup line. Use it from one task only.
final class LineArchive {
    /// What a restore from a store has used.
    struct Origin {
        /// The URL of the store.
        let store: String
        let backup: BackupName
        /// The last replayed entry; `nil` if the state is that of the backup.
        var last: ArchivedEntry?

        var url: String { "\(store)/\(backup)" }

        /// The arguments with which another restore gets the same state.
        var arguments: [String] {
            last.map { [store, "--line", backup.line, "--index", "\($0.entry.index)"] } ?? [url]
        }
    }

    /// What `reach` does about a state that is known to lack v2 keys.
    enum V2Keys {
        case ignored
        /// It tries the earlier backups, and accepts the lack if none of them helps.
        case preferred
        case required
    }

    /// How many backups a restore tries.
    private static let backupsMax = 4
    /// How many segments are downloaded ahead of the replay. Each has up to about 4 MiB.
    private static let segmentsAhead = 8

    let line: BackupLine
    let store: any BackupStore
    let download: BackupDownload
    /// Sorted by their last index.
    let segments: [StoredSegment]
    /// Oldest first, and never empty.
    let periods: [ArchivePeriod]
    /// Whether a copy of the cluster has used the line, so that its last entries may be the copy's.
    let isClosed: Bool
    /// The segments that have been read, and were intact.
    private(set) var verified: Set<SegmentName> = []
    /// The cluster whose backups `reach` accepts.
    var expected = OwnCluster.unknown
    /// Whether the operator may confirm the backups of another cluster.
    var asks: Bool = false
    /// The moves of the line's members.
    private(set) var moves: [DataMove] = []
    /// The peer URLs of the members in the backups that have been fetched.
    private(set) var peerURLs: Set<String> = []
    /// The members in the last one of these backups.
    private(set) var members: [Member] = []
    /// The index from which all files must be encrypted; `nil` if none must.
    private let encryptedFrom: UInt64?
    /// The number of entries in the longest segment.
    private let longest: UInt64
    private var reads: [SegmentName: Task<ArchiveSegment, any Error>] = [:]

    init(_ line: BackupLine, in store: any BackupStore, _ download: BackupDownload)
        async throws(BackupError)
    {
        self.line = line
        self.store = store
        self.download = download
        let files = try await store.archive(of: line.id)
        isClosed = files.contains { $0.name == SegmentName.closure(line.id) }
        segments = files.compactMap(StoredSegment.init).sorted { $0.name.last < $1.name.last }
        periods = ArchivePeriod.all(line.backups, segments)
        longest = segments.map { $0.name.last - $0.name.first + 1 }.max() ?? 0
        let encrypted =
            line.backups.filter(\.name.isEncrypted).map(\.name.index)
            + segments.filter(\.name.isEncrypted).map(\.name.last)
        // Somebody may have replaced all encrypted files, so a key or the settings count, too.
        let first = encrypted.min() ?? (download.encryptedStore == store.url ? 0 : nil)
        encryptedFrom = download.identities.isEmpty ? first : 0
        guard isClosed else { return }
        ToolOutput.note(
            "two clusters have used this line; check whose keys you get", ["line": line.id],
            level: "warn")
    }

    /// Takes `moves` from the files of the store.
    func noteMoves(in files: [StoredFile]) {
        moves = files.compactMap { DataMove($0.name) }.filter { $0.line == line.id }
    }

    /// Throws if a file that ends at `index` is not encrypted, although it should be.
    func checkEncryption(of file: StoredFile, at index: UInt64) throws(BackupError) {
        guard let encryptedFrom, index >= encryptedFrom, !download.allowsUnencrypted,
            !file.name.hasSuffix(BackupName.encryptedSuffix)
        else { return }
        let sign = download.identities.isEmpty ? "the cluster encrypts" : "you gave --identity-file"
        throw BackupError(
            "\(store.url)/\(file.name) is not encrypted, although \(sign). Somebody else may have "
                + "put it there. If a member lacked --backup-recipients at that time, add "
                + "--allow-unencrypted", kind: .unencrypted)
    }

    // MARK: Backups

    /// Writes the database with the state at `point` to `path`. Tries an earlier backup if one is
    /// corrupted, has other entries than its name says, or leads to another state hash.
    func reach(_ point: RestorePoint, at path: String, v2Keys: V2Keys = .ignored) async throws
        -> Origin
    {
        precondition(!point.backups.isEmpty, "a point begins at a backup")
        var failures: [BackupError] = []
        var incomplete: StoredBackup?
        for backup in point.backups.prefix(Self.backupsMax) {
            if let error = failures.last {
                ToolOutput.note("trying an earlier backup", ["error": "\(error)"], level: "warn")
            }
            do {
                var origin = Origin(store: store.url, backup: backup.name)
                let (index, revision) = try await fetch(backup, to: path)
                try expected.require(line, in: store.url, saved: peerURLs, asks: asks)
                if asks { expected = .unknown }
                let distance = point.goal.distance(index: index, revision: revision)
                if distance > 0 {
                    origin.last = try await replay(onto: path, after: index, until: point.goal)
                }
                if distance >= 0 || point.isLatest {
                    guard v2Keys != .ignored, let lack = try lackOfV2Keys(in: path, from: backup)
                    else { return origin }
                    incomplete = incomplete ?? backup
                    throw lack
                }
                throw BackupError(
                    "this point was passed while the backup was begun; the next point that can be "
                        + "restored is \(origin.url) (revision \(revision))", kind: .corrupted)
            } catch let error as BackupError where error.kind == .corrupted {
                failures.append(error)
            } catch  where incomplete != nil {
                ToolOutput.note("cannot use that backup", ["error": "\(error)"], level: "warn")
                break
            }
        }
        guard v2Keys == .preferred, let incomplete else { throw failures[0] }
        let last = RestorePoint(backups: [incomplete], goal: point.goal, isLatest: point.isLatest)
        return try await reach(last, at: path)
    }

    /// Returns an error if the database at `path`, which stems from `backup`, lacks v2 keys.
    func lackOfV2Keys(in path: String, from backup: StoredBackup) throws -> BackupError? {
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        return RestoredV2Keys(in: backend).error(about: "\(store.url)/\(backup.name)")
    }

    /// Writes the database of a backup to `path`, verifies it, and returns where it ends.
    func fetch(_ backup: StoredBackup, to path: String) async throws -> (
        index: UInt64, revision: Int64
    ) {
        let (name, url) = (backup.name, "\(store.url)/\(backup.name)")
        try checkEncryption(of: backup.file, at: name.index)
        try await download.fetch(backup.file, from: store, to: path)
        try download.verifyPages(of: path, from: url)
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        let index = DatabaseRecords.appliedIndex(in: backend).rawValue
        let revision = try RevisionBump.latest(in: backend)
        let branch = LineageRecord(in: backend).lineage.branch.value
        let id = BackupLine.id(cluster: UInt64(name.cluster, radix: 16) ?? 0, branch: branch)
        guard index >= name.index, revision >= name.revision, branch == 0 || id == line.id else {
            throw BackupError(
                "\(url) has the content of an older backup, or of another backup line",
                kind: .corrupted)
        }
        members = DatabaseRecords.membership(in: backend, otherwise: Cluster()).members
        peerURLs.formUnion(members.flatMap(\.peerURLs))
        return (index, revision)
    }

    // MARK: Segments

    /// Replays one segment after the other, and returns the last entry.
    ///
    /// - Parameter start: the Raft index of the database at `path`, which must precede `goal`.
    func replay(onto path: String, after start: UInt64, until goal: ArchiveReplay.Goal) async throws
        -> ArchivedEntry?
    {
        let progress = ProgressLine("replaying the archive", unit: "entries")
        defer { progress.finish() }
        var replay: ArchiveReplay?
        while replay?.distance(to: goal) ?? 1 > 0 {
            let index = replay?.index ?? start
            guard let (name, segment) = try await segment(after: index) else {
                throw stop("entry \(index + 1) is missing from the archive", after: index)
            }
            do {
                let running =
                    try replay ?? ArchiveReplay(path, in: PosixFileSystem(), rules: segment.rules)
                running.verifiesEffects = !download.skipsChecksums
                replay = running
                try running.apply(segment, until: goal)
                precondition(running.index > index, "each segment advances the replay")
                // For a revision, this assumes that each entry creates one.
                let done = Int(running.index - start)
                progress.advance(to: done, of: done + running.distance(to: goal))
            } catch let error as BackupError {
                let problem = "cannot replay \(store.url)/\(name): \(error)"
                throw BackupError(
                    stop(problem, after: replay?.index ?? start).message, kind: .corrupted)
            }
        }
        precondition(replay?.distance(to: goal) == 0, "no entry creates two revisions")
        try replay?.finish()
        return replay?.last
    }

    /// Returns an intact segment that has the entry after `index`; `nil` if no name has that entry.
    func segment(after index: UInt64) async throws -> (SegmentName, ArchiveSegment)? {
        try await firstIntact(of: candidates(after: index), after: index)
    }

    /// Returns the segments whose names have the entry after `index`.
    func candidates(after index: UInt64) -> [StoredSegment] {
        segments(endingAfter: index).prefix { $0.name.last - index <= longest }.filter {
            $0.name.first - 1 <= index
        }
    }

    /// Returns the first of these segments that is intact; `nil` if there are none.
    ///
    /// - Parameter index: the last entry that can be restored without them.
    func firstIntact(of candidates: [StoredSegment], after index: UInt64) async throws
        -> (SegmentName, ArchiveSegment)?
    {
        var failure: BackupError?
        for stored in candidates {
            do { return (stored.name, try await read(stored)) } catch { failure = error }
        }
        guard let failure else { return nil }
        let error = stop("\(failure)", after: index)
        if failure.kind == .corrupted { throw error }
        throw failure.kind == .unencrypted
            ? BackupError(error.message, kind: .unencrypted) : failure
    }

    /// Reads a segment, and begins to download those that follow it.
    func read(_ stored: StoredSegment) async throws(BackupError) -> ArchiveSegment {
        func task(for segment: StoredSegment) -> Task<ArchiveSegment, any Error> {
            reads[segment.name]
                ?? Task { [store, identities = download.identities] in
                    try await store.read(segment, identities: identities)
                }
        }
        try checkEncryption(of: stored.file, at: stored.name.last)
        let own = task(for: stored)
        reads = segments(endingAfter: stored.name.last).prefix(Self.segmentsAhead)
            .filter { !verified.contains($0.name) }
            .reduce(into: [:]) { $0[$1.name] = task(for: $1) }
        do {
            let segment = try await own.value
            verified.insert(stored.name)
            return segment
        } catch {
            throw BackupError(store.url, error)
        }
    }

    private func segments(endingAfter index: UInt64) -> ArraySlice<StoredSegment> {
        var (low, high) = (0, segments.count)
        while low < high {
            let middle = (low + high) / 2
            if segments[middle].name.last <= index { low = middle + 1 } else { high = middle }
        }
        return segments[low...]
    }

    /// Returns the error for a replay that cannot go beyond `index`, not even from another backup.
    private func stop(_ problem: String, after index: UInt64) -> ToolError {
        let last = segments.first { $0.name.last == index }.map {
            " (revision \($0.name.revision) at \(CivilDate($0.name.end).text()))"
        }
        return Self.error(problem, lastPoint: "--index \(index)\(last ?? "")")
    }
}
