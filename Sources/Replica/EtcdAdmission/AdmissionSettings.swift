//  The settings on which the admission of a member depends.

package import EtcdDataDirectory
package import EtcdMembership
package import RuntimeCore

/// They only permit transitions. A member with a log ignores most of them.
package struct AdmissionSettings: Sendable {
    /// What a member without data may do, unless it has `--join`.
    package enum ClusterState: Sendable {
        /// Start as an initial member, under the id that etcd computes.
        case new
        /// Start as the member that the cluster lists at its address.
        case existing
        /// Form a cluster if no expected member has one, and otherwise join it.
        case auto
    }

    package var directory: DataDirectory
    /// The name and the addresses of this process, and the settings of a join.
    package var newcomer: Newcomer
    package var clusterState = ClusterState.new
    /// The result of `ClusterFormation.initialMembers`.
    package var initialMembers: [Member] = []
    /// Whether the initial members come from a service or from DNS instead.
    package var discovers = false
    package var forcesNewCluster = false
    /// `--auto-repair` and `--auto-repair-limit`.
    package var repairs = true
    package var repairLimit = 5
    package var segmentBytes = Limits.walSegmentBytes
    /// For the advice in the log.
    package var platform = Platform.host

    package init(directory: DataDirectory, newcomer: Newcomer) {
        self.directory = directory
        self.newcomer = newcomer
    }

    var name: String { newcomer.name }
    var peerURLs: [String] { newcomer.peerURLs }
    /// Whether `--join` is set.
    var joins: Bool { !newcomer.endpoints.isEmpty }
    /// Whether the operator permits the member to act without a checksum error of its own: to
    /// replace intact files, and to ask for another leader. `--replace` does not: it concerns only
    /// a member without data, and may stay in the settings for years.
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
