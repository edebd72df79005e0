//  Negotiates the cluster version while this member leads (Protocol/etcd-3.7.md 1 and 2).

import EtcdMembership
import EtcdServer
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimeCore

/// Requests the versions of all members every few seconds while this member leads. Proposes the
/// lowest of them if it is higher than the cluster version, or the target of a downgrade. Ends the
/// downgrade once all members run its target.
struct VersionMonitor: Sendable {
    /// The first cluster version determines which requests the log may contain, so it waits for
    /// members that start at the same time.
    private static let firstVersionAttempts = 5
    private static let attemptMilliseconds = 500

    let handler: RequestHandler
    let queries: ClusterQueries
    let transport: PeerTransport
    /// Whether the cluster version may only return to one that it has had, after a downgrade that
    /// was cancelled.
    let holdsVersion: Bool
    let logger: Logger

    /// Runs until the task is cancelled. `wakeUps` yields at the start of a term, so that a new
    /// cluster gets its version without waiting for the first period.
    func run(wakeUps: AsyncStream<Void>) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                while !Task.isCancelled {
                    await check()
                    try? await Task.sleep(for: .milliseconds(Limits.versionNegotiationMilliseconds))
                }
            }
            group.addTask {
                for await _ in wakeUps { await check() }
            }
        }
    }

    private func check() async {
        if handler.status.raftState == .leader { await negotiate() }
        handler.checkV2Keys()
    }

    private func negotiate() async {
        var servers = await fetch()
        for _ in 1..<Self.firstVersionAttempts
        where handler.members.clusterVersion == nil && servers.contains(nil) && !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(Self.attemptMilliseconds))
            servers = await fetch()
        }
        guard !Task.isCancelled, handler.status.raftState == .leader else { return }
        let target = handler.v3.downgrade.target
        // Releases before 3.5 cannot read the entry that ends a downgrade.
        if let target, target >= .etcd35, target.isRun(by: servers) {
            logger.info(
                "the cluster has been downgraded", metadata: ["cluster-version": "\(target)"])
            if case .failure(let error) = handler.endDowngrade() {
                logger.warning("failed to cancel downgrade", metadata: ["error": "\(error.text)"])
            }
            return
        }
        let cluster = handler.members.snapshot
        do throws(InvalidDowngradeTarget) {
            let proposal = try cluster.versionToPropose(
                servers: servers, downgradeTarget: target,
                limit: holdsVersion ? handler.members.highestRelease?.settled : nil)
            guard let proposal else { return }
            logger.info(
                "updating cluster version using \(proposal.isForOldMembers ? "v2" : "v3") API",
                metadata: [
                    "from": "\(cluster.version ?? "not_decided")", "to": "\(proposal.version)",
                ])
            // The next check proposes it again if it is lost.
            handler.proposeClusterVersion(proposal)
        } catch {
            logger.warning("failed to update cluster version", metadata: ["error": "\(error)"])
        }
    }

    /// Returns the server versions of all members, `nil` for those that do not respond.
    private func fetch() async -> [SemanticVersion?] {
        var servers: [SemanticVersion?] = []
        for member in handler.members.list {
            if member.id == handler.members.localID {
                servers.append(handler.settings.serverVersion)
                continue
            }
            let versions = await unlessCancelled {
                await queries.versions(from: member.peerURLs, timeout: .seconds(1))
            }
            if Task.isCancelled { break }
            if let program = versions?.program {
                transport.note(program, of: member.id)
            } else {
                logger.debug(
                    "failed to get version of a member",
                    metadata: ["remote-member-id": "\(member.id)"])
            }
            servers.append(versions?.server)
        }
        return servers
    }
}
