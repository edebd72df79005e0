//  Promotes a learner that has added itself to its cluster to a voter.

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdNet
import EtcdProcessSupport
import EtcdProto
import EtcdReplica
package import EtcdTransport
import Glibc
import Logging
import Raft
import RuntimeCore
import RuntimePosix

/// Performs the requests of `PromotionProcedure`, and reports how far the learner has caught up.
package struct PromotionDriver: Sendable {
    /// What the earlier reports have seen.
    private struct Progress {
        var trend = JoinTrend()
        var snapshotBytes: UInt64 = 0
    }

    private let procedure: PromotionProcedure
    private let config: ServerConfig
    private let replica: Replica
    private let transport: PeerTransport
    private let queries: ClusterQueries
    private let systemd: ServiceManager
    private let logger: Logger

    /// Returns `nil` if the member has not added itself to the cluster, and so must not promote
    /// itself.
    package init?(_ admission: AdmissionDriver, transport: PeerTransport) {
        let local = admission.local
        guard let procedure = PromotionProcedure(local), let opened = local.opened else {
            return nil
        }
        self.procedure = procedure
        self.transport = transport
        replica = opened.replica
        config = admission.config
        queries = admission.queries
        systemd = admission.systemd
        logger = local.logger
    }

    /// Returns when the member is a voter, or has caught up and is to remain a learner.
    package func run() async {
        var procedure = procedure
        var client: JoinClient?
        var progress = Progress()
        defer { client?.close() }
        try? await procedure.drive { query in
            do {
                return try await perform(query, &client, &progress)
            } catch {
                client.take()?.close()
                let failure = (error as? GRPCStatus).map(JoinFailure.init)
                let situation = failure?.situation ?? (error as? BootstrapError)?.situation
                return .failed(failure?.description ?? "\(error)", situation ?? .noMajority)
            }
        }
    }

    private func perform(
        _ query: PromotionProcedure.Query, _ client: inout JoinClient?, _ progress: inout Progress
    ) async throws -> PromotionProcedure.Event? {
        switch (query, client) {
        case (.connect(let attempt, let known), _):
            client.take()?.close()
            client = try JoinClient(
                config.joining, config, known: known, attempt: attempt, loop: queries.loop)
        case (.status, let client?): return .status(try await client.status())
        case (.survey, let client?):
            return .survey(try await client.survey(peers: queries) { links(to: $0) })
        case (.remove(let id), let client?): try await client.remove(id)
        case (.promote(let id), let client?): try await client.promote(id)
        case (.progress(let applied, let cluster, let seconds), _):
            report(applied, cluster, after: seconds, &progress)
            return nil
        default: preconditionFailure("\(query) needs a connection")
        }
        return .done
    }

    private func links(to cluster: RunningCluster) -> [MemberID: PeerLink] {
        var links: [MemberID: PeerLink] = [:]
        for id in cluster.members.map(\.id) {
            links[id] = PeerLink(
                outbound: transport.activeSince(id) != nil,
                inbound: transport.streamCount(id) > 0)
        }
        return links
    }

    /// Reports the progress to systemd, and logs it: every 2 seconds on a terminal, otherwise every
    /// 10.
    private func report(
        _ applied: LogIndex, _ cluster: StatusResponse, after seconds: Int,
        _ progress: inout Progress
    ) {
        // The leader usually sends a snapshot first. Until then, its bytes are the progress.
        let received = transport.snapshots.receivedBytes.total
        let (done, all) =
            applied > 0
            ? (applied.rawValue, cluster.raftIndex) : (received, UInt64(max(0, cluster.dbSize)))
        let lag = Int(clamping: cluster.raftIndex - min(cluster.raftIndex, applied.rawValue))
        let hasSnapshot =
            exchange(&progress.snapshotBytes, with: received) < received || applied == 0
            || replica.status.restoresSnapshot
        progress.trend.note(lag: hasSnapshot ? nil : lag)
        let percent = min(99, 100 * done / max(1, all))
        if replica.members.local?.isStarted != true {
            systemd.starting(
                status: "catching up with the cluster: \(percent) %", moreSeconds: 60)
        }
        guard seconds.isMultiple(of: isatty(STDERR_FILENO) == 1 ? 2 : 10) else { return }
        var metadata: Logger.Metadata = [
            "progress": "\(percent)%", "applied-index": "\(applied)",
            "cluster-index": "\(cluster.raftIndex)", "entries-behind": "\(lag)",
            "received-snapshot-bytes": "\(received)",
        ]
        metadata["gained-entries-per-second"] = progress.trend.gainPerSecond.map { "\($0)" }
        let snapshots = transport.snapshots.receptions.total
        let cause = progress.trend.problem(
            snapshots: snapshots, isDiskFull: replica.status.isStorageFull)
        guard let cause else {
            return logger.info("catching up with the cluster", metadata: metadata)
        }
        metadata["cause"] = "\(cause)"
        metadata["see"] = "troubleshooting.md#a-member-cannot-catch-up"
        logger.warning("this member cannot catch up with the cluster", metadata: metadata)
    }
}
