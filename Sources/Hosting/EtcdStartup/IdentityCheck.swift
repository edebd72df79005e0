//  Checks that this process is the member whose data it has, and not a copy of it.

import EtcdAdmission
package import EtcdConfig
import EtcdDataDirectory
package import EtcdMembership
package import EtcdService
package import EtcdTransport
package import Logging
import NIOCore
import Raft

/// Collects `IdentityEvidence`. Until that allows it, the process opens no stream and runs no role.
package struct IdentityCheck: Sendable {
    private static let timeout = TimeAmount.seconds(1)
    /// Longer than the interval of the heartbeats of a stream.
    private static let pause = Duration.seconds(2)

    private let config: ServerConfig
    /// The member according to the log, with the name that the database has.
    private let local: Member
    /// The peer URLs of the other members.
    private let peers: [String]
    private let clusterID: UInt64
    private let process: UInt64
    private let queries: ClusterQueries

    /// - Parameters:
    ///   - process: the random number that this process reports on its peer port.
    ///   - queries: must keep no connections, so that each request resolves the names again.
    package init(
        _ member: RestoredMember, config: ServerConfig, process: UInt64, queries: ClusterQueries
    ) {
        let id = member.localID
        var local = member.committed.member(id) ?? Member(id: id, peerURLs: [])
        local.name = member.applied.member(id)?.name ?? local.name
        self.local = local
        peers = member.committed.members.filter { $0.id != id }.flatMap(\.peerURLs)
        clusterID = member.clusterID
        self.config = config
        self.process = process
        self.queries = queries
    }

    /// Returns when this process may act as the member. The peer port must be open.
    ///
    /// - Returns: false if the identity is only assumed; then `watch` must run.
    package func wait(systemd: ServiceManager, logger: Logger) async throws -> Bool {
        // Without peers there is no cluster to disturb, and the address is free to change.
        if peers.isEmpty { return true }
        var reported: Set<String> = []
        while true {
            let running = await queries.members(from: peers, timeout: Self.timeout)
            let listed = running?.clusterID == clusterID ? running?.members : nil
            var evidence = await collectEvidence(listed: listed)
            if evidence.decision == .assumed, listed != nil {
                evidence.isHeard = try await isHeard()
            }
            let advice: String
            switch evidence.decision {
            case .confirmed: return true
            case .assumed: return false
            case .copy(let url): throw BootstrapError(description: copyText(url))
            case .heard: advice = copyText("another address, from which a peer receives messages")
            case .foreign:
                advice =
                    "the data directory is that of member \(local.title), and this process has "
                    + "neither its name nor its address. If it has moved here, start it with its "
                    + "--name, or run etcdctl member update \(local.id) --peer-urls="
                    + (advertised.first { !$0.contains("//localhost:") } ?? "URL")
            }
            if reported.insert(advice).inserted {
                let text = "the cluster expects this member at another address; waiting"
                logger.warning(
                    "\(text)", metadata: ["peer-urls": "\(evidence.urls)", "reason": "\(advice)"])
                systemd.status(text)
            }
            try await Task.sleep(for: Self.pause)
        }
    }

    /// Repeats the check until the identity is confirmed or the task is cancelled.
    ///
    /// - Returns: the reason to stop, if the member turns out to run in another process.
    package func watch(applied: MemberDirectory) async -> String? {
        while (try? await Task.sleep(for: Self.pause)) != nil {
            switch await unlessCancelled({
                await self.collectEvidence(listed: applied.list).decision
            }) {
            case .confirmed: return nil
            case .copy(let url): return copyText(url)
            default: continue
            }
        }
        return nil
    }

    private var advertised: [String] { config.initialAdvertisePeerURLs.map(\.text) }

    /// Asks at each peer URL of the member which process runs there.
    ///
    /// - Parameter listed: the members according to a peer; `nil` if none has responded.
    private func collectEvidence(listed: [Member]?) async -> IdentityEvidence {
        var evidence = IdentityEvidence(
            local: local, listed: listed, name: config.name, advertised: advertised)
        for url in evidence.urls {
            let found = await queries.process(
                at: url, member: local.id, clusterID: clusterID, timeout: Self.timeout)
            evidence.isThisProcess[url] = found.map { $0 == process }
        }
        return evidence
    }

    /// Returns whether the first peer that reports its traffic receives from the member.
    private func isHeard() async throws -> Bool {
        let first = await queries.report(from: peers, path: PeerReport.path, timeout: Self.timeout)
        guard let first, let before = first.receivedBytes[local.id] else { return false }
        try await Task.sleep(for: Self.pause)
        let second = await queries.report(from: peers, path: PeerReport.path, timeout: Self.timeout)
        return second?.member == first.member && second?.receivedBytes[local.id] ?? 0 > before
    }

    private func copyText(_ place: String) -> String {
        "member \(local.id) is already running at \(place), so \(config.dataDirectory) is a copy "
            + "of its data directory. To add a member, set another --data-dir and use --join; to "
            + "use the data in a separate cluster, run etcd-swift recover on the copy"
    }
}
