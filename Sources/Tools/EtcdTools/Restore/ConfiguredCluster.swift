//  The members of a restored cluster, from the member's configuration and the backup.

import EtcdBackend
import EtcdCommandLine
import EtcdConfig
import EtcdMembership
import EtcdStateMachine
import Raft

/// What the flags of `snapshot restore` and the member's configuration say about the new cluster.
struct ConfiguredCluster {
    /// `nil` if it is not configured, for example because a unit of systemd sets it.
    var name: String?
    /// The advertised peer URLs of the local member, comma separated.
    var peerURLs: String
    /// The value of `--initial-cluster` on the command line, and in the configuration.
    var givenList: String?
    var configuredList: String?
    var givenToken: String?

    /// Returns the cluster to restore from `backup`, with its revision raised by `bump`.
    ///
    /// The default token names the saved state and the bump. So members that have restored the same
    /// state form one cluster, even from different files, and no member with other data can join
    /// it.
    func resolve(for backup: Backend, bump: UInt64) throws -> InitialCluster {
        let saved = DatabaseRecords.membership(in: backup, otherwise: Cluster()).members
        let origin = String(clusterID(of: saved.map(\.id)), radix: 16).prefix(8)
        let token = "restored-\(origin)-\(DatabaseRecords.appliedIndex(in: backup))-\(bump)"
        return try resolve(saved: saved, token: givenToken ?? token)
    }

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
        let wasAlone = voters.allSatisfy { $0.name == name ?? "default" }
        // On new machines, the configuration is meant to differ from the backup.
        let isNewMachine = !includesLocal(saved) && (configuredList != nil || wasAlone)
        if givenList == nil, !isNewMachine,
            Set(entries.map(\.url.text)) != Set(voters.flatMap(\.peerURLs))
        {
            throw ToolError(
                "the configuration and the backup have different members; add the flag with the "
                    + "members that you will restore:"
                    + "\n  in the backup: --initial-cluster \(savedList)"
                    + "\n  \(configuredList == nil ? "this member alone" : "configured"): "
                    + "--initial-cluster \(list)")
        }
        return try InitialCluster(
            name: name ?? entries.first { own.contains($0.url.text) }?.name ?? "default",
            cluster: list, token: token, peerURLs: peerURLs)
    }
}
