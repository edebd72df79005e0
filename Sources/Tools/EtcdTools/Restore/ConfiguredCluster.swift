//  The members of a restored cluster, from the member's configuration and the backup.

import EtcdCommandLine
import EtcdConfig
import EtcdMembership

/// What the flags of `snapshot restore` and the member's configuration say about the new cluster.
struct ConfiguredCluster {
    /// `nil` if it is not configured, for example because a unit of systemd sets it.
    var name: String?
    /// The advertised peer URLs of the local member, comma separated.
    var peerURLs: String
    /// The value of `--initial-cluster` on the command line, and in the configuration.
    var givenList: String?
    var configuredList: String?

    /// Returns the cluster to restore.
    ///
    /// A configured list is often outdated, because a member with data ignores it. For example, the
    /// first member of a cluster that has grown lists only itself. If each machine followed its own
    /// list, the restore would create several clusters, so a contradiction is an error.
    ///
    /// - Parameter saved: the members in the backup.
    func resolve(saved: [Member], token: String) throws -> InitialCluster {
        let own = try ConfigURL.list(peerURLs).map(\.text)
        let voters = saved.filter { !$0.isLearner && !$0.name.isEmpty }
        let savedList = voters.flatMap { voter in voter.peerURLs.map { "\(voter.name)=\($0)" } }
            .sorted().joined(separator: ",")
        func includesLocal(_ members: [Member]) -> Bool {
            members.contains { $0.peerURLs.contains(where: own.contains) }
        }
        let ownList = own.map { "\(name ?? "default")=\($0)" }.joined(separator: ",")
        let list = givenList ?? configuredList ?? (includesLocal(voters) ? savedList : ownList)
        let entries = try ServerConfig.ClusterEntry.list(list)
        // On new machines, the configuration is meant to differ from the backup.
        let isNewMachine = !includesLocal(saved) && (configuredList != nil || voters.count <= 1)
        if givenList == nil, !isNewMachine,
            Set(entries.map(\.url.text)) != Set(voters.flatMap(\.peerURLs))
        {
            throw ToolError(
                "the configuration and the backup have different members; add the flag with the "
                    + "members that you will restore:\n  configuration: --initial-cluster \(list)"
                    + "\n  backup:        --initial-cluster \(savedList)")
        }
        return try InitialCluster(
            name: name ?? entries.first { own.contains($0.url.text) }?.name ?? "default",
            cluster: list, token: token, peerURLs: peerURLs)
    }
}
