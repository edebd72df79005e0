//  Continues a WAL that has lost entries which its database has applied.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdV2Store
import EtcdWAL
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Ends the WAL with a snapshot of the database, as if a leader had sent it. The member keeps
    /// its IDs, its peers and all v3 keys; it lacks the v2 writes of the lost entries.
    ///
    /// The member may have voted or acknowledged entries after that snapshot. So it must not vote,
    /// unless the other members have no quorum without it. If a crash interrupts this function, the
    /// WAL stays as short as it was.
    ///
    /// - Returns: the last entry in the database.
    /// - Throws: unless the WAL is intact, belongs to the database, and ends before it.
    package static func continueWAL(
        of directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws -> LogIndex {
        guard StartPlan.hasShortWAL(directory, in: fileSystem) else {
            throw BootstrapError(
                description: "--from database needs an intact WAL that ends before the database, "
                    + "and \(directory.wal) is not such a WAL. Run `etcd-swift check` to find the "
                    + "step that loses the least data",
                adviceTopic: .offlineTool)
        }
        let snapshotter = Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
        let newest = try snapshotter.loadNewest(recordedIn: directory.wal).record
        let log = try WAL.examine(
            fileSystem: fileSystem, directory: directory.wal,
            at: newest ?? WALSnapshot(index: 0, term: 0))
        defer { log.close() }
        var state = log.contents.hardState
        let snapshot = try snapshot(of: directory, lastTerm: state.term, in: fileSystem)
        if snapshot.metadata.term > state.term {
            state.term = snapshot.metadata.term
            state.vote = .none
        }
        state.commit = snapshot.metadata.index
        let wal = try WAL.open(log, segmentBytes: segmentBytes)
        defer { wal.close() }
        try snapshotter.save(snapshot)
        try wal.saveSnapshot(WALSnapshot(snapshot.metadata))
        try wal.append(entries: [], hardState: state, mustSync: true)
        return state.commit
    }

    /// Completes the v2 keys in the database, and returns the snapshot at its applied index.
    ///
    /// - Parameter lastTerm: for databases from before 3.5, which do not record their term.
    private static func snapshot(
        of directory: DataDirectory, lastTerm: Term, in fileSystem: any FileSystem & Sendable
    ) throws -> Snapshot {
        // The v2 keys since the last snapshot are only in the WAL.
        _ = try replay(directory, into: directory.database, in: fileSystem)
        let backend = try Backend.open(directory.database, in: fileSystem)
        defer { backend.close() }
        let database = StoredDatabase(backend)
        let metadata = SnapshotMetadata(
            confState: ConfState(database.cluster), index: database.applied,
            term: database.recordsTerm ? database.appliedTerm : lastTerm)
        var image = ClusterRecords.image(of: database.cluster)
        if let keys = try SavedV2Keys.load(from: backend) {
            let v2State = V2State()
            // Set the membership explicitly: the v2 store contains it, but the replay has skipped
            // its changes.
            v2State.replace(by: keys.image, at: metadata.index, membership: database.cluster)
            if database.cluster.version.flatMap({ SemanticVersion($0) }).hasV2KeysEntries {
                // Mark the keys as outdated. Members may have lost different requests, and then
                // agree on the newest copy.
                v2State.updateStatus {
                    $0.outdate()
                    $0.lastChange = keys.status.lastChange
                }
            } else {
                // Before 3.6, etcd reads them from the snapshot.
                image = v2State.image
            }
            try v2State.copy(at: metadata.index, metadata.term).save(in: backend)
            try backend.commit()
        }
        let data = try image.saved(temporary: directory.temporaryV2Store, in: fileSystem)
        return Snapshot(metadata: metadata, data: data)
    }
}
