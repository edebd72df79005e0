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
/// reconnects, because a peer that runs etcd never begins one. And it begins one right
/// after an entry that such a peer may have applied in another way (`DisputeReview`).
///
/// A difference is reported in a log message and in `ReplicaStatus.differingMembers`. A member that
/// a majority contradicts is *outvoted*, and serves no keys (`ReplicaStatus.isOutvoted`). Nothing
/// is repaired, because the majority may be wrong, for example when only one member was restored.
///
/// This type decides when a round begins, and reports its result. `ComparisonRound` asks the
/// members, and `ComparisonReadings.verdict` draws the conclusions.
package struct KeyComparison: CoordinatedProcedure {
    package typealias Outcome = Never

    private enum Phase {
        case starting, sleeping, catchingUp
        case comparing(ComparisonRound)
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
    /// The index of the entry at which the last round has compared the state.
    private var comparedIndex = LogIndex(0)
    private var disputes: DisputeReview
    /// The longest time that this member has needed for its hash.
    private var hashMilliseconds: UInt64 = 0
    /// When a disputed entry has last begun a round.
    private var lastDisputedRound: Instant?
    /// The revision of the last compaction when the last round began.
    private var comparedCompaction: Int64 = 0
    /// Until then a compaction begins no round, so that the member rests longer than it reads.
    private var restsUntil = Instant(nanoseconds: 0)
    private var differing = DifferingMembers()

    package init(periodMilliseconds: UInt64, handler: RequestHandler, logger: Logger) {
        self.periodMilliseconds = periodMilliseconds
        self.handler = handler
        self.logger = logger
        disputes = DisputeReview(handler: handler, logger: logger)
        differing.outvoted = handler.status.outvotedMembers
        handler.status.awaitsComparison =
            handler.v3.lastEntryOfEtcd > 0 && handler.members.list.count > 1
    }

    /// The longest time from startup or a received snapshot to the next round.
    private var pauseMilliseconds: UInt64 { min(periodMilliseconds, 5_000) }
    private var replacements: Int { handler.v3.reader.compactionHashes.replacements }
    private var hasNewDatabase: Bool { replacements != snapshots }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Never> {
        switch (phase, event) {
        case (_, .termStarted), (_, .lateResponse): return .wait
        case (.starting, _):
            if handler.status.isOutvoted { logRefusal() }
            return sleep(now)
        case (.sleeping, _): return beginRoundIfDue(now)
        case (.catchingUp, .reply(.barrier)):
            let point = usablePoint
            comparedIndex = (point ?? handler.v3.comparisons.latest)?.index ?? 0
            let begun = ComparisonRound.begin(at: point, handler: handler, logger: logger, now: now)
            phase = .comparing(begun.round)
            return .ask(begun.query)
        case (.catchingUp, _): return endRound(isAgreed: false, silent: [], now)
        case (.comparing(var round), _):
            switch round.take(event, now: now) {
            case .ask(let query):
                phase = .comparing(round)
                return .ask(query)
            case .end(let readings):
                hashMilliseconds = max(hashMilliseconds, round.hashMilliseconds)
                var isAgreed = false
                if let readings, !hasNewDatabase { isAgreed = conclude(readings) }
                return endRound(isAgreed: isAgreed, silent: round.silentPeers, now)
            }
        }
    }

    private mutating func beginRoundIfDue(_ now: Instant) -> CoordinatorStep<Never> {
        // A member that replays its WAL may list only itself, but does not lead.
        if handler.members.list.count == 1, handler.status.raftState == .leader {
            publish(DifferingMembers())
            handler.status.awaitsComparison = false
            disputes.endRound { _ in .conclusive }
        }
        let isBegun = !hasNewDatabase && handler.v3.comparisons.latest?.index ?? 0 > comparedIndex
        let hasReturned =
            now >= absent.retryAt && absent.peers.contains { handler.peers.activeSince($0) != nil }
        // Any client of etcd can cause disputed entries. They must not make a member read its
        // database for more than about a tenth of the time.
        let earliest = lastDisputedRound?.advanced(byMilliseconds: 10 * hashMilliseconds) ?? now
        let isDisputed = now >= earliest && disputes.hasNewDoubts
        // A compaction may have deleted the only revisions that differ.
        let compaction = handler.v3.reader.compactRevision
        let mayAgree =
            handler.status.isOutvoted && compaction != comparedCompaction && now >= restsUntil
        guard
            isBegun || now >= nextRound || hasNewDatabase || hasReturned || isDisputed || mayAgree,
            handler.members.list.count > 1,
            handler.status.leader != .none, handler.status.corruption == nil
        else { return sleep(now) }
        if hasNewDatabase || isDisputed { retryMilliseconds = 0 }
        snapshots = replacements
        comparedCompaction = compaction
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

    private mutating func endRound(isAgreed: Bool, silent: [MemberID], _ now: Instant)
        -> CoordinatorStep<Never>
    {
        // Retries back off, because each round reads the databases of all members.
        let pause = min(periodMilliseconds, max(pauseMilliseconds, 2 * retryMilliseconds))
        retryMilliseconds = isAgreed && silent.isEmpty ? 0 : pause
        restsUntil = now.advanced(byMilliseconds: max(pauseMilliseconds, 10 * hashMilliseconds))
        handler.status.awaitsComparison = false
        absent = (silent, now.advanced(byMilliseconds: pause))
        nextRound = now.advanced(byMilliseconds: isAgreed ? periodMilliseconds : pause)
        return sleep(now)
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Never> {
        phase = .sleeping
        let pause: UInt64 = handler.status.isOutvoted ? 200 : isBesideEtcd ? 1_000 : .max
        wakeAt = now.advanced(byMilliseconds: min(pauseMilliseconds, pause))
        return .wait
    }

    /// Reports the result of a round. Returns whether it needs no retry.
    private mutating func conclude(_ readings: ComparisonReadings) -> Bool {
        let verdict = readings.verdict(after: differing)
        publish(verdict.differing)
        if verdict.confirmsCopy { handler.v3.confirmCopy() }
        log(verdict, of: readings)
        disputes.endRound { readings.evidence(for: $0, verdict.differing) }
        return verdict.agreesWithMajority && differing.keys.isEmpty && differing.outvoted.isEmpty
            && disputes.open.allSatisfy { $0.entry.rule.subject == .other }
    }

    private mutating func publish(_ new: DifferingMembers) {
        let status = handler.status
        let wasOutvoted = status.isOutvoted
        differing = new
        status.differingMembers = Set(new.all + new.outvoted).sorted()
        status.publish(outvoted: new.outvoted, local: handler.members.localID)
        if status.isOutvoted, !wasOutvoted { logRefusal() }
        if wasOutvoted, !status.isOutvoted { logger.info("serving keys again") }
    }

    private func logRefusal() {
        logger.error(
            "serving no keys until this member's data agrees with that of a majority",
            metadata: ["see": "troubleshooting.md#this-member-is-outvoted"])
    }

    private func log(_ verdict: ComparisonVerdict, of readings: ComparisonReadings) {
        for (name, result) in verdict.otherParts where result != .equal {
            var metadata: Logger.Metadata = ["part": "\(name)", "index": "\(comparedIndex)"]
            if case .differ(let wrong) = result { metadata["member-ids"] = "\(wrong)" }
            logger.error("found data inconsistency beside the v3 keys", metadata: metadata)
        }
        if verdict.authRevision != .equal {
            let values = handler.members.list.compactMap { member in
                readings.members.first { $0.id == member.id }?.authRevision
                    .map { "\(member.name)=\($0)" }
            }
            report(
                differing.authRevision, "the auth revisions differ",
                ["auth-revisions": "\(values.joined(separator: ","))"])
        }
        let revision: Logger.Metadata = ["revision": "\(readings.own.revision)"]
        switch verdict.keys {
        case .equal where verdict.agreesWithMajority:
            logger.info("the keys agree with those of the majority", metadata: revision)
        case .equal: break
        case .undecided: report(differing.keys, "no majority shows which member is right", revision)
        case .differ(let wrong) where wrong.contains(readings.local.id):
            report(wrong, "this member differs from the majority", revision)
        case .differ(let wrong): report(wrong, "other members differ from the majority", revision)
        }
    }

    private func report(_ wrong: [MemberID], _ summary: String, _ details: Logger.Metadata) {
        let names = wrong.compactMap { handler.members.member($0)?.name }
        var metadata = details
        metadata["member-ids"] = "\(wrong)"
        metadata["members"] = "\(names.joined(separator: ","))"
        metadata["recommended"] = isBesideEtcd ? Self.choicesBesideEtcd : Self.choices
        logger.error("found data inconsistency; \(summary)", metadata: metadata)
    }
}
