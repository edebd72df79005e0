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
/// The round hashes this member's keys, and asks each peer for its hash at the same revision. It
/// then asks for the status of each peer without a comparable hash, and for the revisions of each
/// peer that runs etcd. It ends with a read barrier, after which no healthy peer can have reported
/// a revision that this member lacks. Before the roles run, it only collects the hashes.
struct ComparisonRound: Sendable {
    enum Step {
        case ask(CoordinatorQuery)
        /// The readings are `nil` if this member's hash or the barrier has failed.
        case end(ComparisonReadings?)
    }

    private typealias Queries = ArraySlice<(peer: MemberID, query: PeerQuery)>

    /// The queries of a stage are those without a response. The first has been sent.
    private enum Stage: Sendable {
        case hashing
        case askingHashes(Queries)
        case askingRevisions(Queries)
        case confirming
    }

    /// How long this member has needed for its own hash.
    private(set) var hashMilliseconds: UInt64 = 0
    /// Whether to warn about each peer that returns no hash, as etcd's checks do.
    var logsFailures: Bool = false
    private let handler: RequestHandler
    private let logger: Logger
    private let members: [Member]
    private let isAtStartup: Bool
    private let began: Instant
    /// This member's auth revision at the compared entry, in the form of `ComparisonPoint.parts`.
    private let authRevision: UInt32
    private var stage: Stage = .hashing
    private var request = HashKVRequest()
    /// This member's hash, whose header has the hashed revision.
    private var own = HashKVResponse()
    /// An upper bound for the index of the entry that has created the hashed revision.
    private var hashedIndex = LogIndex(0)
    private var hashes: [MemberID: HashKVResponse] = [:]
    private var revisions: [MemberID: PeerRevisions] = [:]
    private var statuses: [MemberID: PeerRevisions] = [:]

    /// - Parameters:
    ///   - point: the entry at which to compare; `nil` for this member's current state.
    ///   - known: all members, if the roles do not run yet; otherwise `nil`.
    init(
        at point: ComparisonPoint?, amongAtStartup known: [Member]? = nil, handler: RequestHandler,
        logger: Logger, now: Instant
    ) {
        self.handler = handler
        self.logger = logger
        members = known ?? handler.members.list
        isAtStartup = known != nil
        began = now
        authRevision =
            point?.parts[DataPart.authRevision.field]
            ?? UInt32(truncatingIfNeeded: handler.v3.auth.revision)
        guard let point else { return }
        request.comparison = point.index.rawValue
        if point.revision > handler.v3.reader.compactRevision { request.revision = point.revision }
    }

    var firstQuery: CoordinatorQuery { .replica(.hash(request)) }

    /// The peers that have returned neither a hash nor a status.
    var silentPeers: [MemberID] {
        peers.map(\.id).filter { hashes[$0] == nil && statuses[$0] == nil }
    }

    private var peers: [Member] { members.filter { $0.id != handler.members.localID } }

    /// Whether peers are asked for their latest revision instead of this member's. That is
    /// necessary when the revision has just been compacted: a request for it returns an error, or
    /// the hash from before the compaction.
    private var asksForLatest: Bool { own.revision == own.compactRevision }

    /// Returns whether a peer's hash covers the same revisions as this member's.
    private func isComparable(_ peer: MemberID) -> Bool {
        guard let hash = hashes[peer], hash.compactRevision == own.compactRevision else {
            return false
        }
        return !asksForLatest || hash.revision == own.revision
    }

