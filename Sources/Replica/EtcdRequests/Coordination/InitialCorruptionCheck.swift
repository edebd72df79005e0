//  Compares the hash of this member's keys with those of its peers before it serves clients.

import EtcdMVCC
package import EtcdMembership
import EtcdProto
package import Logging
import Raft
package import RuntimeCore

/// The corruption check at startup. It fails if this member's hash differs from a peer's at the
/// same revision, unless a majority has this member's hash. It ignores peers that do not respond or
/// do not have the revision.
package struct InitialCorruptionCheck: CoordinatedProcedure {
    package typealias Outcome = Result<Void, Failure>

    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    private let known: [Member]
    private let handler: RequestHandler
    private let logger: Logger
    private var round: HashRound

    /// Creates the check.
    ///
    /// - Parameter known: the members according to the applied entries.
    package init(among known: [Member], handler: RequestHandler, logger: Logger) {
        self.known = known
        self.handler = handler
        self.logger = logger
        round = HashRound(among: known, handler: handler, logger: logger)
    }

    package var wakeAt: Instant? { nil }

    private var localID: MemberID { handler.members.localID }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Outcome> {
        switch event {
        case .wake: return .ask(round.begin(now: now))
        case .termStarted, .lateResponse: return .wait
        default: if let query = round.take(event, now: now) { return .ask(query) }
        }
        guard let own = round.ownHash else {
            let reason =
                "\(localID) cannot compute the hash of its keys, which the initial corruption "
                + "check compares with those of peers"
            return .finish(.failure(Failure(description: reason)))
        }
        guard let reason = inconsistency(at: own.revision) else { return .finish(.success(())) }
        let text = "\(localID) found data inconsistency with peers: \(reason)"
        return .finish(.failure(Failure(description: text)))
    }

    /// Returns why the member must not start. If it may start, logs the result and returns `nil`.
    private func inconsistency(at revision: Int64) -> String? {
        let comparison = round.comparison(with: round.comparable)
        switch comparison.result {
        case .equal: break
        case .differ(let wrong) where wrong.contains(localID):
            return "a majority has another hash at revision \(revision). Check which members have "
                + "the right keys; see troubleshooting.md#found-data-inconsistency"
        case .differ(let wrong): round.logOutvotedPeers(wrong)
        case .undecided:
            return "the hashes at revision \(revision) differ, and no majority shows which is "
                + "right. Keep all data directories, and start this member again when the other "
                + "members are running"
        }
        if comparison.count > 1 || (round.peers.isEmpty && !known.isEmpty) {
            logger.info(
                "initial corruption checking passed; no corruption",
                metadata: ["local-member-id": "\(localID)"])
        } else {
            logger.warning(
                "initial corruption check incomplete; no peer returned a comparable hash",
                metadata: [
                    "local-member-id": "\(localID)", "peers": "\(round.peers.count)",
                    "revision": "\(revision)",
                ])
        }
        return nil
    }
}
