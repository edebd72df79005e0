//  Compares hashes of compacted revisions (`--experimental-compact-hash-check-enabled`). This is
//  cheap, because each member keeps the hashes of its last compactions.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// A periodic check on the leader: compares the members' hashes of the latest compaction that all
/// of them know, and raises the CORRUPT alarm for members that differ.
package struct CompactionHashChecker: CoordinatedProcedure {
    package typealias Outcome = Never

    /// The timeout for a peer's hash. A peer that has restarted since the compaction must compute
    /// the hash again, which takes time.
    private static let timeoutMilliseconds: UInt64 = 7_000

    package private(set) var wakeAt: Instant?
    /// The latest revision with equal hashes on all members.
    private(set) var checked: Int64 = 0
    private let periodMilliseconds: UInt64
    private let handler: RequestHandler
    private let logger: Logger
    /// This member's hashes of the compactions that are still to be compared, the latest first.
    private var pending: [HashKVResponse] = []
    private var round: HashRound?
    /// The number of compactions that the check has compared.
    private var count = 0

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch event {
        case .wake:
            // The first check runs one period after startup.
            guard wakeAt != nil, handler.status.raftState == .leader else { return sleep(now) }
            beginCheck()
        case .response: if let query = round?.take(event, now: now) { return .ask(query) }
        default: return .wait
        }
        while let own = pending.first {
            guard let finished = round.take() else {
                var next = HashRound(among: handler.members.list, handler: handler, logger: logger)
                guard
                    let query = next.begin(with: own, timeoutMilliseconds: Self.timeoutMilliseconds)
                else { break }
                round = next
                return .ask(query)
            }
            pending.removeFirst()
            count += 1
            guard compare(own, finished) else { return sleep(now) }
            if checked == own.revision { break }
        }
        logger.info(
            "finished compaction hash check", metadata: ["number-of-hashes-checked": "\(count)"])
        return sleep(now)
    }

    private mutating func beginCheck() {
        let localID = handler.members.localID
        logger.info("starting compact hash check", metadata: ["local-member-id": "\(localID)"])
        let hashes = handler.v3.reader.compactionHashes.all.prefix { $0.revision > checked }
        pending = hashes.map { $0.response(at: $0.revision) }
        count = 0
        wakeAt = nil
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        wakeAt = now.advanced(byMilliseconds: periodMilliseconds)
        return .wait
    }

    /// Advances `checked` if all peers have the hash of this member. Returns false, and raises the
    /// alarm, if a hash differs.
    private mutating func compare(_ own: HashKVResponse, _ round: HashRound) -> Bool {
        let others = round.comparable
        for (peer, response) in others where response.hash != own.hash {
            logger.error(
                "Detected compaction hash mismatch",
                metadata: [
                    "leader-id": "\(handler.members.localID)", "leader-revision": "\(own.revision)",
                    "leader-compact-revision": "\(own.compactRevision)",
                    "leader-hash": "\(own.hash)", "peer-hash": "\(response.hash)",
                    "peer-id": "\(peer.id)",
                ])
        }
        let result = round.comparison(with: others).result
        guard result == .equal else {
            HashRound.raiseAlarm(
                for: result, reason: "hashes of the compaction at \(own.revision) differ",
                proposer: handler.proposer, logger: logger)
            return false
        }
        if others.count == round.peers.count {
            logger.info(
                "successfully checked hash on whole cluster",
                metadata: [
                    "number-of-peers-checked": "\(others.count)", "revision": "\(own.revision)",
                ])
            checked = own.revision
        } else {
            logger.warning(
                "skipped revision in compaction hash check; was not able to check all peers",
                metadata: [
                    "number-of-peers-checked": "\(others.count)",
                    "number-of-peers": "\(round.peers.count)", "revision": "\(own.revision)",
                ])
        }
        return true
    }
}
