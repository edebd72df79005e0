//  Transfers leadership before a leader stops, so that the others need not wait for an election
//  timeout.

import EtcdMembership
package import Logging
import Raft
package import RuntimeCore

/// Finishes when another member leads, or after the request timeout. The outcome is whether this
/// member has handed its leadership over.
package struct LeadershipTransfer: Procedure {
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

    package init(handler: RequestHandler, heartbeatMilliseconds: UInt64, logger: Logger) {
        self.handler = handler
        self.heartbeatMilliseconds = heartbeatMilliseconds
        self.logger = logger
    }

    package mutating func run(_ event: ProcedureEvent, now: Instant) -> ProcedureStep<Bool> {
        guard case .wake = event else { return .wait }
        let localID = handler.members.localID
        wakeAt = now.advanced(byMilliseconds: Self.pollMilliseconds)
        switch phase {
        case .starting:
            guard handler.status.raftState == .leader else { return .finish(false) }
            guard let target = longestConnectedVoter() else {
                logger.info(
                    "skipped leadership transfer; no other voter can be reached",
                    metadata: ["local-member-id": "\(localID)"])
                return .finish(false)
            }
            logger.info(
                "leadership transfer starting",
                metadata: ["local-member-id": "\(localID)", "transferee-member-id": "\(target)"])
            handler.transferLeadership(to: target)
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
            } else if deadline <= now {
                logger.warning("leadership transfer timed out; stopping without it")
                return .finish(false)
            }
        case .lingering: return .finish(true)
        }
        return .wait
    }

    private func longestConnectedVoter() -> MemberID? {
        let others = handler.members.list.filter {
            !$0.isLearner && $0.id != handler.members.localID
        }
        let connected = others.compactMap { member in
            handler.connectivity.activeSince(member.id).map { (member.id, $0) }
        }
        return connected.min { $0.1 < $1.1 }?.0
    }
}
