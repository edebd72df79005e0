//  Compares the keys of this member with those of the majority (`--compare-interval`).

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// Runs on every member. One that has started, has received a snapshot, or has not compared for a
/// period proposes an entry, and all members of this program compare their state as of that entry.
/// Reports damage of the database if a majority of the voters contradicts its keys twice in a row.
///
/// A member judges only itself, and raises no alarm, so the cluster continues. A peer that has no
/// comparable hash is asked for its status, which shows whether the same log has led to other
/// revisions there. Differences in users, leases and v2 keys are only logged, because the database
/// of a peer would not correct all of them.
///
/// A database that has come from a peer would only repeat that peer's vote. It has none until a
/// majority without such copies, or all voters, have agreed with it.
package struct KeyComparison: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, catchingUp, asking, confirming
    }

    private enum Verdict {
        case agrees, outvoted, unknown
    }

    package private(set) var wakeAt: Instant?
    private let periodMilliseconds: UInt64
    private let handler: RequestHandler
    private let logger: Logger
    private var phase = Phase.starting
    private var nextRound = Instant(nanoseconds: 0)
    /// The pause after the last round if that had no result; otherwise 0.
    private var retryMilliseconds: UInt64 = 0
    /// The number of snapshots that the member had received when the last round began.
    private var snapshots = 0
    /// Whether the last round with a result has outvoted this member.
    private var wasOutvoted = false
    private var round: HashRound?
    /// The entry of the last round.
    private var comparedIndex = LogIndex(0)
    /// At least the index of the entry that has created the hashed revision.
    private var hashedIndex = LogIndex(0)

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
    }

    /// The longest time from a start, a received snapshot or a lost vote to the next round.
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
            defer { (phase, round) = (.asking, next) }
            return .ask(next.begin(takeRequest(), now: now))
        case (.asking, _):
            if round?.ownHash == nil { hashedIndex = handler.status.committed }
            if let query = round?.take(event, now: now) { return .ask(query) }
            guard round?.ownHash != nil else { return endRound(.unknown, now) }
            phase = .confirming
            return .ask(.replica(.barrier))
        case (.confirming, .reply(.barrier)): return endRound(judge(), now)
        default: return endRound(.unknown, now)
        }
    }

    private mutating func beginRoundIfDue(_ now: Instant) -> CoordinatorStep<Never> {
        let isBegun = !hasNewDatabase && handler.v3.comparisons.latest?.index ?? 0 > comparedIndex
        guard isBegun || now >= nextRound || hasNewDatabase, handler.members.list.count > 1,
            handler.status.leader != .none, handler.status.damage == nil
        else { return sleep(now) }
        if hasNewDatabase { (wasOutvoted, retryMilliseconds) = (false, 0) }
        snapshots = reader.compactionHashes.replacements
        (phase, wakeAt) = (.catchingUp, nil)
        return .ask(.replica(isBegun ? .barrier : .beginComparison))
    }

    private mutating func takeRequest() -> HashKVRequest {
        guard let point = handler.v3.comparisons.latest else { return HashKVRequest() }
        comparedIndex = point.index
        let isCompacted = point.revision <= reader.compactRevision
        return HashKVRequest(
            revision: isCompacted ? 0 : point.revision, comparison: point.index.rawValue)
    }

    private mutating func endRound(_ verdict: Verdict, _ now: Instant) -> CoordinatorStep<Never> {
        if verdict == .unknown {
            // Each round reads the databases of all members.
            retryMilliseconds = min(
                periodMilliseconds, max(pauseMilliseconds, 2 * retryMilliseconds))
        } else {
            (wasOutvoted, retryMilliseconds) = (verdict == .outvoted, 0)
        }
        nextRound = now.advanced(
            byMilliseconds: verdict == .agrees ? periodMilliseconds : retryMilliseconds)
        round = nil
        return sleep(now)
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        phase = .sleeping
        wakeAt = now.advanced(byMilliseconds: pauseMilliseconds)
        return .wait
    }

    /// Logs the result of a round, and reports damage if it confirms the previous one.
    private func judge() -> Verdict {
        guard let round, let own = round.ownHash, !hasNewDatabase else { return .unknown }
        reportOtherParts(own, round)
        let (comparison, revision) = (compare(own, round, abstaining: round.copies), own.revision)
        switch comparison.result {
        case .equal:
            let all = compare(own, round, abstaining: [])
            guard all.hasMajority else { return .unknown }
            if comparison.hasMajority || all.isUnanimous { handler.v3.confirmCopy() }
        case .undecided:
            logger.error(
                "found data inconsistency; no majority shows which member is right",
                metadata: ["revision": "\(revision)"])
            return .unknown
        case .differ(let wrong) where wrong.contains(handler.members.localID):
            logger.error(
                "found data inconsistency; this member differs from the majority",
                metadata: ["revision": "\(revision)", "confirmed": "\(wasOutvoted)"])
            let text = "the keys at revision \(revision) differ from those of the majority"
            let evidence = StorageDamage.Evidence.peers(
                term: handler.status.term.rawValue, index: hashedIndex.rawValue)
            if wasOutvoted {
                handler.status.report(StorageDamage(.database, text, evidence: evidence))
            }
            return .outvoted
        case .differ(let wrong):
            round.logOutvotedPeers(wrong)
            handler.v3.confirmCopy()
        }
        logger.info(
            "the keys agree with those of the majority", metadata: ["revision": "\(revision)"])
        return .agrees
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

    /// Call after the second barrier, when no healthy peer can have reported a later revision than
    /// the current one of this member.
    private func compare(_ own: HashKVResponse, _ round: HashRound, abstaining: Set<MemberID>)
        -> HashComparison<MemberID>
    {
        var comparison = round.comparison(
            with: round.comparable.filter { $0.hash.hash == own.hash || isUnambiguous(own) },
            abstaining: abstaining)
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

    /// Returns whether every healthy member has this hash. At a revision without keys, etcd hashes
    /// all compacted records that it still stores, which depend on its release and its progress.
    private func isUnambiguous(_ hash: HashKVResponse) -> Bool {
        if hash.compactRevision <= 0 { return true }
        var request = RangeRequest(key: [0], rangeEnd: [0])
        (request.revision, request.limit, request.keysOnly) = (hash.revision, 1, true)
        return (try? reader.range(request, countsAll: false))?.kvs.isEmpty == false
    }
}
