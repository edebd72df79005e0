//  Updates a copied database to the end of the log in its data directory: a database is committed
//  ten times a second, the log with every write.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdWAL
import Logging
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Applies the requests of a log that `database` does not contain yet, including entries that
    /// are not known to be committed, as `forceNewCluster` does. Skips the membership, which a
    /// restore creates from scratch. Never changes `source`, and nothing if it throws.
    ///
    /// - Parameter source: the data directory from which the database was copied.
    /// - Returns: the last entry that `database` contains now.
    package static func replay(
        _ source: DataDirectory, into database: String, in fileSystem: any FileSystem & Sendable
    ) throws -> LogIndex {
        let backend = try Backend.open(
            path: database, in: fileSystem, buckets: V3State.buckets,
            settings: Backend.Settings())
        defer { backend.close() }
        let applied = DatabaseRecords.appliedIndex(in: backend)
        let start = try WAL.validSnapshots(fileSystem: fileSystem, directory: source.log)
            .last { $0.index <= applied }
        let contents = try WAL.read(
            fileSystem: fileSystem, directory: source.log,
            at: start ?? WALSnapshot(index: 0, term: 0))
        try StoredDatabase(backend).check(
            against: contents, from: start ?? WALSnapshot(index: 0, term: 0))
        guard let last = contents.entries.last, last.index > applied else { return applied }
        let v3State = try V3State(
            backend: backend, confState: ConfState(), settings: V3State.Settings(),
            random: RandomSource(seed: 0))
        let v2State = V2State()
        let version = try restoreV2Keys(
            of: source, at: start, from: backend, into: v2State, in: fileSystem)
        let applier = Applier(
            v3: v3State, v2State: v2State,
            now: ClockReading(
                monotonic: Instant(nanoseconds: 0), wall: WallTime(unixNanoseconds: 0)),
            registry: ProposalRegistry(),
            members: MemberDirectory(
                localID: .none, clusterID: 0, cluster: Cluster(version: version)),
            status: ReplicaStatus(),
            logger: Logger(label: "replay") { _ in SwiftLogNoOpLogHandler() }, maxLearners: 0,
            announcementID: nil, timer: nil)
        var replies = ReplyBatches()
        for entry in contents.entries where entry.kind == .normal {
            if case .failed(let reason) = applier.apply(entry, &replies) {
                throw BootstrapError(description: reason)
            }
        }
        v3State.noteApplied(last.index, last.term)
        if v2State.isCurrent {
            var records = V2KeysRecords()
            records.save(v2State, at: last.index, last.term, in: backend)
        }
        try v3State.commit()
        return last.index
    }

    /// Restores the v2 keys as a start from `source` does, and returns the cluster version.
    private static func restoreV2Keys(
        of source: DataDirectory, at start: WALSnapshot?, from backend: Backend,
        into v2State: V2State, in fileSystem: any FileSystem
    ) throws -> String? {
        var cluster = DatabaseRecords.membership(in: backend, otherwise: Cluster())
        if let start {
            let files = try Snapshotter(fileSystem: fileSystem, directory: source.snapshots)
                .survey()
            let snapshot = files.compactMap { try? $0.content.get() }.first {
                $0.metadata.index == start.index && $0.metadata.term == start.term
                    && !$0.data.isEmpty
            }
            if let snapshot {
                cluster = try v2State.restore(snapshot).get()
            } else if start.index > 0 {
                v2State.updateStatus { $0.outdate() }
            }
        }
        if let record = try V2KeysRecords.load(from: backend) {
            try v2State.restore(
                record, databaseIndex: DatabaseRecords.appliedIndex(in: backend),
                membership: cluster)
        }
        return cluster.version
    }
}
