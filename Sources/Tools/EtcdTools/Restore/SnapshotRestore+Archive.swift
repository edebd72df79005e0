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

    /// Writes the database with the state at `point` to `path`. If a backup is corrupted, or has
    /// later entries than its name says, the replay starts from the one before.
    func reach(_ point: RestorePoint, in store: any BackupStore, at path: String) async throws
        -> Origin
    {
        var failure: any Error = ToolError("no backup is old enough for this point")
        for backup in point.backups {
            do {
                try await fetch(backup.file, from: store, to: path)
            } catch let error as BackupError
                where error.kind == .corrupted && backup != point.backups.last
            {
                ToolOutput.note("trying an earlier backup", ["error": "\(error)"], level: "warn")
                continue
            }
            try verifyPages(of: path)
            guard let goal = point.goal else {
                return Origin(store: store.url, backup: backup.name)
            }
            let (index, revision) = try position(of: path)
            let distance = goal.distance(index: index, revision: revision)
            if distance > 0 {
                let last = try await replay(
                    point.segments[...], in: store, onto: path, after: index, until: goal)
                return Origin(store: store.url, backup: backup.name, last: last)
            }
            if distance == 0 || point.isLatest {
                return Origin(store: store.url, backup: backup.name)
            }
            failure = ToolError(
                "this point was passed while \(backup.name) was begun; the next point that can be "
                    + "restored is that backup, with revision \(revision)")
        }
        throw failure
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
        do {
            while replay?.distance(to: goal) ?? 1 > 0 {
                let index = replay?.index ?? start
                segments = segments.drop { $0.name.last <= index }
                let (name, segment) = try await read(after: index, from: segments, in: store)
                let running =
                    try replay ?? ArchiveReplay(path, in: PosixFileSystem(), rules: segment.rules)
                running.verifiesEffects = !skipsChecksums
                replay = running
                do {
                    try running.apply(segment, until: goal)
                } catch let error as BackupError {
                    throw BackupError(
                        "cannot replay \(store.url)/\(name): \(error)", kind: .corrupted)
                }
                let done = Int(running.index - start)
                progress.advance(to: done, of: done + running.distance(to: goal))
            }
        } catch let error as BackupError where error.kind == .corrupted {
            let last = replay?.last.map {
                " (revision \($0.revision) at \(CivilDate($0.time).text()))"
            }
            throw LineArchive.error(
                "\(error)", lastPoint: "--index \(replay?.index ?? start)\(last ?? "")")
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
