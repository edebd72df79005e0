//  Transfers leadership before a leader stops, so that the other members need not wait for an
//  election timeout.

import EtcdMembership
import EtcdReplica
package import Logging
import Raft
package import RuntimeCore

/// The procedure that a member runs before it stops. It finishes when another member leads, or
/// after the request timeout. The outcome is whether this member has transferred its leadership.
/// The consensus role chooses the successor.
package struct LeadershipTransfer: CoordinatedProcedure {
    private enum Phase {
        case starting
        case transferring(deadline: Instant)
        /// The transfer is done, but this member keeps running briefly, because followers forward
        /// proposals to it until they know the new leader.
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
            guard handler.status.raftState == .leader else { return .finish(false) }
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
        case .lingering: return .finish(true)
        }
        return .wait
    }

    private func skip() -> CoordinatorStep<Bool> {
        logger.info(
            "skipped leadership transfer; no other voter can be reached",
            metadata: ["local-member-id": "\(handler.members.localID)"])
        return .finish(false)
    }
}
