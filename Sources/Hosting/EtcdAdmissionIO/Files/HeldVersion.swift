//  Selects the release of etcd that a member emulates. By default, that is the version of its
//  cluster, so that a rollback to the previous etcd stays possible (Peers.md, "Versions").

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdTransport
import Logging
import Raft
import RuntimeCore

extension MemberStorage {
    /// Returns the release of etcd that the member emulates until it stops.
    ///
    /// - Parameters:
    ///   - joined: the version of the cluster that it joins, if it is new.
    ///   - snapshot: the membership in the newest snapshot.
    func release(joined: SemanticVersion?, _ opened: OpenedWAL, snapshot: Cluster)
        -> SemanticVersion
    {
        guard config.holdsVersion else { return config.serverVersion }
        let version =
            joined
            ?? Bootstrap.versionToKeep(
                in: directory, fileSystem, opened: opened, snapshot: snapshot)
        return ProgramVersion.release(keeping: version ?? config.serverVersion)
    }

    /// Saves the release for the next startup. Logs a message if the settings allow a newer release
    /// than `release`, because this member then keeps the cluster version from rising.
    func record(_ release: SemanticVersion) {
        do throws(FileError) {
            try Bootstrap.setLastRelease(release, in: directory, fileSystem)
        } catch {
            // The file is needed only until the cluster has a version. A full disk must not prevent
            // the startup.
            logger.warning("cannot save the member's release", metadata: ["error": "\(error)"])
        }
        guard release < config.serverVersion else { return }
        let newest = config.serverVersion.majorMinor
        logger.info(
            "the cluster version is held, so that a rollback to the previous etcd is possible",
            metadata: [
                "held-version": "\(release.majorMinor)", "server-version": "\(release)",
                "to-raise": "restart every member with --emulated-version \(newest)",
            ])
    }
}
