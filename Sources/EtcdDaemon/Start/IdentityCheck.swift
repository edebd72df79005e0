//  Checks that this process is the member whose data it has, and not a copy of it.

import EtcdConfig
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdTransport
import Logging
import NIOCore
import Raft

/// Two processes with one id would take over each other's streams, vote twice in a term and
/// acknowledge entries that only one of them has. The member is the process that the cluster
/// reaches at the member's peer URLs; no other may contact peers or start the roles.
struct IdentityCheck: Sendable {
    /// The process that responds at a peer URL of the member.
    enum Occupant: Sendable, Hashable {
        case thisProcess, otherProcess
    }

    enum Decision: Sendable, Hashable {
        case confirmed
        /// Nothing leads to this process yet, but its settings are those of the member. A host
        /// whose name is published only when it serves cannot be reached before.
        case assumed
        /// The member runs at this URL.
        case copy(of: String)
        /// The cluster expects the member at these URLs, which are not those of this process.
        case elsewhere([String])

        /// - Parameters:
        ///   - isAddressed: whether a peer's request for the member has reached this process. It is
        ///     the only proof behind NAT, where a host cannot connect to itself.
        ///   - isPlausible: whether the settings allow a start without proof.
        init(
            urls: [String], occupants: [String: Occupant], isAddressed: Bool,
            isPlausible: () -> Bool
        ) {
            if let url = urls.first(where: { occupants[$0] == .otherProcess }) {
                self = .copy(of: url)
            } else if isAddressed || occupants.values.contains(.thisProcess) {
                self = .confirmed
            } else {
                self = isPlausible() ? .assumed : .elsewhere(urls)
            }
        }
    }

    private static let timeout = TimeAmount.seconds(1)

    let config: ServerConfig
    /// The membership according to the data directory.
    let cluster: Cluster
    /// The member according to the database, with the name and client URLs that it has published.
    let stored: Member?
    let localID: MemberID
    let clusterID: UInt64
    let transport: PeerTransport
    let queries: ClusterQueries

