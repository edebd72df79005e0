//  Compares the hash of this member's keys with those of its peers, periodically while it leads
//  (`--experimental-corrupt-check-time`).

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// Hashes the keys before and after it asks the peers, each time after a barrier, so that no
/// healthy peer can be ahead of the second hash. Raises the alarm for members that differ.
package struct CorruptionChecker: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, confirming
        case hashing(since: Instant)
    }

    package private(set) var wakeAt: Instant?
    private let periodMilliseconds: UInt64
    private let handler: RequestHandler
    private let logger: Logger
    private var phase = Phase.starting
    /// `nil` until the first hash of a check.
    private var poll: HashPoll?

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch (phase, event) {
        case (_, .termStarted), (_, .lateResponse): return .wait
        case (.sleeping, .wake) where handler.status.raftState == .leader: wakeAt = nil
        case (.confirming, .reply(.barrier)):
            phase = .hashing(since: now)
            return .ask(.replica(.hash))
        case (.hashing(let start), .reply), (.hashing(let start), .rejected):
            guard let own = HashPoll.ownHash(in: event, of: handler.members.localID, logger: logger)
            else { return sleep(now) }
            if let poll {
                compare(poll, after: own)
                return sleep(now)
            }
            let nanoseconds = now.nanoseconds(since: start)
            poll = HashPoll(
                own: own, among: handler.members.list, localID: handler.members.localID,
                timeoutMilliseconds: HashPoll.peerTimeout(afterNanoseconds: nanoseconds))
        case (_, .response(let response)): poll?.add(response, logger: logger)
        default: return sleep(now)
        }
        if let query = poll?.nextQuery { return .ask(.peer(query)) }
        phase = .confirming
        return .ask(.replica(.barrier))
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        phase = .sleeping
        poll = nil
        wakeAt = now.advanced(byMilliseconds: periodMilliseconds)
        return .wait
    }

    /// - Parameter new: this member's hash after the responses of the peers.
    private func compare(_ poll: HashPoll, after new: HashKVResponse) {
        let (old, localID) = (poll.own, handler.members.localID)
        if new.hash != old.hash, new.revision == old.revision,
            new.compactRevision == old.compactRevision
        {
            return HashPoll.raiseAlarm(
                for: .differ([localID]), reason: "the leader's own hash has changed",
                proposer: handler.proposer, logger: logger)
        }
        var comparison = poll.comparison(with: [])
        var reasons = ["\(localID) has hash \(old.hash) at revision \(old.revision)"]
        for (peer, response) in poll.responses {
            if response.revision > new.revision || response.compactRevision > new.compactRevision {
                comparison.add(peer.id, isLearner: peer.isLearner, .ahead)
                reasons.append("\(peer.id) is ahead of the leader")
            } else if poll.isComparable(response) {
                comparison.add(peer.id, isLearner: peer.isLearner, .hash(response.hash))
                reasons.append("\(peer.id) has \(response.hash)")
            }
        }
        HashPoll.raiseAlarm(
            for: comparison.result, reason: reasons.joined(separator: ", "),
            proposer: handler.proposer, logger: logger)
    }
}
