//  The members of a restored cluster, from the member's configuration and the backup.

import EtcdBackend
import EtcdConfig
import EtcdMembership
import EtcdStateMachine
import EtcdToolSupport
import Raft

/// What the flags of `snapshot restore` and the member's configuration say about the new cluster.
struct ConfiguredCluster {
    /// The name of the local member, and its peer URLs, comma separated; `nil` if nothing says.
    var name: String?
    var peerURLs: String?
    /// The value of `--initial-cluster` on the command line, and in the configuration.
    var givenList: String?
    var configuredList: String?
    var givenToken: String?
    /// The members in the data that the restore replaces.
    var replaced: [Member] = []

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

    /// Returns the cluster to restore. Throws if its members, or the local one, are not certain.
    ///
    /// - Parameter saved: the members in the backup.
    func resolve(saved: [Member], token: String) throws -> InitialCluster {
        let own = Set(try peerURLs.map(ConfigURL.list)?.map(\.text) ?? [])
        let list = try givenList ?? agreedList(saved: saved, own: own)
        let entries = try ServerConfig.ClusterEntry.list(list)
        let isSingle = Set(entries.map(\.name)).count == 1
        // A backup of one member is no evidence by itself, because the cluster may have grown.
        let isOnly =
            isSingle && hasNoURLs && name == nil
            && (givenList != nil || Self.urls(in: list) == Set(replaced.flatMap(\.peerURLs)))
        let local =
            entries.first { $0.name == name }
            ?? entries.first { isOnly || own.contains($0.url.text) && (isSingle || !hasNoURLs) }
        guard let local = local?.name else { throw unknownMember(of: list) }
        let urls = entries.filter { $0.name == local }.map(\.url.text).joined(separator: ",")
        return try InitialCluster(
            name: local, cluster: list, token: token, peerURLs: isOnly ? urls : peerURLs ?? urls)
    }

    /// Whether the peer URLs say nothing about this member. Every machine has the default URL.
    private var hasNoURLs: Bool { peerURLs == nil || peerURLs == InitialCluster.standardURL }

    /// Returns the members on which the configuration, the backup and the old data agree.
    ///
    /// A configured list is often outdated, because a member with data ignores it. For example, the
    /// first member of a cluster that has grown lists only itself. If each machine followed its own
    /// list, the restore would create several clusters, so a contradiction is an error.
    private func agreedList(saved: [Member], own: Set<String>) throws -> String {
        func voters(_ members: [Member]) -> String {
            members.filter { !$0.isLearner && !$0.name.isEmpty }
                .flatMap { voter in voter.peerURLs.map { "\(voter.name)=\($0)" } }
                .sorted().joined(separator: ",")
        }
        func includesLocal(_ list: String) -> Bool {
            hasNoURLs || !own.isDisjoint(with: Self.urls(in: list))
        }
        func names(_ list: String) -> Set<String> {
            Set((try? ServerConfig.ClusterEntry.list(list))?.map(\.name) ?? [])
        }
        var lists = configuredList.map { [(origin: "configured", text: $0)] } ?? []
        let (savedList, name) = (voters(saved), name ?? "default")
        // On new machines, the configuration is meant to differ from the backup.
        let known = own.union(Self.urls(in: configuredList))
        let isForeign = !known.isEmpty && known.isDisjoint(with: saved.flatMap(\.peerURLs))
        if !savedList.isEmpty, !isForeign || lists.isEmpty && names(savedList) != [name] {
            lists.append(("in the backup", savedList))
        } else if lists.isEmpty {
            let urls = own.isEmpty ? [InitialCluster.standardURL] : own.sorted()
            lists = [("configured", urls.map { "\(name)=\($0)" }.joined(separator: ","))]
        }
        // Members that have joined since the backup could otherwise go on as a second cluster.
        let old = voters(replaced)
        if includesLocal(old), names(old).count > 1,
            !lists.contains(where: { Self.urls(in: old).isSubset(of: Self.urls(in: $0.text)) })
        {
            lists.append(("in the old data", old))
        }
        let usable = lists.filter { $0.text == configuredList || includesLocal($0.text) }
        guard let first = usable.first?.text else { throw unknownMember(of: savedList) }
        if lists.allSatisfy({ Self.urls(in: $0.text) == Self.urls(in: first) }) { return first }
        // If a cluster of one were offered, an operator could choose it on every machine.
        let offers = usable.filter { names($0.text).count > 1 }
        throw ToolError(
            "the configuration and the backup have different members; add --initial-cluster with "
                + "all members that you will restore"
                + offers.map { "\n  \($0.origin): --initial-cluster \($0.text)" }.joined())
    }

    /// Returns the peer URLs in a value of `--initial-cluster`; none if that is invalid.
    static func urls(in list: String?) -> Set<String> {
        Set((try? list.map(ServerConfig.ClusterEntry.list))?.map(\.url.text) ?? [])
    }

    private func unknownMember(of list: String) -> ToolError {
        let entry = "\(name ?? "default")=\(peerURLs ?? InitialCluster.standardURL)"
        return ToolError(
            "cannot tell which of these members this machine is: \(list)\n"
                + (hasNoURLs
                    ? "To restore that cluster, add this member's --name and --data-dir, or its "
                        + "--config-file.\n" : "")
                + "For a cluster with other members, such as a test copy, list all of them in "
                + "--initial-cluster, in the form \(entry).")
    }
}
