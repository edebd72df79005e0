//  The part of `snapshot restore` that downloads a backup, and replays the archive after it.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdDataDirectory
import EtcdMVCC
import EtcdStateMachine
import Raft
import RuntimeCore
import RuntimePosix

extension SnapshotRestore {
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

    /// How many backups a restore tries.
    private static let backupsMax = 4

    /// Writes the database with the state at `point` to `path`. Tries an earlier backup if one is
    /// corrupted, has later entries than its name says, or leads to another state hash.
    func reach(_ point: RestorePoint, in store: any BackupStore, at path: String) async throws
        -> Origin
    {
        var failures: [BackupError] = []
        for backup in point.backups.prefix(Self.backupsMax) {
            if let error = failures.last {
                ToolOutput.note("trying an earlier backup", ["error": "\(error)"], level: "warn")
            }
            do {
                try await fetch(backup.file, from: store, to: path)
                try verifyPages(of: path)
                let last = try await advance(path, to: point, in: store)
                return Origin(store: store.url, backup: backup.name, last: last)
            } catch let error as BackupError where error.kind == .corrupted {
                failures.append(error)
            }
        }
        throw failures[0]
    }

    /// Brings the database at `path` to `point`, and returns the last entry that this took.
    private func advance(_ path: String, to point: RestorePoint, in store: any BackupStore)
        async throws -> ArchivedEntry?
    {
        guard let goal = point.goal else { return nil }
        let (index, revision) = try position(of: path)
        let distance = goal.distance(index: index, revision: revision)
        if distance > 0 {
            return try await replay(
                point.segments[...], in: store, onto: path, after: index, until: goal)
        }
        if distance == 0 || point.isLatest { return nil }
        throw BackupError(
            "this point was passed while the backup was begun; the next point that can be restored "
                + "is --revision \(revision)", kind: .corrupted)
    }

    private func position(of path: String) throws -> (index: UInt64, revision: Int64) {
        let backend = try DatabaseFile.open(path)
        defer { backend.close() }
        return (
            DatabaseRecords.appliedIndex(in: backend).rawValue, try RevisionBump.latest(in: backend)
        )
    }

    /// Replays one segment after the other, and returns the last entry.
    ///
    /// - Parameter start: the Raft index of the database at `path`.
    private func replay(
        _ segments: ArraySlice<StoredSegment>, in store: any BackupStore, onto path: String,
        after start: UInt64, until goal: ArchiveReplay.Goal
    ) async throws -> ArchivedEntry? {
        let progress = ProgressLine("replaying the archive", unit: "entries")
        defer { progress.finish() }
        var segments = segments
        var replay: ArchiveReplay?
        func stop(_ problem: String) -> ToolError {
            let last = replay?.last.map {
                " (revision \($0.revision) at \(CivilDate($0.time).text()))"
            }
            return LineArchive.error(
                problem, lastPoint: "--index \(replay?.index ?? start)\(last ?? "")")
        }
        while replay?.distance(to: goal) ?? 1 > 0 {
            let index = replay?.index ?? start
            segments = segments.drop { $0.name.last <= index }
            let next: (name: SegmentName, segment: ArchiveSegment)
            do throws(BackupError) {
                next = try await read(after: index, from: segments, in: store)
            } catch {
                // An earlier backup would need the same segment.
                throw error.kind == .corrupted ? stop("\(error)") : ToolError("\(error)")
            }
            do {
                let running =
                    try replay
                    ?? ArchiveReplay(path, in: PosixFileSystem(), rules: next.segment.rules)
                running.verifiesEffects = !skipsChecksums
                replay = running
                try running.apply(next.segment, until: goal)
                // For a revision, this assumes that each entry creates one.
                let done = Int(running.index - start)
                progress.advance(to: done, of: done + running.distance(to: goal))
            } catch let error as BackupError {
                let problem = stop("cannot replay \(store.url)/\(next.name): \(error)")
                throw BackupError(problem.message, kind: .corrupted)
            }
        }
        try replay?.finish()
        return replay?.last
    }

    /// Returns the first intact segment that has the entry after `index`.
    private func read(
        after index: UInt64, from segments: ArraySlice<StoredSegment>, in store: any BackupStore
    ) async throws(BackupError) -> (SegmentName, ArchiveSegment) {
        var failure = BackupError(
            "entry \(index + 1) is missing from the archive", kind: .corrupted)
        for stored in segments.prefix(while: { $0.name.first <= index + 1 })
        where stored.name.last > index {
            do {
                return (stored.name, try await store.read(stored, identities: identities))
            } catch {
                failure = error
            }
        }
        throw failure
    }
}
