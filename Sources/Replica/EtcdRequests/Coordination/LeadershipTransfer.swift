//  Transfers leadership before a leader stops, so that the others need not wait for an election
//  timeout.

import EtcdLease
import EtcdMembership
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// Finishes when another member leads and has fetched the times of the leases, or after the request
/// timeout. The outcome is whether this member has handed its leadership over. The consensus role
/// chooses the successor.
package struct LeadershipTransfer: CoordinatedProcedure {
    private enum Phase {
        case starting
        case transferring(deadline: Instant)
        /// Followers forward proposals to this member until they know the new leader.
        case lingering
    }

    private static let pollMilliseconds: UInt64 = 10

    package private(set) var wakeAt: Instant?
    private let handler: RequestHandler
    private let heartbeatMilliseconds: UInt64
    private let logger: Logger
    private var phase = Phase.starting
    private var isAnnounced = false

    package init(handler: RequestHandler, heartbeatMilliseconds: UInt64, logger: Logger) {
        self.handler = handler
        self.heartbeatMilliseconds = heartbeatMilliseconds
        self.logger = logger
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Bool> {
        guard case .wake = event else { return .wait }
        let localID = handler.members.localID
        wakeAt = now.advanced(byMilliseconds: Self.pollMilliseconds)
        if !isAnnounced { isAnnounced = handler.proposer.announceStop() }
        switch phase {
        case .starting:
            guard handler.status.raftState == .leader else {
                // An operator may have moved the leader a moment ago.
                return awaitsSuccessor ? .wait : .finish(false)
            }
            guard handler.cluster.reachesVoter else { return skip() }
            logger.info("leadership transfer starting", metadata: ["local-member-id": "\(localID)"])
            phase = .transferring(
                deadline: now.advanced(byMilliseconds: handler.requestTimeoutMilliseconds))
        case .transferring(let deadline):
            let leader = handler.status.leader
            if leader != localID, leader != .none {
                logger.info(
                    "leadership transfer finished",
                    metadata: ["current-leader-member-id": "\(leader)"])
                phase = .lingering
                wakeAt = now.advanced(byMilliseconds: heartbeatMilliseconds)
            } else if !handler.cluster.reachesVoter {
                return skip()
            } else if deadline <= now {
                logger.warning("leadership transfer timed out; stopping without it")
                return .finish(false)
            }
        case .lingering: return awaitsSuccessor ? .wait : .finish(true)
        }
        return .wait
    }

    /// Whether a new leader may still ask for the times of the leases (`LeaseInheritance`). It does
    /// so when it has applied its first entry, which takes some syncs. etcd never does.
    private var awaitsSuccessor: Bool {
        let leader = handler.status.leader
        guard let since = handler.v3.lessor.timesUnclaimedSince,
            leader == .none || handler.peers.lineage(of: leader) != nil
        else { return false }
        let patience = 3 * handler.settings.electionMilliseconds
        return handler.clock.monotonic() < since.advanced(byMilliseconds: patience)
    }

    private func skip() -> CoordinatorStep<Bool> {
        logger.info(
            "skipped leadership transfer; no other voter can be reached",
            metadata: ["local-member-id": "\(handler.members.localID)"])
        return .finish(false)
    }
}
