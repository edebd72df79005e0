//  Brings a copied database up to the end of the WAL in its data directory. The database lags,
//  because it is committed ten times a second, and the WAL with every write.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Logging
import Raft
package import RuntimeCore

extension Bootstrap {
    /// Applies the requests of a WAL that `database` does not contain yet, as far as the WAL can be
    /// read. Like `forceNewCluster`, it includes entries that are not known to be committed. Skips
    /// the membership, which a restore creates from scratch. Never changes `source`.
    ///
    /// - Parameter source: the data directory from which the database was copied.
    package static func replay(
        _ source: DataDirectory, into database: String, in fileSystem: any FileSystem & Sendable
    ) throws -> ReadableWAL {
        let backend = try Backend.open(database, in: fileSystem)
        defer { backend.close() }
        let log = ReadableWAL(source, for: StoredDatabase(backend), in: fileSystem)
        // Even a database with the last entry lacks the v2 keys since the last snapshot.
        guard log.snapshot != nil || !log.entries.isEmpty else { return log }
        let v3State = try V3State(
            backend: backend, confState: ConfState(), settings: V3State.Settings(),
            random: RandomSource(seed: 0))
        let v2State = V2State()
        let version = try restoreV2Keys(before: log, from: backend, into: v2State)
        let members = MemberDirectory(
            localID: .none, clusterID: 0, cluster: Cluster(version: version))
        let applier = Applier(offline: v3State, v2State, members, maxLearners: 0)
        var replies = ReplyBatches()
        for entry in log.entries where entry.kind == .normal {
            if case .failed(let reason) = applier.apply(entry, &replies) {
                throw BootstrapError(description: reason)
            }
        }
        if let last = log.entries.last, last.index > v3State.appliedIndex {
            v3State.noteApplied(last.index, last.term)
        }
        if v2State.isCurrent {
            try v2State.copy(at: log.last, v3State.appliedTerm).save(in: backend)
        }
        try v3State.commit()
        return log
    }

    /// Restores the v2 keys as a startup does, and returns the cluster version.
    private static func restoreV2Keys(
        before log: ReadableWAL, from backend: Backend, into v2State: V2State
    ) throws -> String? {
        var cluster = DatabaseRecords.membership(in: backend, otherwise: Cluster())
        if let snapshot = log.snapshot {
            cluster = try v2State.restore(snapshot).get()
        } else if log.start.index > 0 {
            v2State.updateStatus { $0.outdate() }
        }
        let applied = DatabaseRecords.appliedIndex(in: backend)
        let isWhole = log.corruption == nil && log.entries.last?.index ?? log.start.index >= applied
        if isWhole, v2State.followsFromLog(beside: backend) { return cluster.version }
        // Ignore a corrupted record of v2 keys, because the WAL may still have these keys.
        if let record = try? SavedV2Keys.status(in: backend) {
            try v2State.restore(record, databaseIndex: applied, membership: cluster) {
                try SavedV2Keys.load(from: backend)?.image
            }
        }
        return cluster.version
    }
}

extension Applier {
    /// Creates an applier for a tool: it has no clock, no clients and no log.
    init(offline v3: V3State, _ v2State: V2State, _ members: MemberDirectory, maxLearners: Int) {
        self.init(
            v3: v3, v2State: v2State,
            now: ClockReading(
                monotonic: Instant(nanoseconds: 0), wall: WallTime(unixNanoseconds: 0)),
            registry: ProposalRegistry(), members: members,
            logger: Logger(label: "replay") { _ in SwiftLogNoOpLogHandler() },
            maxLearners: maxLearners, timer: nil)
    }
}
