//  The database at start: selects the file, checks that it matches the WAL, and adds missing
//  membership records (Protocol/peer-and-disk.md 4.3).

import EtcdBackend
import EtcdMVCC
package import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import EtcdWAL
package import Raft
package import RuntimeCore

extension DataDirectory {
    package var database: String { "\(snapshots)/db" }
}

extension Bootstrap {
    /// Opens the database that belongs to the newest snapshot of the WAL, or creates an empty one.
    ///
    /// - Parameters:
    ///   - snapshot: the newest usable snapshot, or one of index 0.
    ///   - committed: the committed entries after it, from which the lineage may be derived.
    ///   - cluster: the membership of that snapshot, for a database of an older release that has
    ///     none.
    ///   - savesIndex: whether the key index is saved for the next startup, and used.
    ///   - willReplace: called if a received database is about to replace the current one, with the
    ///     applied index of the latter.
    package static func openV3State(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        snapshot: SnapshotMetadata, committed: ArraySlice<Entry> = [], cluster: Cluster,
        settings: V3State.Settings,
        random: RandomSource, savesIndex: Bool = true,
        willReplace: (LogIndex) -> Void = { _ in }
    ) throws(BootstrapError) -> V3State {
        do {
            try removeLeftOvers(directory, fileSystem)
            var backend = try open(directory, fileSystem, settings)
            // After an error the database must be closed, because `Remedy` opens the file again.
            var isUsed = false
            defer { if !isUsed { backend.close() } }
            let received = DatabaseRecords.receivedPath(
                snapshot.index, in: directory.snapshots)
            if try fileSystem.info(received) != nil {
                let applied = DatabaseRecords.appliedIndex(in: backend)
                if applied < snapshot.index {
                    // The member stopped after it had stored a received snapshot, but before it
                    // installed it.
                    willReplace(applied)
                    try prepareReplacement(of: backend, by: received, snapshot, directory)
                    try fileSystem.rename(received, to: directory.database)
                    try fileSystem.syncDirectory(directory.snapshots)
                    backend = try open(directory, fileSystem, settings)
                    LineageRecord.markCopy(backend)
                } else {
                    try fileSystem.remove(received)
                }
            }
            let applied = DatabaseRecords.appliedIndex(in: backend)
            if applied < snapshot.index {
                throw BootstrapError(
                    description: "failed to find database snapshot file (snap: snapshot file "
                        + "doesn't exist): \(directory.database) holds entries up to \(applied), "
                        + "the newest snapshot is at \(snapshot.index). Run `etcd-swift check` to "
                        + "find the step that loses the least data", adviceTopic: .offlineTool)
            }
            let v3State = try V3State(
                backend: backend, confState: snapshot.confState, settings: settings,
                random: random,
                savedIndex: savesIndex
                    ? IndexFiles(directory: directory.savedIndex, in: fileSystem) : nil)
            var lineage = v3State.lineage
            try lineage.complete(from: committed, after: snapshot, v3State)
            v3State.lineage = lineage
            // Databases of releases before 3.5 may have no members, or after a restore only those
            // of the original cluster.
            let stored = DatabaseRecords.membership(in: backend, otherwise: Cluster()).members
            if !cluster.members.isEmpty, stored.isEmpty || applied == snapshot.index,
                stored.allSatisfy({ cluster.member($0.id) == nil })
            {
                DatabaseRecords.replaceMembership(with: cluster, in: backend)
            }
            isUsed = true
            return v3State
        } catch let error as BootstrapError {
            throw error
        } catch {
            throw BootstrapError(
                description: "cannot open the database \(directory.database): "
                    + explanation(of: error, in: directory, fileSystem),
                situation: Situation(lockIn: error),
                corruption: StorageCorruption(found: error), adviceTopic: AdviceTopic(of: error))
        }
    }

    /// Closes a database that the `received` one is to replace, and keeps what only it may have.
    private static func prepareReplacement(
        of backend: Backend, by received: String, _ snapshot: SnapshotMetadata,
        _ directory: DataDirectory
    ) throws {
        let v2Keys = try? SavedV2Keys.load(from: backend)
        try v2Keys?.keep(in: received, replacing: backend)
        let record = WALSnapshot(
            index: snapshot.index, term: snapshot.term, confState: snapshot.confState)
        let file = try? Snapshotter(fileSystem: backend.fileSystem, directory: directory.snapshots)
            .loadNewest(matching: [record])
        let isComparable = v2Keys.map { $0.status.isCurrent && $0.status.index <= snapshot.index }
        let continuity = try Continuity(
            ofDatabase: received, saved: file?.data ?? .empty, after: backend,
            v2Keys: isComparable == true ? v2Keys?.image : nil,
            isContradicted: !RepairFiles(directory, in: backend.fileSystem).record.verdict
                .isEmpty)
        let isIntact = backend.views.corruption == nil
        backend.close()
        let kept = KeptDatabases(beside: directory.snapshots, in: backend.fileSystem)
        guard isIntact, let reason = kept.reasonToKeep(after: continuity) else { return }
        try kept.keep(before: received, reason: reason)
    }

    private static func open(
        _ directory: DataDirectory, _ fileSystem: any FileSystem & Sendable,
        _ settings: V3State.Settings
    ) throws(BackendError) -> Backend {
        try Backend.open(
            path: directory.database, in: fileSystem, buckets: V3State.buckets,
            settings: Backend.Settings(
                batchMilliseconds: settings.commitMilliseconds,
                batchLimit: settings.commitOperations, freeBytesMax: settings.freeBytesMax,
                memory: settings.memory))
    }

    /// Throws if a member without a WAL has a database that has been used.
    ///
    /// A new WAL numbers its entries from 1, so all entries up to the database's applied index
    /// would be skipped. Changes nothing.
    package static func checkUnused(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable
    ) throws(BootstrapError) {
        let applied: LogIndex
        do {
            guard let info = try fileSystem.info(directory.database), info.size > 0 else { return }
            let backend = try Backend.openReadOnly(directory.database, in: fileSystem)
            defer { backend.close() }
            applied = DatabaseRecords.appliedIndex(in: backend)
        } catch {
            throw BootstrapError(
                description: "cannot open the database \(directory.database): "
                    + explanation(of: error, in: directory, fileSystem), situation: .missingFiles,
                adviceTopic: AdviceTopic(of: error))
        }
        guard applied > 0 else { return }
        throw BootstrapError(
            description: "the database \(directory.database) holds entries up to \(applied), but "
                + "there is no WAL in \(directory.wal). If the WAL is on another disk, mount it "
                + "or set --wal-dir, which loses nothing",
            situation: .missingFiles)
    }

    /// Deletes the files that an interrupted transfer or defragmentation has left.
    private static func removeLeftOvers(
        _ directory: DataDirectory, _ fileSystem: any FileSystem
    ) throws(FileError) {
        for name in try fileSystem.list(directory.snapshots)
        where name.hasPrefix("db.tmp") || name.hasPrefix("tmp") {
            try fileSystem.remove("\(directory.snapshots)/\(name)")
        }
    }
}

/// Opens the database of a member, with the buckets of `V3State` and the default settings.
extension Backend {
    static func open(_ path: String, in files: any FileSystem & Sendable) throws(BackendError)
        -> Backend
    {
        try open(path: path, in: files, buckets: V3State.buckets, settings: Settings())
    }

    static func openReadOnly(_ path: String, in files: any FileSystem & Sendable)
        throws(BackendError) -> Backend
    {
        try openReadOnly(path: path, in: files, buckets: V3State.buckets)
    }
}
