//  Rules about members that each look healthy, but are not one cluster (split brain).

import EtcdProto

extension Diagnosis {
    private static let splitStep =
        "send all clients to one side, and save a snapshot of each, because each may have writes "
        + "that the others lack; see troubleshooting.md#several-clusters-instead-of-one"

    /// Reports processes that run as the same member.
    static let copies: Rule = { measured in
        if measured.copies.isEmpty { return [] }
        let evidence = measured.copies.map {
            "\($0.address): member \(String($0.memberID, radix: 16)) at revision "
                + "\($0.status.header?.revision ?? 0)"
        }
        return [
            Finding(
                .problem, "duplicate-member",
                "separate processes have the same member ID, and do not replicate to each other",
                evidence: evidence.joined(separator: ", ")
                    + "; each counts its own requests (grpc_server_started_total)",
                step: splitStep, next: .client("endpoint status --write-out=table"))
        ]
    }

    /// Reports that the endpoints of the command line belong to different clusters, for example
    /// because a member has bootstrapped its own cluster on an empty data directory.
    static let otherClusters: Rule = { measured in
        guard Set(measured.endpoints.compactMap(\.clusterID)).count > 1 else { return [] }
        let evidence = measured.endpoints.compactMap { endpoint in
            endpoint.clusterID.map { "\(endpoint.address): cluster \(String($0, radix: 16))" }
        }
        return [
            Finding(
                .problem, "clusters-differ", "the endpoints belong to different clusters",
                evidence: evidence.joined(separator: ", "),
                step: "check --endpoints. If they should be one cluster, \(splitStep)",
                next: .client("endpoint status --write-out=json"))
        ]
    }

    /// Reports a running member that another member with a quorum does not list. Either it has not
    /// learned of its removal, or `--force-new-cluster` has split the cluster, which keeps its ID.
    static let splitMembership: Rule = { measured in
        for endpoint in measured.endpoints where endpoint.read == .succeeded {
            // A gRPC proxy lists itself with the ID 0.
            guard let listed = endpoint.listed?.map(\.id), listed.contains(endpoint.memberID),
                let other = measured.endpoints.first(where: {
                    $0.clusterID ?? endpoint.clusterID == endpoint.clusterID
                        && !listed.contains($0.memberID)
                })
            else { continue }
            let serves = other.read == .succeeded
            return [
                Finding(
                    .problem, "members-differ",
                    "\(other.address) is not a member of the cluster at \(endpoint.address)"
                        + (serves ? ", and both serve clients" : ""),
                    evidence: "\(endpoint.address) lists \(counted(listed.count, "member")), but "
                        + "not \(String(other.memberID, radix: 16))",
                    step: other.status.leader == 0 && other.clusterID != nil
                        ? "see troubleshooting.md#removed"
                        : "check --endpoints. If they should be one cluster, \(splitStep)",
                    next: .client("endpoint status --write-out=table"))
            ]
        }
        return []
    }

    /// Reports members of another cluster that expect their peer at the address of a member.
    ///
    /// Either this cluster has taken the place of a member that has lost its data, or a forgotten
    /// member of an old cluster still runs. The finding is a problem if the first is more likely.
    static let foreignPeers: Rule = { measured in
        let called = measured.members.filter { $0.metrics?.latest.foreignPeers.isEmpty == false }
        guard let first = called.first, let peers = first.metrics?.latest.foreignPeers else {
            return []
        }
        let isMinority = measured.hasAllMembers && peers.count >= measured.members.count
        let counts = [measured.keyCount.map { counted($0, "v3 key") }, measured.v2KeysText]
            .compactMap(\.self)
        let keys = counts.isEmpty ? "" : "; this cluster has \(counts.joined(separator: " and "))"
        let callers = peers.map { "member \(String($0.key, radix: 16)) of cluster \($0.value)" }
        return [
            Finding(
                isMinority ? .problem : .warning, "cluster-id-mismatch",
                "members of another cluster expect their peer at the address of \(names(called))",
                evidence: "cluster ID mismatch for \(callers.sorted().joined(separator: ", ")) "
                    + "(etcd_swift_foreign_peer)" + keys,
                step: "find out which cluster has your keys, and whether \(first.title) has its "
                    + "data volume; see troubleshooting.md#cluster-id-mismatch",
                next: .log(matching: "'cluster ID mismatch'", member: first.title))
        ]
    }
}
