//  Compares the keys of this member with those of the majority (`--compare-interval`).

import EtcdAuth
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
/// reconnects, because a peer that runs etcd never begins one. And it begins one right
/// after an entry that such a peer may have applied in another way (`DisputeReview`).
///
/// A difference is only reported, in a log message and in `ReplicaStatus.differingMembers`. Nothing
/// is repaired, because the majority may be wrong, for example when only one member was restored. A
/// peer without a comparable hash is asked for its status, which shows whether the same entries
/// have led to other revisions there. Another auth revision counts like other keys, because
/// members reject writes that carry a lower one. Differences in users, leases and v2 keys are only
/// logged.
///
/// Each member's hash counts as a vote. A database that was copied from a peer would only repeat
/// that peer's vote, so it has no vote until it is confirmed. It is confirmed when it agrees with
/// all voters, or with a majority in which copied databases are not counted.
package struct KeyComparison: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, catchingUp, asking, askingEtcd, confirming
    }

    private static let choices: Logger.MetadataValue = """
        nothing is repaired automatically, because the majority may be wrong. Read the keys from \
        each member with --consistency=s. If the majority is right, stop each member that \
        differs, and run `etcd-swift recover --from peers --data-dir DIRECTORY` on it to replace \
        its keys; otherwise see troubleshooting.md#corruption-and-data-inconsistency
        """
    /// A leader that runs etcd may let a member that rejoins replay the Raft log, and differ again.
    private static let choicesBesideEtcd: Logger.MetadataValue = """
        nothing is repaired automatically. Releases of etcd apply some entries differently, and \
        further writes may reach only some members; follow migration.md#members-have-diverged now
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
    /// This member's auth revision at the compared entry, in the form of `ComparisonPoint.parts`.
    private var authRevision: UInt32 = 0
    /// The peers that run etcd and have yet to respond in this round. The first is being asked.
    private var etcdPeers: ArraySlice<Member> = []
    /// The revisions of the peers that run etcd, each read after it had applied `hashedIndex`.
    private var revisions: [MemberID: PeerRevisions] = [:]
    private var disputes: DisputeReview
    private var hashBegan = Instant(nanoseconds: 0)
    /// The longest time that this member has needed for its hash.
    private var hashMilliseconds: UInt64 = 0
    /// When a disputed entry has last begun a round.
    private var lastDisputedRound: Instant?
    private var differing: (keys: [MemberID], auth: [MemberID]) = ([], []) {
        didSet { handler.status.differingMembers = Set(differing.keys + differing.auth).sorted() }
    }

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
        disputes = DisputeReview(handler: handler, logger: logger)
    }

    /// The longest time from startup or a received snapshot to the next round.
    private var pauseMilliseconds: UInt64 { min(periodMilliseconds, 5_000) }
    private var reader: StoreReader { handler.v3.reader }
    private var hasNewDatabase: Bool { reader.compactionHashes.replacements != snapshots }
    private var currentAuthRevision: UInt32 { UInt32(truncatingIfNeeded: handler.v3.auth.revision) }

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
            hashBegan = now
            return .ask(next.begin(takeRequest(), now: now))
        case (.asking, _):
            if round?.ownHash == nil { noteOwnHash(now) }
            if let query = round?.take(event, now: now) { return .ask(query) }
            guard round?.ownHash != nil else { return endRound(areEqual: false, now) }
            etcdPeers = handler.peers.etcdPeers(in: handler.members).map(\.member)[...]
            revisions = [:]
            return askNextEtcdPeer()
        case (.askingEtcd, .response(let response)):
            let peer = etcdPeers.removeFirst()
            if case .revisions(let found) = response { revisions[peer.id] = found }
            return askNextEtcdPeer()
        case (.confirming, .reply(.barrier)): return endRound(areEqual: judge(), now)
        default: return endRound(areEqual: false, now)
        }
    }

    private mutating func beginRoundIfDue(_ now: Instant) -> CoordinatorStep<Never> {
        if handler.members.list.count == 1 {
            differing = ([], [])
            disputes.endRound { _ in .conclusive }
        }
        let isBegun = !hasNewDatabase && handler.v3.comparisons.latest?.index ?? 0 > comparedIndex
        let hasReturned =
            now >= absent.retryAt && absent.peers.contains { handler.peers.activeSince($0) != nil }
        // Any client of etcd can cause disputed entries. They must not make a member read its
        // database for more than about a tenth of the time.
        let earliest = lastDisputedRound?.advanced(byMilliseconds: 10 * hashMilliseconds) ?? now
        let isDisputed = now >= earliest && disputes.hasNewDoubts
        guard isBegun || now >= nextRound || hasNewDatabase || hasReturned || isDisputed,
            handler.members.list.count > 1,
            handler.status.leader != .none, handler.status.corruption == nil
        else { return sleep(now) }
        if hasNewDatabase || isDisputed { retryMilliseconds = 0 }
        snapshots = reader.compactionHashes.replacements
        phase = .catchingUp
        wakeAt = nil
        if isDisputed {
            lastDisputedRound = now
            disputes.takeNewEntries()
        }
        // A learner cannot propose, and among members of etcd nobody else begins a round.
        let comparesAlone = handler.members.isLocalLearner && isBesideEtcd
        let hasPoint = isBegun && usablePoint != nil
        return .ask(.replica(hasPoint || comparesAlone ? .barrier : .beginComparison))
    }

    private var isBesideEtcd: Bool { !handler.peers.etcdPeers(in: handler.members).isEmpty }

    /// The latest comparison point, unless it has been compared or precedes a disputed entry.
    private var usablePoint: ComparisonPoint? {
        guard let point = handler.v3.comparisons.latest, point.index > comparedIndex,
            disputes.open.allSatisfy({ $0.entry.index < point.index })
        else { return nil }
        return point
    }

    private mutating func takeRequest() -> HashKVRequest {
        let point = usablePoint
        authRevision = point?.parts[ComparisonPoint.authRevisionPart] ?? currentAuthRevision
        comparedIndex = (point ?? handler.v3.comparisons.latest)?.index ?? 0
        guard let point else { return HashKVRequest() }
        let isCompacted = point.revision <= reader.compactRevision
        return HashKVRequest(
            revision: isCompacted ? 0 : point.revision, comparison: point.index.rawValue)
    }

    private mutating func noteOwnHash(_ now: Instant) {
        hashedIndex = handler.status.committed
        hashMilliseconds = max(hashMilliseconds, now.nanoseconds(since: hashBegan) / 1_000_000)
    }

    private mutating func askNextEtcdPeer() -> CoordinatorStep<Never> {
        guard let peer = etcdPeers.first else {
            phase = .confirming
            return .ask(.replica(.barrier))
        }
        phase = .askingEtcd
        return .ask(.peer(.revisions(of: peer, after: hashedIndex)))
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
        wakeAt = now.advanced(byMilliseconds: min(pauseMilliseconds, isBesideEtcd ? 1_000 : .max))
        return .wait
    }

    /// Reports the result of a round. Returns whether a majority has taken part and no member
    /// differs.
    private mutating func judge() -> Bool {
        guard let round, let own = round.ownHash, !hasNewDatabase else { return false }
        reportOtherParts(own, round)
        let authRevisions = authRevisions(in: round)
        judgeAuthRevisions(authRevisions)
        let keysAgree = judgeKeys(own, round)
        disputes.endRound { [self] doubt in
            switch doubt.entry.rule.subject {
            case .keys: evidence(ofKeysAfter: doubt, own, round)
            case .authRevision: authRevisions[doubt.peer.id] == nil ? .missing : .conclusive
            case .other: .missing
            }
        }
        return keysAgree
            && disputes.open.allSatisfy { $0.entry.rule.subject == .other }
    }

    /// Returns what the round shows about the keys of a peer after a disputed entry, which one side
    /// may have written and the other not.
    ///
    /// An equal hash says nothing unless it covers a later revision. Even then it is no proof: if
    /// clients repeat one put, a member that has missed it has the same keys at each revision.
    private func evidence(
        ofKeysAfter doubt: DisputeReview.Doubt, _ own: HashKVResponse, _ round: HashRound
    ) -> DisputeReview.Evidence {
        let peer = doubt.peer.id
        if differing.keys.contains(peer) || differing.keys.contains(handler.members.localID) {
            return .conclusive
        }
        if own.revision == reader.currentRevision, own.revision == revisions[peer]?.keys {
            return .conclusive
        }
        let hash = round.comparable.first { $0.peer.id == peer }?.hash.hash
        return hash == own.hash && own.revision > doubt.entry.revision ? .partial : .missing
    }

    /// Returns the auth revisions of the members at the compared entry, as far as they are known.
    /// etcd tells only its latest one, which is of use if this member's has not changed meanwhile.
    private func authRevisions(in round: HashRound) -> [MemberID: UInt32] {
        var found = [handler.members.localID: authRevision]
        for (peer, hash) in round.responses {
            found[peer.id] = hash.parts[ComparisonPoint.authRevisionPart]
        }
        guard authRevision == currentAuthRevision else { return found }
        for (peer, latest) in revisions {
            found[peer] = latest.auth.map { UInt32(truncatingIfNeeded: $0) }
        }
        return found
    }

    private mutating func judgeAuthRevisions(_ found: [MemberID: UInt32]) {
        let members = handler.members.list
        var comparison = HashComparison<MemberID>(voters: members.count { !$0.isLearner })
        var values: [String] = []
        for member in members {
            guard let value = found[member.id] else { continue }
            comparison.add(member.id, isLearner: member.isLearner, .hash(value))
            values.append("\(member.name)=\(value)")
        }
        switch comparison.result {
        case .equal:
            // A member that could not be compared this time may still differ.
            let open = members.map(\.id).filter { found[$0] == nil }
            if comparison.hasMajority { differing.auth.removeAll { !open.contains($0) } }
            return
        case .undecided: differing.auth = found.keys.sorted()
        case .differ(let wrong): differing.auth = wrong
        }
        report(
            differing.auth, "the auth revisions differ",
            ["auth-revisions": "\(values.joined(separator: ","))"])
    }

    private mutating func judgeKeys(_ own: HashKVResponse, _ round: HashRound) -> Bool {
        let localID = handler.members.localID
        let comparison = compare(own, round, abstaining: round.copies)
        switch comparison.result {
        case .equal:
            let all = compare(own, round, abstaining: [])
            guard all.hasMajority else { return false }
            if comparison.hasMajority || all.isUnanimous { handler.v3.confirmCopy() }
            // A member that could not be compared this time may still differ.
            let open = Set(round.peers.map(\.id)).subtracting(round.comparable.map(\.peer.id))
            differing.keys.removeAll { !open.contains($0) }
            guard differing.auth.isEmpty else { return false }
            logger.info(
                "the keys agree with those of the majority",
                metadata: ["revision": "\(own.revision)"])
            return differing.keys.isEmpty
        case .undecided:
            let compared =
                [localID] + round.comparable.map(\.peer.id) + round.statuses.map(\.peer.id)
                + revisions.keys
            report(
                Set(compared).sorted(), "no majority shows which member is right", at: own.revision)
        case .differ(let wrong) where wrong.contains(localID):
            report(wrong, "this member differs from the majority", at: own.revision)
        case .differ(let wrong):
            report(wrong, "other members differ from the majority", at: own.revision)
            handler.v3.confirmCopy()
        }
        return false
    }

    private mutating func report(_ wrong: [MemberID], _ summary: String, at revision: Int64) {
        differing.keys = wrong
        report(wrong, summary, ["revision": "\(revision)"])
    }

    private func report(_ wrong: [MemberID], _ summary: String, _ details: Logger.Metadata) {
        let names = wrong.compactMap { handler.members.member($0)?.name }
        var metadata = details
        metadata["member-ids"] = "\(wrong)"
        metadata["members"] = "\(names.joined(separator: ","))"
        metadata["recommended"] = isBesideEtcd ? Self.choicesBesideEtcd : Self.choices
        logger.error("found data inconsistency; \(summary)", metadata: metadata)
    }

    private func reportOtherParts(_ own: HashKVResponse, _ round: HashRound) {
        for name in own.parts.keys.sorted() where name != ComparisonPoint.authRevisionPart {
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
            let revision = max($0.hash.revision, revisions[$0.peer.id]?.keys ?? 0)
            return $0.hash.hash == own.hash && revision > reader.currentRevision
        }.map(\.peer)
        var comparison = round.comparison(
            with: comparable.filter { !ahead.contains($0.peer) }, abstaining: abstaining)
        for peer in ahead {
            let hasNoVote = peer.isLearner || abstaining.contains(peer.id)
            comparison.add(peer.id, isLearner: hasNoVote, .ahead)
        }
        for peer in round.peers where !comparable.contains(where: { $0.peer.id == peer.id }) {
            let status = round.statuses.first { $0.peer.id == peer.id }?.status
            guard let revision = status?.header?.revision ?? revisions[peer.id]?.keys,
                let applied = status?.raftAppliedIndex ?? revisions[peer.id]?.applied.rawValue
            else { continue }
            let hasNoVote = peer.isLearner || abstaining.contains(peer.id)
            if revision > reader.currentRevision {
                comparison.add(peer.id, isLearner: hasNoVote, .ahead)
            } else if revision < own.revision, applied >= hashedIndex.rawValue {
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
