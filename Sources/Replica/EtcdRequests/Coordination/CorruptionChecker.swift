//  Compares the hash of this member's keys with those of its peers, periodically while it leads
//  (`--experimental-corrupt-check-time`).

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// The leader's periodic corruption check. It hashes its own keys, asks the peers for their hashes,
/// and hashes again. The leader waits for a read barrier before each of its two hashes, so that no
/// healthy peer can have reported a later revision than the second hash. The check raises the
/// CORRUPT alarm for members that differ.
package struct CorruptionChecker: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, confirming, asking, confirmingAgain, hashingAgain
    }

    package private(set) var wakeAt: Instant?
    private let periodMilliseconds: UInt64
    private let handler: RequestHandler
    private let logger: Logger
    private var phase = Phase.starting
    private var round: HashRound?

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch (phase, event) {
        case (_, .termStarted), (_, .lateResponse): return .wait
        case (.sleeping, .wake) where handler.status.raftState == .leader:
            phase = .confirming
            wakeAt = nil
            return .ask(.replica(.barrier))
        case (.confirming, .reply(.barrier)):
            var next = HashRound(among: handler.members.list, handler: handler, logger: logger)
            defer {
                phase = .asking
                round = next
            }
            return .ask(next.begin(now: now))
        case (.asking, _):
            if let query = round?.take(event, now: now) { return .ask(query) }
            guard round?.ownHash != nil else { break }
            phase = .confirmingAgain
            return .ask(.replica(.barrier))
        case (.confirmingAgain, .reply(.barrier)):
            phase = .hashingAgain
            return .ask(.replica(.hash(HashKVRequest())))
        case (.hashingAgain, _):
            let own = HashRound.ownHash(in: event, of: handler.members.localID, logger: logger)
            if let own, let round { compare(round, after: own) }
        default: break
        }
        return sleep(now)
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        phase = .sleeping
        round = nil
        wakeAt = now.advanced(byMilliseconds: periodMilliseconds)
        return .wait
    }

    /// Compares the hashes of a round, and raises the alarm if they differ.
    ///
    /// - Parameter new: this member's second hash, computed after the responses of the peers.
    private func compare(_ round: HashRound, after new: HashKVResponse) {
        guard let old = round.ownHash else { return }
        let localID = handler.members.localID
        if new.hash != old.hash, new.revision == old.revision,
            new.compactRevision == old.compactRevision
        {
            return HashRound.raiseAlarm(
                for: .differ([localID]), reason: "the leader's own hash has changed",
                proposer: handler.proposer, logger: logger)
        }
        var comparison = round.comparison(with: [])
        var reasons = ["\(localID) has hash \(old.hash) at revision \(old.revision)"]
        for (peer, response) in round.responses {
            if response.revision > new.revision || response.compactRevision > new.compactRevision {
                comparison.add(peer.id, isLearner: peer.isLearner, .ahead)
                reasons.append("\(peer.id) is ahead of the leader")
            } else if round.isComparable(response) {
                comparison.add(peer.id, isLearner: peer.isLearner, .hash(response.hash))
                reasons.append("\(peer.id) has \(response.hash)")
            }
        }
        HashRound.raiseAlarm(
            for: comparison.result, reason: reasons.joined(separator: ", "),
            proposer: handler.proposer, logger: logger)
    }
}
