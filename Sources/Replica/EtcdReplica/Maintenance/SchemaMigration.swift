//  Adapts the schema of the database to the cluster version (Protocol/etcd-3.7.md 2.2).

import EtcdBackend
import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Upgrades or downgrades the schema of the local database. Every member does so on its own. After
/// a downgrade, the member can be replaced by the older release.
struct SchemaMigration {
    /// The interval between checks (etcd's value). A failed schema change is retried at each check.
    private static let checkMilliseconds: UInt64 = 4_000

    private let v3State: V3State
    private let members: MemberDirectory
    private let logger: Logger
    /// The cluster version at the last check.
    private var clusterVersion: String?
    private var nextCheck: Instant

    init(of v3State: V3State, members: MemberDirectory, logger: Logger, now: Instant) {
        self.v3State = v3State
        self.members = members
        self.logger = logger
        nextCheck = now
    }

    /// Changes the schema if it differs from the cluster version.
    ///
    /// A downgrade is committed before this function returns, because the operator starts the older
    /// release next. An upgrade waits for the next regular commit, because extra fsyncs would stall
    /// a new member just when it has become ready.
    mutating func run(_ now: Instant, _ commits: inout DatabaseCommits) throws(BackendError) {
        let cluster = members.clusterVersion
        guard cluster != clusterVersion || now >= nextCheck, !commits.isPausing(now) else {
            return
        }
        clusterVersion = cluster
        nextCheck = now.advanced(byMilliseconds: Self.checkMilliseconds)
        if let held = members.clusterRelease?.settled, held < .etcd35 {
            return v3State.views.set(schemaVersion: nil)
        }
        // Records the first term, from which the schema of a new database is detected.
        if v3State.views.schemaVersion == nil, v3State.appliedTerm > 0 {
            DatabaseRecords.setApplied(
                v3State.appliedIndex, v3State.appliedTerm, v3State.confState, in: v3State.backend)
        }
        let current = DatabaseRecords.schemaVersion(in: v3State.backend)
        v3State.views.set(schemaVersion: current)
        guard let target = cluster.flatMap({ SemanticVersion($0)?.line }), target >= .etcd35,
            target != current
        else { return }
        logger.info(
            "cluster version differs from storage version.",
            metadata: [
                "cluster-version": "\(target)",
                "storage-version": "\(current?.description ?? "unknown")",
            ])
        do throws(SchemaError) {
            // Lowering the cluster version has forced a snapshot. After that snapshot, the WAL
            // contains nothing that an older release cannot read.
            try DatabaseRecords.migrate(v3State.backend, to: target, logRequires: .etcd35)
        } catch {
            logger.error(
                "failed to update storage version",
                metadata: ["cluster-version": "\(target)", "error": "\(error)"])
            return
        }
        if let current, target < current { try commits.commit(now) }
        v3State.views.set(schemaVersion: target)
        logger.info("updated storage version", metadata: ["new-storage-version": "\(target)"])
        guard let downgrade = v3State.views.downgrade.target else { return }
        logger.info(
            "The server is ready to downgrade",
            metadata: [
                "target-version": "\(downgrade)",
                "server-version": "\(v3State.settings.serverVersion)",
            ])
    }
}
