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

/// Reports how far the member has caught up, and then executes the steps of `PromotionPlan`. A
/// restart continues: only learners have anything left to do.
struct JoinCompletion: Sendable {
    private static let pauseAfterFailure = Duration.seconds(3)

    let join: JoinSettings
    let config: ServerConfig
    let parts: MemberComponents
    let systemd: ServiceManager
    let logger: Logger

    /// Returns when the member is a voter, or has caught up and is to remain a learner.
    func run() async {
        // A cluster without learners has added this member as a voter.
        defer { if isVoter { config.replacementFile.remove() } }
        var failures = 0
        var reported = ""
        while (try? await Task.sleep(for: .seconds(1))) != nil, !isVoter {
            do {
                try await withClient(failures) { try await waitUntilCaughtUp($0) }
                return try await withClient(failures) { try await finish($0) }
            } catch {
                let text = (error as? GRPCStatus)?.withAdvice ?? "\(error)"
                if text != reported, !Task.isCancelled {
                    logger.warning("cannot become a voter yet", metadata: ["error": "\(text)"])
                }
                reported = text
                failures += 1
                try? await Task.sleep(for: Self.pauseAfterFailure)
            }
        }
    }

    /// False until the log shows what the member is.
    private var isVoter: Bool { parts.members.local.map { !$0.isLearner } ?? false }

    /// Prefers the leader: other members of etcd cannot forward a promotion if there are users.
    private func withClient(
        _ attempt: Int, _ body: (JoinClient) async throws -> Void
    ) async throws {
        let leader = parts.replica.status.leader
        let running = parts.members.list.filter {
            !$0.isLearner && parts.transport.activeSince($0.id) != nil
        }
        let known = running.filter { $0.id == leader } + running.filter { $0.id != leader }
        try await JoinClient.withClient(
            join, config, known: known.flatMap(\.clientURLs), attempt: attempt,
            loop: parts.loops.next(), body)
    }

    private func waitUntilCaughtUp(_ client: JoinClient) async throws {
        var catchUp = CatchUp()
        var seconds = 0
        while !isVoter {
            let cluster = try await client.status()
            let applied = parts.replica.status.applied
            let isLevel = catchUp.check(applied: applied, committed: LogIndex(cluster.raftIndex))
            if isLevel, parts.members.local?.isStarted == true { return }
            seconds += 1
            report(applied, cluster, after: seconds)
            try await Task.sleep(for: .seconds(1))
        }
    }

    private func finish(_ client: JoinClient) async throws {
        if isVoter { return }
        let local = parts.members.localID
        guard join.promotes else {
            logger.info(
                "caught up with the cluster; remaining a learner",
                metadata: ["to-promote": "etcdctl member promote \(local)"])
            return
        }
        var plan = PromotionPlan(
            local: local, replacement: try config.replacementFile.read(for: join.replaces),
            electionMilliseconds: config.electionMilliseconds)
        var reported = ""
        while !isVoter {
            switch plan.nextStep(try await survey(client)) {
            case .wait(let reason):
                if reason != reported {
                    logger.warning("cannot become a voter yet", metadata: ["error": "\(reason)"])
                }
                reported = reason
                try await Task.sleep(for: .seconds(1))
            case .remove(let lost):
                try Task.checkCancellation()
                try await client.remove(lost.id)
                logger.info(
                    "removed the lost member",
                    metadata: ["removed-member-id": "\(lost.id)", "name": "\(lost.name)"])
            case .promote:
                try await client.promote(local)
                config.replacementFile.remove()
                logger.info(
                    "caught up with the cluster; promoted to a voter",
                    metadata: ["local-member-id": "\(local)"])
                return
            }
        }
    }

    private func survey(_ client: JoinClient) async throws -> JoinSurvey {
        let transport = parts.transport
        let (survey, cluster) = try await client.survey(peers: parts.queries) { cluster in
            var links: [MemberID: PeerLink] = [:]
            for id in cluster.members.map(\.id) {
                links[id] = PeerLink(
                    outbound: transport.activeSince(id) != nil,
                    inbound: transport.streamCount(id) > 0)
            }
            return links
        }
        guard cluster.clusterID == parts.members.clusterID else {
            throw BootstrapError(description: "--join has a client URL of another cluster")
        }
        return survey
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
