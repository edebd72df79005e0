//  Makes a voter of a learner that has added itself to its cluster.

import EtcdAdmission
package import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdNet
import EtcdProto
package import EtcdServer
package import EtcdService
package import EtcdTransport
import Glibc
package import Logging
import Raft
import RuntimeCore
import RuntimePosix

/// Executes the queries of `PromotionProcedure`, and reports how far the member has caught up.
package struct JoinCompletion: Sendable {
    private let join: JoinSettings
    /// Whether the member has a `Rejoin` record of an earlier id.
    private let hasReturned: Bool
    private let config: ServerConfig
    private let replica: Replica
    private let transport: PeerTransport
    private let queries: ClusterQueries
    private let systemd: ServiceManager
    private let logger: Logger

    /// Returns `nil` if the member cannot have added itself.
    package init?(
        _ config: ServerConfig, replica: Replica, transport: PeerTransport, queries: ClusterQueries,
        systemd: ServiceManager, logger: Logger
    ) {
        var rejoin = try? config.rejoin()
        if rejoin?.formerID == replica.members.localID { rejoin = nil }
        guard config.join != nil || config.formsOrJoins || rejoin != nil else { return nil }
        var join = config.joining
        if let rejoin { join.promotes = !rejoin.isLearner }
        hasReturned = rejoin != nil
        self.join = join
        self.config = config
        self.replica = replica
        self.transport = transport
        self.queries = queries
        self.systemd = systemd
        self.logger = logger
    }

    /// Returns when the member is a voter, or has caught up and is to remain a learner.
    package func run() async {
        var procedure = PromotionProcedure(
            Newcomer(join, config), replica: replica, logger: logger,
            isConnected: { transport.activeSince($0) != nil })
        var client: JoinClient?
        defer { client?.close() }
        let isVoter = try? await procedure.drive { query in
            do {
                return try await perform(query, &client)
            } catch {
                client.take()?.close()
                return .failed((error as? GRPCStatus).map { "\(JoinFailure($0))" } ?? "\(error)")
            }
        }
        if isVoter == true { config.replacementFile.remove() }
        if hasReturned, isVoter != nil {
            Rejoin.remove(from: DataDirectory(config), in: PosixFileSystem())
        }
    }

    private func replacement() throws(FileError) -> Replacement? {
        guard config.formsOrJoins || hasReturned else {
            return try config.replacementFile.read(for: join.replaces)
        }
        // No other member competes for the place of a former self, even if the cluster has grown.
        let record = try config.replacementFile.read()
        return record.flatMap { replica.members.isRemoved($0.lost) ? nil : $0 }
    }

    private func perform(_ query: PromotionProcedure.Query, _ client: inout JoinClient?)
        async throws -> PromotionProcedure.Event?
    {
        switch (query, client) {
        case (.connect(let attempt, let known), _):
            client.take()?.close()
            client = try JoinClient(
                join, config, known: known, attempt: attempt, loop: queries.loop)
        case (.status, let client?): return .status(try await client.status())
        case (.readReplacement, _):
            return .replacement(try replacement())
        case (.survey, let client?):
            return .survey(try await client.survey(peers: queries) { links(to: $0) })
        case (.remove(let id), let client?): try await client.remove(id)
        case (.promote(let id), let client?): try await client.promote(id)
        case (.progress(let applied, let cluster, let seconds), _):
            report(applied, cluster, after: seconds)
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

    /// Reports the progress, more often on a terminal than in a log file.
    private func report(_ applied: LogIndex, _ cluster: StatusResponse, after seconds: Int) {
        // The leader sends its database first if its log no longer begins with the first entry.
        let received = transport.snapshots.receivedBytes.total
        let (done, all) =
            applied > 0
            ? (applied.rawValue, cluster.raftIndex) : (received, UInt64(max(0, cluster.dbSize)))
        let percent = min(99, 100 * done / max(1, all))
        if replica.members.local?.isStarted != true {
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
