//  Changes the schema of the database after the cluster version (Protocol/etcd-3.7.md 2.2).

import EtcdBackend
import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Migrates the local database. Every member does so on its own, and can be replaced by the older
/// release afterwards.
struct SchemaMigration {
    /// etcd's interval; failed migrations are repeated.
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

    /// Migrates the database if the cluster version differs. Only a lower schema is durable on
    /// return, because the operator starts the older release next. A higher one joins the next
    /// commit: the syncs of one of its own would stop a new member just when it has become ready.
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
            // A fall of the cluster version has forced a snapshot, after which the log contains
            // nothing that an older release cannot read.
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
