//  Compares the keys of this member with those of the majority (`--compare-interval`).

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// The regular check for data inconsistency, which runs on every member.
///
/// A member begins a round after startup, after it has received a snapshot, and when it has not
/// compared for one period. It proposes an entry, and all members that run etcd-swift compare their
/// state as of that entry. A member also begins a round when a peer that has missed the last round
/// reconnects, because a peer that runs etcd never begins one.
///
/// A difference is only reported, in a log message and in `ReplicaStatus.differingMembers`. Nothing
/// is repaired, because the majority may be wrong, for example when only one member was restored. A
/// peer without a comparable hash is asked for its status, which shows whether the same entries
/// have led to other revisions there. Differences in users, leases and v2 keys are only logged.
///
/// Each member's hash counts as a vote. A database that was copied from a peer would only repeat
/// that peer's vote, so it has no vote until it is confirmed. It is confirmed when it agrees with
/// all voters, or with a majority in which copied databases are not counted.
package struct KeyComparison: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, catchingUp, asking, confirming
    }

    private static let choices: Logger.MetadataValue = """
        nothing is repaired automatically, because the majority may be wrong. Read the keys from \
        each member with --consistency=s. If the majority is right, stop each member that \
        differs, and run `etcd-swift recover --from peers --data-dir DIRECTORY` on it to replace \
        its keys; otherwise see troubleshooting.md#corruption-and-data-inconsistency
        """

    package private(set) var wakeAt: Instant?
    private let periodMilliseconds: UInt64
    private let handler: RequestHandler
    private let logger: Logger
    private var phase = Phase.starting
    private var nextRound = Instant(nanoseconds: 0)
    /// The pause before the retry, if the last round has not found equal keys on all members;
    /// otherwise 0.
    private var retryMilliseconds: UInt64 = 0
    /// The peers that have not responded in the last round, and the earliest time at which their
    /// return may begin a new round.
    private var absent: (peers: [MemberID], retryAt: Instant) = ([], Instant(nanoseconds: 0))
    /// The number of snapshots that the member had received when the last round began.
    private var snapshots = 0
    private var round: HashRound?
    /// The index of the entry at which the last round has compared the state.
    private var comparedIndex = LogIndex(0)
    /// An upper bound for the index of the entry that has created the hashed revision.
    private var hashedIndex = LogIndex(0)

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
    }

    /// The longest time from startup or a received snapshot to the next round.
    private var pauseMilliseconds: UInt64 { min(periodMilliseconds, 5_000) }
    private var reader: StoreReader { handler.v3.reader }
    private var hasNewDatabase: Bool { reader.compactionHashes.replacements != snapshots }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch (phase, event) {
        case (_, .termStarted), (_, .lateResponse): return .wait
        case (.starting, _): return sleep(now)
        case (.sleeping, _): return beginRoundIfDue(now)
        case (.catchingUp, .reply(.barrier)):
            var next = HashRound(among: handler.members.list, handler: handler, logger: logger)
            next.asksForStatus = true
            defer {
                phase = .asking
                round = next
            }
            return .ask(next.begin(takeRequest(), now: now))
        case (.asking, _):
            if round?.ownHash == nil { hashedIndex = handler.status.committed }
            if let query = round?.take(event, now: now) { return .ask(query) }
            guard round?.ownHash != nil else { return endRound(areEqual: false, now) }
            phase = .confirming
            return .ask(.replica(.barrier))
        case (.confirming, .reply(.barrier)): return endRound(areEqual: judge(), now)
        default: return endRound(areEqual: false, now)
        }
    }

    private mutating func beginRoundIfDue(_ now: Instant) -> CoordinatorStep<Never> {
        if handler.members.list.count == 1 { handler.status.differingMembers = [] }
        let isBegun = !hasNewDatabase && handler.v3.comparisons.latest?.index ?? 0 > comparedIndex
        let hasReturned =
            now >= absent.retryAt && absent.peers.contains { handler.peers.activeSince($0) != nil }
        guard isBegun || now >= nextRound || hasNewDatabase || hasReturned,
            handler.members.list.count > 1,
            handler.status.leader != .none, handler.status.corruption == nil
        else { return sleep(now) }
        if hasNewDatabase { retryMilliseconds = 0 }
        snapshots = reader.compactionHashes.replacements
        phase = .catchingUp
        wakeAt = nil
        return .ask(.replica(isBegun ? .barrier : .beginComparison))
    }

    private mutating func takeRequest() -> HashKVRequest {
        guard let point = handler.v3.comparisons.latest else { return HashKVRequest() }
        comparedIndex = point.index
        let isCompacted = point.revision <= reader.compactRevision
        return HashKVRequest(
            revision: isCompacted ? 0 : point.revision, comparison: point.index.rawValue)
    }

    private mutating func endRound(areEqual: Bool, _ now: Instant) -> CoordinatorStep<Never> {
        absent.peers = round?.silentPeers ?? []
        // Retries back off, because each round reads the databases of all members.
        let pause = min(periodMilliseconds, max(pauseMilliseconds, 2 * retryMilliseconds))
        retryMilliseconds = areEqual && absent.peers.isEmpty ? 0 : pause
        absent.retryAt = now.advanced(byMilliseconds: pause)
        nextRound = now.advanced(byMilliseconds: areEqual ? periodMilliseconds : pause)
        round = nil
        return sleep(now)
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        phase = .sleeping
        wakeAt = now.advanced(byMilliseconds: pauseMilliseconds)
        return .wait
    }

    /// Reports the result of a round. Returns whether a majority has taken part and no member
    /// differs.
    private func judge() -> Bool {
        guard let round, let own = round.ownHash, !hasNewDatabase else { return false }
        reportOtherParts(own, round)
        let localID = handler.members.localID
        let comparison = compare(own, round, abstaining: round.copies)
        switch comparison.result {
        case .equal:
            let all = compare(own, round, abstaining: [])
            guard all.hasMajority else { return false }
            if comparison.hasMajority || all.isUnanimous { handler.v3.confirmCopy() }
            // A member that could not be compared this time may still differ.
            let open = Set(round.peers.map(\.id)).subtracting(round.comparable.map(\.peer.id))
            handler.status.differingMembers.removeAll { !open.contains($0) }
            logger.info(
                "the keys agree with those of the majority",
                metadata: ["revision": "\(own.revision)"])
            return handler.status.differingMembers.isEmpty
        case .undecided:
            let compared =
                [localID] + round.comparable.map(\.peer.id) + round.statuses.map(\.peer.id)
            report(compared.sorted(), "no majority shows which member is right", at: own.revision)
        case .differ(let wrong) where wrong.contains(localID):
            report(wrong, "this member differs from the majority", at: own.revision)
        case .differ(let wrong):
            report(wrong, "other members differ from the majority", at: own.revision)
            handler.v3.confirmCopy()
        }
        return false
    }

    private func report(_ differing: [MemberID], _ summary: String, at revision: Int64) {
        handler.status.differingMembers = differing
        let names = differing.compactMap { handler.members.member($0)?.name }
        logger.error(
            "found data inconsistency; \(summary)",
            metadata: [
                "member-ids": "\(differing)", "members": "\(names.joined(separator: ","))",
                "revision": "\(revision)", "recommended": Self.choices,
            ])
    }

    private func reportOtherParts(_ own: HashKVResponse, _ round: HashRound) {
        for name in own.parts.keys.sorted() {
            var metadata: Logger.Metadata = ["part": "\(name)", "index": "\(comparedIndex)"]
            switch round.comparison(ofPart: name).result {
            case .equal: continue
            case .differ(let wrong): metadata["member-ids"] = "\(wrong)"
            case .undecided: break
            }
            logger.error("found data inconsistency beside the v3 keys", metadata: metadata)
        }
    }

    /// Compares the hashes and statuses that a round has collected. Call it after the second read
    /// barrier, when no healthy peer can have reported a later revision than this member's current
    /// one.
    private func compare(_ own: HashKVResponse, _ round: HashRound, abstaining: Set<MemberID>)
        -> HashComparison<MemberID>
    {
        let comparable = round.comparable.filter { $0.hash.hash == own.hash || isUnambiguous(own) }
        // A peer with the same hash but a later revision was restored without this member. It may
        // only have started from the same keys.
        let ahead = comparable.filter {
            $0.hash.hash == own.hash && $0.hash.revision > reader.currentRevision
        }.map(\.peer)
        var comparison = round.comparison(
            with: comparable.filter { !ahead.contains($0.peer) }, abstaining: abstaining)
        for peer in ahead {
            let hasNoVote = peer.isLearner || abstaining.contains(peer.id)
            comparison.add(peer.id, isLearner: hasNoVote, .ahead)
        }
        for (peer, status) in round.statuses {
            let revision = status.header?.revision ?? 0
            let hasNoVote = peer.isLearner || abstaining.contains(peer.id)
            if revision > reader.currentRevision {
                comparison.add(peer.id, isLearner: hasNoVote, .ahead)
            } else if revision < own.revision, status.raftAppliedIndex >= hashedIndex.rawValue {
                comparison.add(peer.id, isLearner: hasNoVote, .behind)
            }
        }
        return comparison
    }

    /// Returns whether every healthy member must have this hash. That is not so at a revision
    /// without keys: there, etcd hashes all compacted records that it still stores, which depend on
    /// its release and on the progress of its compaction.
    private func isUnambiguous(_ hash: HashKVResponse) -> Bool {
        if hash.compactRevision <= 0 { return true }
        var request = RangeRequest(key: [0], rangeEnd: [0])
        request.revision = hash.revision
        request.limit = 1
        request.keysOnly = true
        return (try? reader.range(request, countsAll: false))?.kvs.isEmpty == false
    }
}
