//  Continues a log that has lost entries which its database has applied.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdWAL
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Ends the log with a snapshot of the database, as if a leader had sent it. The member keeps
    /// its ids, its peers and all v3 keys; it lacks the v2 writes of the lost entries.
    ///
    /// The member may have voted or acknowledged entries after that snapshot. So this is only for a
    /// cluster that has no sound majority to repair it from. A crash leaves the log as short as it
    /// was.
    ///
    /// - Returns: the last entry in the database.
    /// - Throws: unless the log is intact, belongs to the database, and ends before it.
    package static func continueLog(
        of directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws -> LogIndex {
        guard StartPlan.hasShortLog(directory, in: fileSystem) else {
            throw BootstrapError(
                description: "the log in \(directory.log) is not an intact one that ends before "
                    + "its database. `etcd-swift check` names the step that loses least")
        }
        let snapshotter = Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
        let newest = try snapshotter.loadNewest(recordedIn: directory.log).record
        let log = try WAL.examine(
            fileSystem: fileSystem, directory: directory.log,
            at: newest ?? WALSnapshot(index: 0, term: 0))
        defer { log.close() }
        // The v2 keys since the last snapshot are only in the log.
        _ = try replay(directory, into: directory.database, in: fileSystem)
        var state = log.contents.hardState
        let snapshot = try snapshot(of: directory, lastTerm: state.term, in: fileSystem)
        if snapshot.metadata.term > state.term {
            (state.term, state.vote) = (snapshot.metadata.term, .none)
        }
        state.commit = snapshot.metadata.index
        let wal = try WAL.open(log, segmentBytes: segmentBytes)
        defer { wal.close() }
        try snapshotter.save(snapshot)
        try wal.saveSnapshot(WALSnapshot(snapshot.metadata))
        try wal.append(entries: [], hardState: state, mustSync: true)
        return state.commit
    }

    /// - Parameter lastTerm: for databases from before 3.5, which do not record their term.
    private static func snapshot(
        of directory: DataDirectory, lastTerm: Term, in fileSystem: any FileSystem & Sendable
    ) throws -> Snapshot {
        let backend = try Backend.openReadOnly(
            path: directory.database, in: fileSystem, buckets: V3State.buckets)
        defer { backend.close() }
        let database = StoredDatabase(backend)
        var data = ClusterRecords.saved(database.cluster)
        let release = database.cluster.version.flatMap { SemanticVersion($0) }
        // Before 3.6, etcd reads the v2 keys from the snapshot.
        if !release.hasV2KeysEntries, let keys = try V2KeysRecords.load(from: backend) {
            let v2State = V2State()
            try v2State.replace(by: keys.store, at: database.applied, membership: database.cluster)
            data = Bytes(v2State.save())
        }
        return Snapshot(
            metadata: SnapshotMetadata(
                confState: ConfState(database.cluster), index: database.applied,
                term: database.appliedTerm > 0 ? database.appliedTerm : lastTerm), data: data)
    }
}
