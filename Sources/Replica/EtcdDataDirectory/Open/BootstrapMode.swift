//  The files that a startup opens or creates, as `Admission` has decided.

package import EtcdMembership
import EtcdWAL
import Raft
package import RuntimeCore

/// Whether a member opens existing files, or creates them for a new or a running cluster.
package enum BootstrapMode: Sendable, Hashable {
    /// Open the existing files in the data directory.
    case restart(forcesNewCluster: Bool)
    case newCluster(local: Member, initialMembers: [Member])
    /// Create files to join a running cluster. `known` are its members, including this one.
    case existingCluster(local: Member, known: [Member], clusterID: UInt64)
}

extension Bootstrap {
    /// Opens or creates the WAL.
    ///
    /// - Parameter release: the release of etcd whose encoding the first entries of a new cluster
    ///   have.
    package static func open(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable, mode: BootstrapMode,
        release: SemanticVersion, memory: MemoryShares = .unlimited,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> OpenedWAL {
        switch mode {
        case .restart:
            try open(
                directory, in: fileSystem, keeping: .forStart(memory), segmentBytes: segmentBytes)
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
