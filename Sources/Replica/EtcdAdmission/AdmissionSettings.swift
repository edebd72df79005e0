//  The settings on which the admission of a member depends.

package import EtcdDataDirectory
package import EtcdMembership
package import RuntimeCore

/// The settings that `Admission` reads. Most of them apply only to an empty data directory, and a
/// member with a WAL ignores them.
package struct AdmissionSettings: Sendable {
    /// The value of `--initial-cluster-state`: what a member without data does, unless `--join` is
    /// set.
    package enum ClusterState: Sendable {
        /// Bootstrap a cluster as one of its initial members, with the ID that etcd would compute.
        case new
        /// Start as the member that the cluster lists at its address.
        case existing
        /// Bootstrap a cluster if all members of `--initial-cluster` are empty, and otherwise join
        /// the cluster that they already have.
        case auto
    }

    package var directory: DataDirectory
    /// The name and the addresses of this process, and the settings of a join.
    package var newcomer: Newcomer
    package var clusterState = ClusterState.new
    /// The members of `--initial-cluster`, with the IDs from `ClusterFormation.initialMembers`.
    package var initialMembers: [Member] = []
    /// Whether the initial members come from a discovery service or DNS, and not from
    /// `initialMembers`.
    package var discovers = false
    package var forcesNewCluster = false
    /// `--auto-repair` and `--auto-repair-limit`.
    package var repairs = true
    package var repairLimit = 5
    package var segmentBytes = Limits.walSegmentBytes
    /// Selects the advice in log messages.
    package var platform = Platform.host

    package init(directory: DataDirectory, newcomer: Newcomer) {
        self.directory = directory
        self.newcomer = newcomer
    }

    var name: String { newcomer.name }
    var peerURLs: [String] { newcomer.peerURLs }
    /// Whether `--join` is set.
    var joins: Bool { !newcomer.endpoints.isEmpty }
    /// Whether the member may replace its files, or ask for a leadership transfer, even though the
    /// files have no checksum error. Only `--initial-cluster-state auto` permits that. `--replace`
    /// does not, because it concerns only a member without data, and may stay in the configuration
    /// for years.
    var mayHealItself: Bool { repairs && clusterState == .auto }
}

extension Cluster {
    /// Like etcd 3.6, rejects a cluster with more learners than `--max-learners`.
    package func checkLearners(max limit: Int) throws(BootstrapError) {
        let count = members.count(where: \.isLearner)
        if count <= limit { return }
        throw BootstrapError(
            description: "membership: too many learner members in cluster: it has \(count), but "
                + "--max-learners is \(limit). Set it to the value that the other members have, "
                + "which is at least \(count)", situation: .wrongSettings)
    }
}
