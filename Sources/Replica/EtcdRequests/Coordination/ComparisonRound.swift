//  One round of `KeyComparison`: asks every member for its state as of one entry.

import EtcdAuth
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The queries of one comparison, and their responses so far. It draws no conclusion.
///
/// The round collects the hashes of all members. It then asks for the status of each peer without
/// a comparable hash, and for the revisions of each peer that runs etcd. It ends with a read
/// barrier, after which no healthy peer can have reported a revision that this member lacks.
struct ComparisonRound: Sendable {
    enum Step {
        case ask(CoordinatorQuery)
        /// The readings are `nil` if this member's hash or the barrier has failed.
        case end(ComparisonReadings?)
    }

    private enum Stage: Sendable {
        case hashing
        /// The queries that have no response yet. The first has been sent.
        case asking(ArraySlice<(peer: MemberID, query: PeerQuery)>)
        case confirming
    }

    /// How long this member has needed for its own hash.
    private(set) var hashMilliseconds: UInt64 = 0
    private let handler: RequestHandler
    private let members: [Member]
    private let began: Instant
    /// This member's auth revision at the compared entry, in the form of `ComparisonPoint.parts`.
    private let authRevision: UInt32
    private var stage = Stage.hashing
    private var hashes: HashRound
    /// An upper bound for the index of the entry that has created the hashed revision.
    private var hashedIndex = LogIndex(0)
    private var revisions: [MemberID: PeerRevisions] = [:]
    private var statuses: [MemberID: PeerRevisions] = [:]

    /// Begins a round, and returns it with its first query.
    ///
    /// - Parameter point: the entry at which to compare; `nil` for this member's current state.
    static func begin(
        at point: ComparisonPoint?, handler: RequestHandler, logger: Logger, now: Instant
    ) -> (round: ComparisonRound, query: CoordinatorQuery) {
        var round = ComparisonRound(at: point, handler: handler, logger: logger, now: now)
        var request = HashKVRequest()
        if let point {
            request.comparison = point.index.rawValue
            if point.revision > handler.v3.reader.compactRevision {
                request.revision = point.revision
            }
        }
        let query = round.hashes.begin(request, now: now)
        return (round, query)
    }

    private init(at point: ComparisonPoint?, handler: RequestHandler, logger: Logger, now: Instant)
    {
        self.handler = handler
        members = handler.members.list
        began = now
        authRevision =
            point?.parts[ComparisonPoint.authRevisionPart]
            ?? UInt32(truncatingIfNeeded: handler.v3.auth.revision)
        hashes = HashRound(among: members, handler: handler, logger: logger, logsFailures: false)
    }

    /// The peers that have returned neither a hash nor a status.
    var silentPeers: [MemberID] {
        let heard = hashes.responses.map(\.peer.id) + statuses.keys
        return hashes.peers.map(\.id).filter { !heard.contains($0) }
    }

    /// Takes the result of the last query.
    mutating func take(_ event: CoordinatorEvent, now: Instant) -> Step {
        switch stage {
        case .hashing:
            if hashes.ownHash == nil {
                hashedIndex = handler.status.committed
                hashMilliseconds = now.nanoseconds(since: began) / 1_000_000
            }
            if let query = hashes.take(event, now: now) { return .ask(query) }
            return hashes.ownHash == nil ? .end(nil) : ask(queriesForRevisions[...])
        case .asking(var queries):
            guard case .response(let response) = event else {
                preconditionFailure("a query to a peer always gets a response")
            }
            note(response, of: queries.removeFirst().peer)
            return ask(queries)
        case .confirming:
            guard case .reply(.barrier) = event else { return .end(nil) }
            return .end(readings)
        }
    }

    private var queriesForRevisions: [(peer: MemberID, query: PeerQuery)] {
        let compared = hashes.comparable.map(\.peer.id)
        let others = hashes.peers.filter { !compared.contains($0.id) }
        let etcdPeers = handler.peers.etcdPeers(in: handler.members).map(\.member)
        return others.map { ($0.id, PeerQuery.status(of: $0)) }
            + etcdPeers.map { ($0.id, PeerQuery.revisions(of: $0, after: hashedIndex)) }
    }

    private mutating func ask(_ queries: ArraySlice<(peer: MemberID, query: PeerQuery)>) -> Step {
        stage = queries.isEmpty ? .confirming : .asking(queries)
        return .ask(queries.first.map { .peer($0.query) } ?? .replica(.barrier))
    }

    private mutating func note(_ response: PeerResponse, of peer: MemberID) {
        switch response {
        case .revisions(let found): revisions[peer] = found
        case .status(let status):
            guard let header = status.header, header.memberID == peer.rawValue,
                header.clusterID == handler.members.clusterID
            else { return }
            statuses[peer] = PeerRevisions(
                applied: LogIndex(status.raftAppliedIndex), keys: header.revision, auth: nil)
        default: break
        }
    }

    private var readings: ComparisonReadings {
        guard let own = hashes.ownHash else { preconditionFailure("the round has no own hash") }
        let localID = handler.members.localID
        // etcd tells only its latest auth revision, which is of use if ours has not changed.
        let isAuthCurrent = authRevision == UInt32(truncatingIfNeeded: handler.v3.auth.revision)
        let peers = hashes.peers.map { peer in
            let hash = hashes.responses.first { $0.peer.id == peer.id }?.hash
            let latestAuth = isAuthCurrent ? revisions[peer.id]?.auth : nil
            return MemberReading(
                id: peer.id, isLearner: peer.isLearner, hash: hash,
                isComparable: hash.map(hashes.isComparable) ?? false,
                authRevision: latestAuth.map { UInt32(truncatingIfNeeded: $0) }
                    ?? hash?.parts[ComparisonPoint.authRevisionPart],
                status: statuses[peer.id], revisions: revisions[peer.id])
        }
        let differs = hashes.comparable.contains { $0.hash.hash != own.hash }
        return ComparisonReadings(
            local: MemberReading(
                id: localID, isLearner: !members.contains { $0.id == localID && !$0.isLearner },
                hash: own, isComparable: true, authRevision: authRevision),
            peers: peers, own: own, hashedIndex: hashedIndex,
            currentRevision: handler.v3.reader.currentRevision,
            isAmbiguous: differs && isAmbiguous(own))
    }

    /// Returns whether healthy members may have other hashes. That is so at a revision without
    /// keys: there, etcd hashes all compacted records that it still stores, which depend on its
    /// release and on the progress of its compaction.
    private func isAmbiguous(_ hash: HashKVResponse) -> Bool {
        if hash.compactRevision <= 0 { return false }
        var request = RangeRequest(key: [0], rangeEnd: [0])
        request.revision = hash.revision
        request.limit = 1
        request.keysOnly = true
        return (try? handler.v3.reader.range(request, countsAll: false))?.kvs.isEmpty != false
    }
}
