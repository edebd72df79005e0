//  Reads from corrupted files which member they belong to, and where its peers are.

import EtcdBackend
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
import EtcdReplica
import EtcdStateMachine
import EtcdWAL
package import Raft
package import RuntimeCore

/// What can still be read from corrupted files about the member and its cluster. Each part may be
/// missing or outdated.
package struct RepairOrigin: Sendable {
    package var localID: MemberID?
    package var clusterID: UInt64?
    package var members: [Member] = []
    /// Whether the member is a voter in these files, or was about to take the place of one.
    package var wasVoter = false
    /// The summary of the data. It lacks the number of keys and the revision until `countKeys` is
    /// called.
    package var dataSummary = DataSummary()
    /// The hash of the keys at the newest revision; `nil` until `countKeys` has found the database
    /// intact.
    package var hash: HashKVResponse?
    /// The applied index of the database; 0 if it cannot be read.
    package var applied = LogIndex(0)
}

extension RepairOrigin {
    /// Reads what it can from the data directory, and changes no file. The member must not be
    /// running.
    package init(_ directory: DataDirectory, in files: any FileSystem & Sendable) {
        var database: StoredDatabase?
        if let backend = try? Backend.openReadOnly(directory.database, in: files) {
            let stored = StoredDatabase(backend)
            let record = LineageRecord(in: backend)
            if backend.views.corruption == nil {
                database = stored
                dataSummary.lineage = record.lineage.id
            }
            backend.close()
        }
        var (cluster, log) = Remedy.salvage(directory, database, in: files)
        if database != nil, let id = log.localID, cluster.member(id) == nil {
            // The database may be that of another cluster.
            (cluster, log) = Remedy.salvage(directory, nil, in: files)
        }
        applied = database?.applied ?? 0
        dataSummary.end = LogEnd(
            term: log.hardState.term, index: log.entries.last?.index ?? applied)
        dataSummary.lastTerm =
            database.flatMap { $0.recordsTerm ? $0.appliedTerm : nil } ?? 0
        dataSummary.changedAt = Timeline(path: directory.times, in: files).lastChange?.time ?? 0
        members = cluster.applying(log.entries, upTo: LogIndex(UInt64.max)).members
        let record = RepairFiles(directory, in: files).record
        wasVoter =
            members.contains { $0.id == log.localID && !$0.isLearner }
            || record.rejoin.map { !$0.isLearner } ?? (record.replacement != nil)
        localID = log.localID
        clusterID = log.clusterID
    }

    /// Reads the whole database, and completes `dataSummary` if it is intact.
    package mutating func countKeys(in directory: DataDirectory, _ files: any FileSystem & Sendable)
    {
        guard let backend = try? Backend.openReadOnly(directory.database, in: files) else { return }
        defer { backend.close() }
        guard let reader = try? MVCCStore.open(backend: backend).reader,
            backend.views.corruption == nil
        else { return }
        dataSummary.keys = reader.keyCount
        dataSummary.revision = reader.currentRevision
        hash = try? reader.hashKV(at: 0)
    }
}
