//  Selects the release as which a member runs. By default it is that of its cluster, so that the
//  cluster version stays and the previous etcd can return (Peers.md, "Versions").

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdTransport
import Logging
import Raft
import RuntimeCore

extension MemberStorage {
    /// Returns the release as which the member runs until it stops.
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

    /// Saves the release for the next start, and logs it if it holds the cluster version.
    func record(_ release: SemanticVersion) {
        do throws(FileError) {
            try Bootstrap.setLastRelease(release, in: directory, fileSystem)
        } catch {
            // Only a cluster without a version needs it; a full disk must not prevent the start.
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
