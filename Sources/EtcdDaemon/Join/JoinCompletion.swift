//  The way of a learner that has joined with `--join` to a voter.

import EtcdConfig
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdServer
import EtcdTransport
import Glibc
import Logging
import Raft
import RuntimeCore
import RuntimePosix

/// Executes the requests of `PromotionRole`, and reports how far the member has caught up.
struct JoinCompletion: Sendable {
    let join: JoinSettings
    let config: ServerConfig
    let parts: MemberComponents
    let systemd: ServiceManager
    let logger: Logger

    /// Returns when the member is a voter, or has caught up and is to remain a learner.
    func run() async {
        var role = PromotionRole(
            Newcomer(join, config), replica: parts.replica, now: parts.clock.monotonic(),
            logger: logger, isConnected: { parts.transport.activeSince($0) != nil })
        var client: JoinClient?
        defer { client?.close() }
        try? await role.drive { output in
            do {
                return try await perform(output, &client)
            } catch {
                client.take()?.close()
                return .failed((error as? GRPCStatus).map { "\(JoinFailure($0))" } ?? "\(error)")
            }
        }
    }

    private func perform(_ output: PromotionRole.Output, _ client: inout JoinClient?) async throws
        -> PromotionRole.Input?
    {
        switch (output, client) {
        case (.connect(let attempt, let known), _):
            client.take()?.close()
            client = try JoinClient(
                join, config, known: known, attempt: attempt, loop: parts.loops.next())
        case (.status, let client?): return .status(try await client.status())
        case (.readReplacement, _):
            return .replacement(try config.replacementFile.read(for: join.replaces))
        case (.survey, let client?):
            return .survey(try await client.survey(peers: parts.queries) { links(to: $0) })
        case (.remove(let id), let client?): try await client.remove(id)
        case (.promote(let id), let client?): try await client.promote(id)
        case (.progress(let applied, let cluster, let seconds), _):
            report(applied, cluster, after: seconds)
            return nil
        case (.removeReplacement, _):
            config.replacementFile.remove()
            return nil
        default: preconditionFailure("\(output) needs a connection")
        }
        return .done
    }

    private func links(to cluster: RunningCluster) -> [MemberID: PeerLink] {
        var links: [MemberID: PeerLink] = [:]
        for id in cluster.members.map(\.id) {
            links[id] = PeerLink(
                outbound: parts.transport.activeSince(id) != nil,
                inbound: parts.transport.streamCount(id) > 0)
        }
        return links
    }

    /// More often on a terminal than in a log file.
    private func report(_ applied: LogIndex, _ cluster: StatusResponse, after seconds: Int) {
        // The leader sends its database first if its log no longer begins with the first entry.
        let received = parts.transport.snapshots.receivedBytes.total
        let (done, all) =
            applied > 0
            ? (applied.rawValue, cluster.raftIndex) : (received, UInt64(max(0, cluster.dbSize)))
        let percent = min(99, 100 * done / max(1, all))
        if parts.members.local?.isStarted != true {
            systemd.starting(
                status: "catching up with the cluster: \(percent) %", moreSeconds: 60)
        }
        guard seconds.isMultiple(of: isatty(STDERR_FILENO) == 1 ? 2 : 10) else { return }
        logger.info(
            "catching up with the cluster",
            metadata: [
                "progress": "\(percent)%", "applied-index": "\(applied)",
                "cluster-index": "\(cluster.raftIndex)",
                "received-snapshot-bytes": "\(received)",
            ])
    }
}