    /// Returns when this process may act as the member, and waits while it is at another address.
    /// The peer port must be open.
    ///
    /// - Returns: false if the identity is only assumed; then `watch` must run.
    func wait(systemd: ServiceManager, logger: Logger) async throws -> Bool {
        var rounds = 0
        while true {
            let (decision, recorded) = await decide()
            switch decision {
            case .confirmed: return true
            case .assumed: return false
            case .copy(let url): throw BootstrapError(description: copyText(url))
            case .elsewhere(let urls):
                // Not at once: peers need a moment to connect.
                if rounds % 30 == 2 { report(urls, recorded, systemd, logger) }
            }
            rounds += 1
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Repeats the check until the identity is confirmed or the task is cancelled.
    ///
    /// - Parameter applied: the membership of the running member, used if no peer responds.
    /// - Returns: the reason to stop, if the member turns out to run in another process.
    func watch(applied: MemberDirectory) async -> String? {
        while (try? await Task.sleep(for: .seconds(2))) != nil {
            switch await unlessCancelled({ await self.decide(otherwise: applied.list).0 }) {
            case .confirmed: return nil
            case .copy(let url): return copyText(url)
            default: continue
            }
        }
        return nil
    }

    /// Returns the decision, and the member with the attributes that the cluster has recorded.
    ///
    /// - Parameter fallback: the current members if no peer responds.
    private func decide(otherwise fallback: [Member] = []) async -> (Decision, Member?) {
        let peers = cluster.members.filter { $0.id != localID }
        // Without peers there is no cluster to disturb, and the address is free to change.
        guard let local = cluster.member(localID), !peers.isEmpty else { return (.confirmed, nil) }
        let current = await currentMembers(from: peers) ?? fallback
        let urls = Self.peerURLs(of: local, current: current)
        var occupants: [String: Occupant] = [:]
        for url in urls {
            occupants[url] = await queries.occupant(
                of: url, member: localID, clusterID: clusterID, process: transport.process,
                timeout: Self.timeout)
        }
        let recorded =
            current.first { $0.id == localID && !$0.clientURLs.isEmpty } ?? stored ?? local
        let decision = Decision(
            urls: urls, occupants: occupants, isAddressed: transport.isAddressed
        ) {
            guard recorded.name.isEmpty || recorded.name == config.name else { return false }
            // No other member could record that the only voter has moved.
            if (peers + current).allSatisfy({ $0.isLearner || $0.id == localID }) { return true }
            let own = Set(config.advertiseClientURLs.map(\.text))
            return (recorded.clientURLs.isEmpty || Set(recorded.clientURLs) == own)
                && urls.contains(where: isClaimed)
        }
        return (decision, recorded)
    }

    /// Returns the URLs at which the member may be. Either list of members may be the outdated one.
    ///
    /// - Parameter current: the members according to a peer.
    static func peerURLs(of local: Member, current: [Member]) -> [String] {
        let listed = current.flatMap(\.peerURLs)
        let updated = current.first { $0.id == local.id }?.peerURLs ?? []
        return updated + local.peerURLs.filter { !listed.contains($0) }
    }

    /// Returns the list of the first peer that responds. The requests name their receivers, so
    /// that members which all start at once confirm each other.
    private func currentMembers(from peers: [Member]) async -> [Member]? {
        await withTaskGroup(of: RunningCluster?.self) { group in
            for peer in peers {
                group.addTask {
                    await unlessCancelled {
                        await queries.members(
                            from: peer.peerURLs, timeout: Self.timeout,
                            headers: transport.headers(addressing: peer.id))
                    }
                }
            }
            defer { group.cancelAll() }
            for await running in group {
                if let running, running.clusterID == clusterID { return running.members }
            }
            return nil
        }
    }

    /// Ignores the scheme, which differs while TLS is being introduced.
    private func isClaimed(_ url: String) -> Bool {
        (config.initialAdvertisePeerURLs + config.listenPeerURLs).contains { own in
            let text = own.text.prefix { $0 != ":" } + url.drop { $0 != ":" }
            return (try? ConfigURL(String(text)))?.isSamePlace(as: own, resolve: HostNames.resolve)
                ?? false
        }
    }

    private func copyText(_ url: String) -> String {
        "member \(localID) is already running at \(url), so \(config.dataDirectory) is a copy of "
            + "its data directory. To add a member, use an empty directory and --join; to use the "
            + "data in a separate cluster, run etcd-swift recover on the copy"
    }

    private func report(
        _ urls: [String], _ recorded: Member?, _ systemd: ServiceManager, _ logger: Logger
    ) {
        // Neither the default nor the old address is where the member has moved to.
        let new = config.initialAdvertisePeerURLs.filter {
            $0.host != "localhost" && !urls.contains($0.text)
        }
        let own = new.isEmpty ? "URL" : new.map(\.text).joined(separator: ",")
        let expected = urls.joined(separator: ",")
        var settings = "--initial-advertise-peer-urls=\(expected)"
        if let recorded, !recorded.name.isEmpty { settings += " --name=\(recorded.name)" }
        if let recorded, !recorded.clientURLs.isEmpty {
            settings += " --advertise-client-urls=\(recorded.clientURLs.joined(separator: ","))"
        }
        logger.warning(
            "the cluster expects this member at another address; waiting",
            metadata: [
                "local-member-id": "\(localID)", "peer-urls": "\(expected)",
                "if-it-has-moved": "etcdctl member update \(localID) --peer-urls=\(own)",
                "if-it-runs-nowhere-else": "\(settings)",
            ])
        systemd.status("waiting: the cluster expects this member at \(expected)")
    }
}

extension Cluster {
    /// Returns the membership after the changes among `entries` up to the index `committed`.
    func applying(_ entries: [Entry], upTo committed: LogIndex) -> Cluster {
        var cluster = self
        for entry in entries where entry.kind == .confChange && entry.index <= committed {
            guard let change = try? ConfChange(decoding: entry.data) else { continue }
            let context = try? ConfChangeContext(json: change.context)
            guard (try? cluster.validate(change, context: context, maxLearners: .max)) != nil
            else { continue }
            let urls = context?.member.peerURLs ?? []
            switch change.kind {
            case .addNode where context?.isPromotion == true,
                .addLearnerNode where context?.isPromotion == true:
                cluster.promote(change.node)
            case .addNode, .addLearnerNode:
                let isLearner = change.kind == .addLearnerNode
                cluster.add(Member(id: change.node, peerURLs: urls, isLearner: isLearner))
            case .updateNode: cluster.setPeerURLs(urls, of: change.node)
            case .removeNode: cluster.remove(change.node)
            }
        }
        return cluster
    }
}