    /// Takes the result of the last query.
    mutating func take(_ event: CoordinatorEvent, now: Instant) -> Step {
        switch (stage, event) {
        case (.hashing, .reply(.v3(.success(.hashKV(let hash))))):
            own = hash
            if request.revision != 0 { own.header?.revision = request.revision }
            request.revision = asksForLatest ? 0 : own.revision
            hashedIndex = handler.status.committed
            hashMilliseconds = now.nanoseconds(since: began) / 1_000_000
            // Peers may take longer than this member, because they also serve clients.
            let timeout: UInt64 = 5_000 + 2 * hashMilliseconds
            return askHashes(
                peers.map { ($0.id, .hash(of: $0, request, timeoutMilliseconds: timeout)) }[...])
        case (.hashing, .reply(.v3(.failure(let error)))), (.hashing, .reply(.failed(let error))),
            (.hashing, .rejected(let error)):
            logger.warning(
                "failed to get own hash kv",
                metadata: [
                    "local-member-id": "\(handler.members.localID)", "error": "\(error.text)",
                ])
            return .end(nil)
        case (.askingHashes(var queries), .response(let response)):
            note(response, of: queries.removeFirst().peer)
            return askHashes(queries)
        case (.askingRevisions(var queries), .response(let response)):
            note(response, of: queries.removeFirst().peer)
            return askRevisions(queries)
        case (.askingHashes, _), (.askingRevisions, _):
            preconditionFailure("a query to a peer always gets a response")
        case (.confirming, .reply(.barrier)): return .end(readings)
        case (.hashing, _), (.confirming, _): return .end(nil)
        }
    }

    private mutating func askHashes(_ queries: Queries) -> Step {
        stage = .askingHashes(queries)
        if let next = queries.first { return .ask(.peer(next.query)) }
        if isAtStartup { return .end(readings) }
        let others: [Member] = peers.filter { !isComparable($0.id) }
        let etcdPeers: [Member] = handler.peers.etcdPeers(in: handler.members).map(\.member)
        return askRevisions(
            others.map { ($0.id, PeerQuery.status(of: $0)) }[...]
                + etcdPeers.map { ($0.id, PeerQuery.revisions(of: $0, after: hashedIndex)) })
    }

    private mutating func askRevisions(_ queries: Queries) -> Step {
        stage = queries.isEmpty ? .confirming : .askingRevisions(queries)
        return .ask(queries.first.map { .peer($0.query) } ?? .replica(.barrier))
    }

    private mutating func note(_ response: PeerResponse, of peer: MemberID) {
        switch response {
        case .hash(var hash):
            if hash.hash == own.equivalentHash { hash.hash = own.hash }
            hashes[peer] = hash
        case .revisions(let found): revisions[peer] = found
        case .status(let status):
            guard let header = status.header, header.memberID == peer.rawValue,
                header.clusterID == handler.members.clusterID
            else { return }
            statuses[peer] = PeerRevisions(
                applied: LogIndex(status.raftAppliedIndex), keys: header.revision, auth: nil)
        case .failed(let error) where logsFailures:
            guard case .askingHashes = stage else { return }
            logger.warning(
                "failed to get hash kv from peer",
                metadata: [
                    "remote-peer-id": "\(peer)", "requested-revision": "\(own.revision)",
                    "error": "\(error.text)",
                ])
        default: break
        }
    }

    private var readings: ComparisonReadings {
        let localID = handler.members.localID
        // etcd tells only its latest auth revision, which is of use if ours has not changed.
        let isAuthCurrent = authRevision == UInt32(truncatingIfNeeded: handler.v3.auth.revision)
        let peers = peers.map { peer in
            let hash = hashes[peer.id]
            let latestAuth = isAuthCurrent ? revisions[peer.id]?.auth : nil
            return MemberReading(
                id: peer.id, isLearner: peer.isLearner, hash: hash,
                isComparable: isComparable(peer.id),
                authRevision: latestAuth.map { UInt32(truncatingIfNeeded: $0) }
                    ?? hash?.parts[DataPart.authRevision.field],
                status: statuses[peer.id], revisions: revisions[peer.id])
        }
        let differs = peers.contains { $0.isComparable && $0.hash?.hash != own.hash }
        return ComparisonReadings(
            local: MemberReading(
                id: localID, isLearner: !members.contains { $0.id == localID && !$0.isLearner },
                hash: own, isComparable: true, authRevision: authRevision),
            peers: peers, own: own, hashedIndex: hashedIndex,
            currentRevision: isAtStartup ? .max : handler.v3.reader.currentRevision,
            isAmbiguous: differs && isAmbiguous(own),
            currentCompaction: isAtStartup ? .max : handler.v3.reader.compactRevision)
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

extension HashKVResponse {
    var revision: Int64 { header?.revision ?? 0 }
}
