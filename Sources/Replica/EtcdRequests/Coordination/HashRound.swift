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
    /// The statuses of the peers that have no comparable hash; collected only if `asksForStatus`.
    private(set) var statuses: [(peer: Member, status: StatusResponse)] = []
    var asksForStatus = false
    private let known: [Member]
    private let handler: RequestHandler
    private let logger: Logger
    private var request = HashKVRequest()
    private var began = Instant(nanoseconds: 0)
    private var timeoutMilliseconds: UInt64 = 0
    private var answered = 0
    private var awaitsStatus = false

    /// Creates a round.
    ///
    /// - Parameter known: all members, including this one.
    init(among known: [Member], handler: RequestHandler, logger: Logger) {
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
        case .response(.status(let status))
        where status.header?.memberID == peer.id.rawValue
            && status.header?.clusterID == handler.members.clusterID:
            statuses.append((peer, status))
        case .response(.failed(let error)) where !asksForStatus:
            logger.warning(
                "failed to get hash kv from peer",
                metadata: [
                    "remote-peer-id": "\(peer.id)", "requested-revision": "\(own.revision)",
                    "error": "\(error.text)",
                ])
        default: break
        }
        awaitsStatus = asksForStatus && !awaitsStatus && comparable.last?.peer.id != peer.id
        if awaitsStatus { return .peer(.status(of: peer)) }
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

    /// The peers that have returned neither a hash nor a status.
    var silentPeers: [MemberID] {
        let heard = responses.map(\.peer.id) + statuses.map(\.peer.id)
        return peers.map(\.id).filter { !heard.contains($0) }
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

    /// The members whose database was received from a peer and has not been confirmed by a
    /// comparison since.
    var copies: Set<MemberID> {
        Set(responses.filter(\.hash.isOfCopy).map(\.peer.id) + (own.isOfCopy ? [localID] : []))
    }

    /// Compares the hash of this member with those of `others`.
    ///
    /// - Parameter abstaining: members that are compared like learners, without a vote.
    func comparison(
        with others: [(peer: Member, hash: HashKVResponse)], abstaining: Set<MemberID> = []
    ) -> HashComparison<MemberID> {
        var comparison = HashComparison<MemberID>(voters: known.count { !$0.isLearner })
        let isLearner = known.contains { $0.id == localID && $0.isLearner }
        comparison.add(
            localID, isLearner: isLearner || abstaining.contains(localID), .hash(own.hash))
        for (peer, response) in others {
            comparison.add(
                peer.id, isLearner: peer.isLearner || abstaining.contains(peer.id),
                .hash(response.hash))
        }
        return comparison
    }

    /// Compares one part of the state (a key of `HashKVResponse.parts`, such as "leases") among the
    /// members that have reported it.
    func comparison(ofPart name: String) -> HashComparison<MemberID> {
        var comparison = HashComparison<MemberID>(voters: known.count { !$0.isLearner })
        for member in known {
            let hash =
                member.id == localID ? own : responses.first { $0.peer.id == member.id }?.hash
            guard let part = hash?.parts[name] else { continue }
            comparison.add(member.id, isLearner: member.isLearner, .hash(part))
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
