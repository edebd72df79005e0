//  Collects the hashes of all members for the corruption checks (Protocol/operations.md 5.1), and
//  raises their alarm.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// One round of collecting hashes: hashes the keys of this member, and then asks each peer in turn
/// for its hash at the same revision. All corruption checks use it; they differ only in when they
/// run it and in what they conclude.
struct HashRound: Sendable {
    /// This member's hash, whose header has the hashed revision; `nil` until it is known, and after
    /// an error, which is logged.
    private(set) var ownHash: HashKVResponse?
    let peers: [Member]
    private(set) var responses: [(peer: Member, hash: HashKVResponse)] = []
    private let known: [Member]
    private let handler: RequestHandler
    private let logger: Logger
    private let logsFailures: Bool
    private var request = HashKVRequest()
    private var began = Instant(nanoseconds: 0)
    private var timeoutMilliseconds: UInt64 = 0
    private var answered = 0

    /// Creates a round.
    ///
    /// - Parameters:
    ///   - known: all members, including this one.
    ///   - logsFailures: whether to warn about each peer that returns no hash.
    init(among known: [Member], handler: RequestHandler, logger: Logger, logsFailures: Bool = true)
    {
        self.logsFailures = logsFailures
        self.known = known
        self.handler = handler
        self.logger = logger
        peers = known.filter { $0.id != handler.members.localID }
    }

    private var localID: MemberID { handler.members.localID }
    private var own: HashKVResponse { ownHash ?? HashKVResponse() }

    /// Begins the round, and returns its first query, which computes this member's hash.
    mutating func begin(_ request: HashKVRequest = HashKVRequest(), now: Instant)
        -> CoordinatorQuery
    {
        self.request = request
        began = now
        return .replica(.hash(request))
    }

    /// Begins with a hash that this member has already. Returns the first query, if there is one.
    mutating func begin(with own: HashKVResponse, timeoutMilliseconds: UInt64) -> CoordinatorQuery?
    {
        ownHash = own
        self.timeoutMilliseconds = timeoutMilliseconds
        guard answered < peers.count else { return nil }
        request.revision = asksForLatest ? 0 : own.revision
        return .peer(.hash(of: peers[answered], request, timeoutMilliseconds: timeoutMilliseconds))
    }

    /// Takes the result of the last query, and returns the next one; `nil` at the end.
    mutating func take(_ event: CoordinatorEvent, now: Instant) -> CoordinatorQuery? {
        guard ownHash != nil else {
            guard var own = Self.ownHash(in: event, of: localID, logger: logger) else { return nil }
            if request.revision != 0 { own.header?.revision = request.revision }
            // Peers may take longer than this member, because they also serve clients.
            let milliseconds = now.nanoseconds(since: began) / 1_000_000
            return begin(with: own, timeoutMilliseconds: 5_000 + 2 * milliseconds)
        }
        let peer = peers[answered]
        switch event {
        case .response(.hash(var hash)):
            if hash.hash == own.equivalentHash { hash.hash = own.hash }
            responses.append((peer, hash))
        case .response(.failed(let error)) where logsFailures:
            logger.warning(
                "failed to get hash kv from peer",
                metadata: [
                    "remote-peer-id": "\(peer.id)", "requested-revision": "\(own.revision)",
                    "error": "\(error.text)",
                ])
        default: break
        }
        answered += 1
        return begin(with: own, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// Whether peers are asked for their latest revision instead of this member's. That is
    /// necessary when the revision has just been compacted: a request for it returns an error, or
    /// the hash from before the compaction.
    private var asksForLatest: Bool { own.revision == own.compactRevision }

    /// The responses that cover the same revisions as this member's hash.
    var comparable: [(peer: Member, hash: HashKVResponse)] {
        responses.filter { isComparable($0.hash) }
    }

    func isComparable(_ hash: HashKVResponse) -> Bool {
        hash.compactRevision == own.compactRevision
            && (!asksForLatest || hash.revision == own.revision)
    }

    func logOutvotedPeers(_ wrong: [MemberID]) {
        logger.error(
            "found data inconsistency; other members differ from the majority",
            metadata: ["member-ids": "\(wrong)", "revision": "\(own.revision)"])
    }

    /// Compares the hash of this member with those of `others`.
    func comparison(with others: [(peer: Member, hash: HashKVResponse)])
        -> HashComparison<MemberID>
    {
        var comparison = HashComparison<MemberID>(voters: known.count { !$0.isLearner })
        let isLearner = known.contains { $0.id == localID && $0.isLearner }
        comparison.add(localID, isLearner: isLearner, .hash(own.hash))
        for (peer, response) in others {
            comparison.add(peer.id, isLearner: peer.isLearner, .hash(response.hash))
        }
        return comparison
    }
}

extension HashKVResponse {
    var revision: Int64 { header?.revision ?? 0 }
}

extension HashRound {
    /// Returns the result of the query `.hash`; `nil` after an error, which is logged.
    static func ownHash(in event: CoordinatorEvent, of localID: MemberID, logger: Logger)
        -> HashKVResponse?
    {
        switch event {
        case .reply(.v3(.success(.hashKV(let response)))): return response
        case .reply(.v3(.failure(let error))), .reply(.failed(let error)), .rejected(let error):
            logger.warning(
                "failed to get own hash kv",
                metadata: ["local-member-id": "\(localID)", "error": "\(error.text)"])
            return nil
        default: return nil
        }
    }

    /// Raises the CORRUPT alarm for each member that differs from the majority. As in etcd, the
    /// alarm has the member ID 0 if there is no majority. If the proposal is lost, the next check
    /// raises the alarm again.
    static func raiseAlarm(
        for result: HashComparison<MemberID>.Result, reason: String, proposer: Proposer,
        logger: Logger
    ) {
        let corrupt: [MemberID] =
            switch result {
            case .equal: []
            case .differ(let wrong): wrong
            case .undecided: [.none]
            }
        for member in corrupt {
            logger.error(
                "found data inconsistency; raising the alarm",
                metadata: ["member-id": "\(member)", "reason": "\(reason)"])
            let request = AlarmRequest(
                action: .activate, memberID: member.rawValue, alarm: .corrupt)
            _ = proposer.propose(.alarm(request), CallContext(), nil)
        }
    }
}
