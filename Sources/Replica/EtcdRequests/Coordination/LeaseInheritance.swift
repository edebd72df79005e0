//  Keeps TTLs from restarting in a leadership transfer (MVCCAndWatch.md, "Leases across leaders").

import EtcdLease
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// A procedure that preserves lease TTLs across a leadership transfer. Whenever this member has
/// become the leader by a transfer, it asks the previous leader for the remaining TTLs. Without a
/// response, the leases restart with their full TTLs. The procedure never finishes.
package struct LeaseInheritance: CoordinatedProcedure {
    package typealias Outcome = Never

    /// The first attempt may meet a dead connection, or a member that still believes that it leads.
    private static let attemptsMax = 3
    private static let retryMilliseconds: UInt64 = 100

    package private(set) var wakeAt: Instant?
    private let handler: RequestHandler
    private let logger: Logger
    private var asked: Predecessor?
    private var attempts = 0

    package init(handler: RequestHandler, logger: Logger) {
        self.handler = handler
        self.logger = logger
    }

    /// The least time that an inherited lease gets: three seconds by default. Its client may have
    /// to reconnect, and a follower that runs etcd delays keep-alives for an election timeout.
    private var graceMilliseconds: UInt32 {
        UInt32(clamping: max(3_000, 3 * handler.settings.electionMilliseconds))
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch event {
        case .termStarted:
            guard let predecessor = handler.status.predecessor, predecessor != asked,
                handler.v3.lessor.promotion?.term == predecessor.term.next.rawValue
            else { return .wait }
            asked = predecessor
            attempts = 0
            return ask()
        case .wake: return ask()
        case .response(.leaseTimes(let times)):
            guard let asked else { return .wait }
            // Leases are timed by the member's clock, which need not be the driver's.
            handler.v3.lessor.inherit(
                times, term: asked.term.next.rawValue, graceMilliseconds: graceMilliseconds,
                now: handler.clock.monotonic())
            return end()
        case .response(.failed(let error)) where attempts == Self.attemptsMax:
            logger.info(
                "the former leader did not send the remaining TTLs of leases; they restart",
                metadata: ["error": "\(error.text)"])
            return end()
        case .response:
            wakeAt = now.advanced(byMilliseconds: Self.retryMilliseconds)
            return .wait
        case .lateResponse, .reply, .rejected: return .wait
        }
    }

    private mutating func ask() -> CoordinatorStep<Never> {
        wakeAt = nil
        guard let asked, handler.v3.lessor.count > 0,
            let member = handler.members.list.first(where: { $0.id == asked.member })
        else { return end() }
        attempts += 1
        let timeout = handler.settings.electionMilliseconds
        return .ask(.peer(.leaseTimes(of: member, term: asked.term, timeoutMilliseconds: timeout)))
    }

    private mutating func end() -> CoordinatorStep<Never> {
        if let predecessor = asked.take() { handler.status.forget(predecessor) }
        return .wait
    }
}
