//  A WAL that is not where the member's settings say (StorageEngine.md, "What an error advises").

import EtcdBackend
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Raft
package import RuntimeCore

/// The evidence that the WAL of a database is in another directory than `--wal-dir` names. Usually
/// a restore had another `--wal-dir` than the member.
package struct MisplacedWAL: Sendable {
    package let problem: String
    /// The commands that move the WAL.
    package let remedy: Remedy

    /// Returns `nil` if the files show no such mistake. Changes none, and none may be open.
    package init?(_ directory: DataDirectory, in files: any FileSystem & Sendable) {
        let usual = DataDirectory(root: directory.root, walDirectory: "")
        let hasOtherWAL = usual != directory && (try? Bootstrap.hasWAL(usual, in: files)) == true
        guard let hasWAL = try? Bootstrap.hasWAL(directory, in: files), hasOtherWAL || !hasWAL,
            let applied = Self.appliedIndex(of: directory, in: files), applied > 0
        else { return nil }
        // Only a restore writes a snapshot of term 1.
        let firstSnapshot = Snapshotter(fileSystem: files, directory: directory.snapshots)
            .path(of: WALSnapshot(index: applied, term: 1))
        let isJustRestored = (try? files.info(firstSnapshot)) != nil
        var commands = Self.move(hasOtherWAL ? usual.wal : "WAL_DIR", to: directory.wal, in: files)
        let step: String
        if !hasOtherWAL {
            guard isJustRestored else { return nil }
            problem = "there is no WAL in \(directory.wal) for the database that was just restored"
            step =
                "If the WAL is lost, repeat the restore. If the restore had --wal-dir WAL_DIR, "
                + "give the member that setting, or move the WAL, which loses nothing"
        } else if !hasWAL {
            guard (try? StartPlan(usual, in: files)) != nil else { return nil }
            problem =
                "there is no WAL in \(directory.wal), but the intact WAL of this database is in "
                + "\(usual.wal), as after a restore without --wal-dir"
            step = "If all volumes are mounted, move the WAL, which loses nothing"
        } else {
            // Both paths may lead to the same WAL, or to copies of it.
            guard isJustRestored, let restored = try? StartPlan(usual, in: files).contents,
                restored.entries.isEmpty, !Self.hasCopy(of: restored, directory, in: files)
            else { return nil }
            problem =
                "a restore without --wal-dir has written the WAL of this database to "
                + "\(usual.wal), but \(directory.wal) has another WAL"
            step =
                "If the member has not served since the restore, move that old WAL aside, and the "
                + "restored WAL to its place, which deletes nothing"
            let aside = quoted(
                Remedy.unused("\(directory.wal)/\(DataDirectory.beforeRestorePrefix)wal", in: files)
            )
            commands = ["mkdir \(aside)", "mv \(quoted(directory.wal))/*.wal \(aside)"] + commands
        }
        remedy = Remedy(
            directory, description: "\(step). For that, run: \(commands.joined(separator: " && "))")
    }

    private static func appliedIndex(
        of directory: DataDirectory, in files: any FileSystem & Sendable
    ) -> LogIndex? {
        let backend = try? Backend.openReadOnly(directory.database, in: files)
        defer { backend?.close() }
        return backend.map { DatabaseRecords.appliedIndex(in: $0) }
    }

    /// Returns whether the configured WAL has the same IDs and commit index as `restored`.
    private static func hasCopy(
        of restored: WALContents, _ directory: DataDirectory, in files: any FileSystem & Sendable
    ) -> Bool {
        guard let own = try? StartPlan(directory, in: files).contents else { return false }
        return own.metadata == restored.metadata
            && own.hardState.commit == restored.hardState.commit
    }

    /// Returns commands that move a WAL and keep its owner. An existing `target` is not replaced,
    /// because it may be a mount point.
    private static func move(_ source: String, to target: String, in files: any FileSystem)
        -> [String]
    {
        let parent = parentPath(of: String(target.reversed().drop { $0 == "/" }.reversed()))
        let (from, to) = (quoted(source), quoted(target))
        return (try? files.info(target)) == nil
            ? ["mkdir -p \(quoted(parent))", "mv \(from) \(to)"]
            : ["mv \(from)/* \(to)", "rmdir \(from)"]
    }
}
