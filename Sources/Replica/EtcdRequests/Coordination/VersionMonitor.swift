//  Negotiates the cluster version while this member leads (Protocol/etcd-3.7.md 1 and 2).

import EtcdMembership
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// A procedure that maintains the cluster version. While this member leads, it requests the
/// versions of all members every few seconds. It proposes the lowest of them if that is higher than
/// the cluster version. During a downgrade, it proposes the target version instead. It ends a
/// downgrade once all members run the target version. On every member, it also checks the copies of
/// the v2 keys.
///
/// A new term starts a check at once, so that a new cluster gets its version without delay.
package struct VersionMonitor: CoordinatedProcedure {
    package typealias Outcome = Never

    /// One round of version requests, to every member in turn.
    private struct Round {
        let attempt: Int
        /// The members that have yet to respond. The first of them is being asked.
        var members: ArraySlice<Member>
        /// The versions collected so far; `nil` for a member that has not responded.
        var servers: [SemanticVersion?] = []
    }

    /// For how many rounds the leader waits for members that are still starting, before it proposes
    /// the first cluster version. It is worth waiting, because that version determines which
    /// requests the Raft log may contain.
    private static let firstVersionAttempts = 5
    private static let attemptMilliseconds: UInt64 = 500
    private static let timeoutMilliseconds: UInt64 = 1_000

    package var periodMilliseconds = Limits.versionNegotiationMilliseconds
    /// True if this member simulates etcd, which knows neither the copies of v2 keys nor lineages.
    package var isEtcd = false
    package private(set) var wakeAt: Instant?
    private let handler: RequestHandler
    private let holdsVersion: Bool
    private let logger: Logger
    /// The current round; `nil` between checks.
    private var round: Round?
    /// Whether a term has started during the check.
    private var mustRepeat = false

    /// Creates the procedure.
    ///
    /// - Parameter holdsVersion: if true, the cluster version is never raised above the highest one
    ///   that it has had. It can still return to that version after a cancelled downgrade.
    package init(handler: RequestHandler, holdsVersion: Bool, logger: Logger) {
        self.handler = handler
        self.holdsVersion = holdsVersion
        self.logger = logger
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch event {
        case .termStarted where round != nil:
            mustRepeat = true
            return .wait
        case .wake, .termStarted:
            guard handler.status.raftState == .leader else { return endCheck(now) }
            wakeAt = nil
            round = Round(attempt: (round?.attempt ?? 0) + 1, members: handler.members.list[...])
        case .response(let response):
            guard let member = round?.members.popFirst() else { return .wait }
            if case .version(let server) = response {
                round?.servers.append(server)
            } else {
                logger.debug(
                    "failed to get version of a member",
                    metadata: ["remote-member-id": "\(member.id)"])
                round?.servers.append(nil)
            }
        case .rejected, .reply, .lateResponse: return .wait
        }
        return continueRound(now)
    }

    private mutating func continueRound(_ now: Instant) -> CoordinatorStep<Never> {
        if round?.members.first?.id == handler.members.localID {
            round?.members.removeFirst()
            round?.servers.append(handler.settings.serverVersion)
        }
        guard let round else { return .wait }
        if let member = round.members.first {
            return .ask(.peer(.version(of: member, timeoutMilliseconds: Self.timeoutMilliseconds)))
        }
        if handler.members.clusterVersion == nil, round.servers.contains(nil),
            round.attempt < Self.firstVersionAttempts
        {
            wakeAt = now.advanced(byMilliseconds: Self.attemptMilliseconds)
            return .wait
        }
        if handler.status.raftState == .leader {
            decide(round.servers)
            if !isEtcd, !round.servers.contains(nil) { handler.maintenance.shareLineage() }
        }
        return endCheck(now)
    }

    private mutating func endCheck(_ now: Instant) -> CoordinatorStep<Never> {
        if !isEtcd { handler.v2.checkCopies() }
        wakeAt = mustRepeat ? now : now.advanced(byMilliseconds: periodMilliseconds)
        round = nil
        mustRepeat = false
        return .wait
    }

    private func decide(_ servers: [SemanticVersion?]) {
        let target = handler.v3.downgrade.target
        // Releases before 3.5 cannot read the entry that ends a downgrade.
        if let target, target >= .etcd35, target.isRun(by: servers) {
            logger.info(
                "the cluster has been downgraded", metadata: ["cluster-version": "\(target)"])
            if case .failure(let error) = handler.versions.endDowngrade() {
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
            // If the proposal is lost, the next check proposes it again.
            handler.versions.proposeClusterVersion(proposal)
        } catch {
            logger.warning("failed to update cluster version", metadata: ["error": "\(error)"])
        }
    }
}
