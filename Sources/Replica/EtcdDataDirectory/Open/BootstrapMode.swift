//  The files that a start opens or creates, as `Admission` has decided.

package import EtcdMembership
import Raft
package import RuntimeCore

/// Which files a member starts with.
package enum BootstrapMode: Sendable, Hashable {
    /// Those in the data directory.
    case restart(forcesNewCluster: Bool)
    case newCluster(local: Member, initialMembers: [Member])
    /// `known` are the members according to the running cluster, including this one.
    case existingCluster(local: Member, known: [Member], clusterID: UInt64)
}

extension Bootstrap {
    /// Opens or creates the log.
    ///
    /// - Parameter release: the release of etcd whose first entries the log of a new cluster gets.
    package static func open(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable, mode: BootstrapMode,
        release: SemanticVersion, segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> OpenedWAL {
        switch mode {
        case .restart: try open(directory, in: fileSystem, segmentBytes: segmentBytes)
        case .newCluster(let local, let members):
            try create(
                directory, in: fileSystem, localID: local.id,
                clusterID: clusterID(of: members.map(\.id)), initialMembers: members,
                release: release, segmentBytes: segmentBytes)
        case .existingCluster(let local, _, let clusterID):
            try create(
                directory, in: fileSystem, localID: local.id, clusterID: clusterID,
                initialMembers: [], segmentBytes: segmentBytes)
        }
    }
}
