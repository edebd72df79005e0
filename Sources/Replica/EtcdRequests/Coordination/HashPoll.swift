//  What the corruption checks share (Protocol/operations.md 5.1): requests for the hashes of peers,
//  and the alarm.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Asks the peers of a member, one after the other, for their hashes of one revision.
struct HashPoll: Sendable {
    /// This member's hash.
    let own: HashKVResponse
    let peers: [Member]
    private(set) var responses: [(peer: Member, hash: HashKVResponse)] = []
    private let known: [Member]
    private let localID: MemberID
    private let timeoutMilliseconds: UInt64
    private var answered = 0

    /// - Parameter known: all members.
    init(own: HashKVResponse, among known: [Member], localID: MemberID, timeoutMilliseconds: UInt64)
    {
        self.own = own
        self.known = known
        self.localID = localID
        self.timeoutMilliseconds = timeoutMilliseconds
        peers = known.filter { $0.id != localID }
    }

    /// Returns the timeout for a peer's hash in milliseconds, from the time that this member has
    /// needed for its own. Peers may take longer, because they also serve clients.
    static func peerTimeout(afterNanoseconds own: UInt64) -> UInt64 {
        5_000 + 2 * (own / 1_000_000)
    }

    /// `nil` when all peers were asked.
    var nextQuery: PeerQuery? {
        guard answered < peers.count else { return nil }
        return .hash(
            of: peers[answered], revision: asksForLatest ? 0 : own.revision,
            timeoutMilliseconds: timeoutMilliseconds)
    }

    /// A request for the revision of a compaction returns an error, or the hash from before it.
    private var asksForLatest: Bool { own.revision == own.compactRevision }

    /// The responses that cover the same revisions as this member's hash.
    var comparable: [(peer: Member, hash: HashKVResponse)] {
        responses.filter { isComparable($0.hash) }
    }

    func isComparable(_ hash: HashKVResponse) -> Bool {
        hash.compactRevision == own.compactRevision
            && (!asksForLatest || hash.revision == own.revision)
    }

    /// Records the response to `nextQuery`, and returns the peer that was asked.
    mutating func add(_ response: PeerResponse) -> Member {
        let peer = peers[answered]
        answered += 1
        if case .hash(var hash) = response {
            if hash.hash == own.equivalentHash { hash.hash = own.hash }
            responses.append((peer, hash))
        }
        return peer
    }

    /// Records the response to `nextQuery`, or logs its error.
    mutating func add(_ response: PeerResponse, logger: Logger) {
        let peer = add(response)
        guard case .failed(let error) = response else { return }
        logger.warning(
            "failed to get hash kv from peer",
            metadata: [
                "remote-peer-id": "\(peer.id)", "requested-revision": "\(own.revision)",
                "error": "\(error.text)",
            ])
    }

    func logOutvotedPeers(_ wrong: [MemberID], logger: Logger) {
        logger.error(
            "found data inconsistency; other members differ from the majority",
            metadata: ["member-ids": "\(wrong)", "revision": "\(own.revision)"])
    }

    /// The members whose database is the unconfirmed copy of another one.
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
}

extension HashKVResponse {
    var revision: Int64 { header?.revision ?? 0 }
}

extension HashPoll {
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

    /// Raises the alarm for each member that differs from the majority. As in etcd, the alarm has
    /// the member id 0 if there is no majority. The next check raises it again if it is lost.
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
