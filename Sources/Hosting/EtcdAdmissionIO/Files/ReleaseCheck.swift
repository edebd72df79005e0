//  Compares the release that the member emulates with the versions of its data directory and its
//  cluster (Protocol/etcd-3.7.md 2.4).

import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The check at startup that prevents an invalid downgrade.
enum ReleaseCheck {
    /// Rejects a data directory of a newer release: it may contain requests and records that the
    /// member does not know. Changes nothing.
    ///
    /// - Parameters:
    ///   - cluster: the membership as of the last entry in the database.
    ///   - own: the release that the member emulates.
    ///   - newest: the newest release that the settings allow. In a downgrade, the database may
    ///     still be of a newer release than the WAL has selected as `own`.
    static func run(
        _ database: V3State, _ cluster: Cluster, own: SemanticVersion, newest: SemanticVersion,
        logger: Logger
    ) throws(BootstrapError) {
        // Release 3.5 does not know the schema version in the database, and so does not check it.
        if own >= .etcd36 {
            try checkSchema(of: database.backend, own: newest, logger: logger)
            if database.appliedIndex > 0, database.views.schemaVersion == nil {
                logger.warning(
                    """
                    Failed to detect storage schema version. Please wait till wal snapshot before \
                    upgrading cluster.
                    """)
            }
        }
        guard let version = cluster.version.flatMap({ SemanticVersion($0) }) else { return }
        guard version <= newest else {
            // The exit code is 2 from 3.6 on, because these releases of etcd panic here.
            throw BootstrapError(
                description: "invalid downgrade; server version is lower than determined cluster "
                    + "version: this member runs as \(own), but the cluster version is "
                    + "\(version). Start the member as that release, which loses nothing; see "
                    + "troubleshooting.md#invalid-downgrade",
                exitCode: own < .etcd36 ? 1 : 2)
        }
        if let target = database.views.downgrade.target, target == own.line {
            logger.info(
                "cluster is downgrading to target version",
                metadata: [
                    "target-cluster-version": "\(target)",
                    "determined-cluster-version": "\(version)", "current-server-version": "\(own)",
                ])
        }
    }

    private static func checkSchema(of backend: Backend, own: SemanticVersion, logger: Logger)
        throws(BootstrapError)
    {
        do throws(SchemaError) {
            try DatabaseRecords.checkSchema(of: backend, own: own)
        } catch {
            logger.error("Failed to validate schema", metadata: ["error": "\(error)"])
            throw BootstrapError(
                description: "\(error): a newer release has written the data directory, but this "
                    + "member runs as \(own). Start the member as the newer release, which loses "
                    + "nothing")
        }
    }
}
