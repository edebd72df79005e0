//  Compares the data of this member with that of the majority (Admission.md, "The comparison").

import EtcdAuth
import EtcdMVCC
package import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
package import Logging
import Raft
package import RuntimeCore

/// The one check for data inconsistency, which runs on every member.
///
/// A member begins a round after startup, after it has received a snapshot, and when it has not
/// compared for one period. It proposes an entry, and all members that run etcd-swift compare their
/// state as of that entry. A member also begins a round when a peer that has missed the last round
/// reconnects, because a peer that runs etcd never begins one. And it begins one right after an
/// entry that such a peer may have applied in another way (`DisputeReview`), and when etcd's flags
/// ask for it (`CorruptionChecks`).
///
/// A difference is reported in a log message, and in the member's `Standing`, which decides what
/// follows. Nothing is repaired, because the majority may be wrong, for example when only one
/// member was restored.
///
/// This type decides when a round begins, and reports its result. `ComparisonRound` asks the
/// members, and `ComparisonReadings.verdict` draws the conclusions.
package struct KeyComparison: CoordinatedProcedure {
    /// Only the comparison at startup ends.
    package enum Outcome: Sendable, Hashable {
        case mayStart
        case mustNotStart(String)
    }

    private enum Phase {
        case starting, sleeping, catchingUp
        case comparing(ComparisonRound)
    }

    package private(set) var wakeAt: Instant?
    /// 0 if only `checks` begin rounds. A difference then leads to nothing but their alarm.
    private let periodMilliseconds: UInt64
    private var checks: CorruptionChecks
    /// All members, for the single round before the roles start; otherwise `nil`.
    private var membersAtStartup: [Member]?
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

    /// - Parameter periodMilliseconds: `--compare-interval`.
    package init(
        periodMilliseconds: UInt64, checks: CorruptionChecks = CorruptionChecks(),
        handler: RequestHandler, logger: Logger
    ) {
        self.periodMilliseconds = periodMilliseconds
        self.checks = checks
        self.handler = handler
        self.logger = logger
        disputes = DisputeReview(handler: handler, logger: logger)
        guard periodMilliseconds > 0 else { return }
        differing.outvoted = handler.status.standing.outvoted
        let isUnverified: Bool = handler.v3.lastEntryOfEtcd > 0 && handler.members.list.count > 1
        handler.status.updateStanding { $0.awaitsComparison = isUnverified }
    }

    /// Creates the comparison of the feature gate `InitialCorruptCheck`, which needs no roles.
    ///
    /// - Parameter known: the members according to the applied entries.
    package init(atStartupAmong known: [Member], handler: RequestHandler, logger: Logger) {
        self.init(periodMilliseconds: 0, handler: handler, logger: logger)
        membersAtStartup = known
    }

    /// The longest time from startup or a received snapshot to the next round.
    private var pauseMilliseconds: UInt64 { min(periodMilliseconds, 5_000) }
    private var replacements: Int { handler.v3.reader.compactionHashes.replacements }
    private var hasNewDatabase: Bool { replacements != snapshots }
    private var isBesideEtcd: Bool { !handler.peers.etcdPeers(in: handler.members).isEmpty }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Outcome> {
        // What a difference means depends on the members and on the authentication.
        if !differing.outvoted.isEmpty { publish(differing) }
        switch (phase, event) {
        case (_, .termStarted), (_, .lateResponse): return .wait
        case (.starting, _):
            if membersAtStartup != nil { return compare(at: nil, now) }
            logRefusals(since: [])
            _ = checks.begin(now, handler, logger)
            return sleep(now)
        case (.sleeping, _): return beginRoundIfDue(now)
        case (.catchingUp, .reply(.barrier)):
            let point = periodMilliseconds > 0 ? usablePoint : nil
            comparedIndex = (point ?? handler.v3.comparisons.latest)?.index ?? 0
            return compare(at: point, now)
        case (.catchingUp, _): return endRound(nil, silent: [], now)
        case (.comparing(var round), _):
            switch round.take(event, now: now) {
            case .ask(let query):
                phase = .comparing(round)
                return .ask(query)
            case .end(let readings):
                if let known = membersAtStartup {
                    let objection: String? = CorruptionChecks.objection(
                        to: readings, of: handler.members.localID, hasMembers: !known.isEmpty,
                        logger)
                    return .finish(objection.map { .mustNotStart($0) } ?? .mayStart)
                }
                hashMilliseconds = max(hashMilliseconds, round.hashMilliseconds)
                return endRound(hasNewDatabase ? nil : readings, silent: round.silentPeers, now)
            }
        }
    }

    // MARK: Rounds

    private mutating func beginRoundIfDue(_ now: Instant) -> CoordinatorStep<Outcome> {
        let (compares, isAlone) = (periodMilliseconds > 0, handler.members.list.count <= 1)
        // A member that replays its WAL may list only itself, but does not lead.
        if compares, isAlone, handler.status.raftState == .leader {
            publish(DifferingMembers())
            handler.status.updateStanding { $0.awaitsComparison = false }
            disputes.endRound { _ in .conclusive }
        }
        let isBegun = !hasNewDatabase && handler.v3.comparisons.latest?.index ?? 0 > comparedIndex
        let hasReturned =
            now >= absent.retryAt && absent.peers.contains { handler.peers.activeSince($0) != nil }
        // Any client of etcd can cause disputed entries. They must not make a member read its
        // database for more than about a tenth of the time.
        let earliest = lastDisputedRound?.advanced(byMilliseconds: 10 * hashMilliseconds) ?? now
        let isDisputed = compares && now >= earliest && disputes.hasNewDoubts
        // A compaction may have deleted the only revisions that differ.
        let compaction = handler.v3.reader.compactRevision
        let mayAgree =
            differing.outvoted[.keys]?.contains(handler.members.localID) == true
            && compaction != comparedCompaction && now >= restsUntil
        let isDue: Bool =
            (isBegun || now >= nextRound || hasNewDatabase || hasReturned || isDisputed || mayAgree)
            && compares && !isAlone && handler.status.leader != .none
            && handler.status.corruption == nil
        guard checks.begin(now, handler, logger) || isDue else { return sleep(now) }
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
        let comparesAlone = !compares || isAlone || handler.members.isLocalLearner && isBesideEtcd
        let hasPoint = isBegun && usablePoint != nil
        return .ask(.replica(hasPoint || comparesAlone ? .barrier : .beginComparison))
    }

    /// The latest comparison point, unless it has been compared or precedes a disputed entry.
    private var usablePoint: ComparisonPoint? {
        guard let point = handler.v3.comparisons.latest, point.index > comparedIndex,
            disputes.open.allSatisfy({ $0.entry.index < point.index })
        else { return nil }
        return point
    }

    private mutating func compare(at point: ComparisonPoint?, _ now: Instant)
        -> CoordinatorStep<Outcome>
    {
        precondition(wakeAt == nil, "a timer would interrupt the round")
        var round = ComparisonRound(
            at: point, amongAtStartup: membersAtStartup, handler: handler, logger: logger, now: now)
        round.logsFailures = checks.isRunning || membersAtStartup != nil
        phase = .comparing(round)
        return .ask(round.firstQuery)
    }

    private mutating func endRound(
        _ readings: ComparisonReadings?, silent: [MemberID], _ now: Instant
    ) -> CoordinatorStep<Outcome> {
        checks.end(readings, now, handler, logger)
        guard periodMilliseconds > 0 else { return sleep(now) }
        let isAgreed: Bool = readings.map { conclude($0) } ?? false
        // Retries back off, because each round reads the databases of all members.
        let pause = min(periodMilliseconds, max(pauseMilliseconds, 2 * retryMilliseconds))
        retryMilliseconds = isAgreed && silent.isEmpty ? 0 : pause
        restsUntil = now.advanced(byMilliseconds: max(pauseMilliseconds, 10 * hashMilliseconds))
        handler.status.updateStanding { $0.awaitsComparison = false }
        absent = (silent, now.advanced(byMilliseconds: pause))
        nextRound = now.advanced(byMilliseconds: isAgreed ? periodMilliseconds : pause)
        return sleep(now)
    }

    private mutating func sleep(_ now: Instant) -> CoordinatorStep<Outcome> {
        phase = .sleeping
        let pause: UInt64 = !differing.outvoted.isEmpty ? 200 : isBesideEtcd ? 1_000 : .max
        let poll: Instant = now.advanced(byMilliseconds: min(pauseMilliseconds, pause))
        wakeAt = periodMilliseconds > 0 ? min(poll, checks.wakeAt ?? poll) : checks.wakeAt
        return .wait
    }

    // MARK: Results

    /// Reports the result of a round. Returns whether it needs no retry.
    private mutating func conclude(_ readings: ComparisonReadings) -> Bool {
        let verdict = readings.verdict(after: differing)
        publish(verdict.differing)
        if verdict.confirmsCopy { handler.v3.confirmCopy() }
        for (part, result) in verdict.differences { log(result, in: part, readings) }
        if verdict.agreesWithMajority {
            logger.info(
                "the keys agree with those of the majority",
                metadata: ["revision": "\(readings.own.revision)"])
        }
        disputes.endRound { readings.evidence(for: $0, verdict.differing) }
        return verdict.agreesWithMajority
            && disputes.open.allSatisfy { $0.entry.rule.subject == .other }
    }

    private mutating func publish(_ new: DifferingMembers) {
        precondition(periodMilliseconds > 0, "no round would end the difference")
        let (members, before) = (handler.members.list, handler.status.refusedServices)
        let isAuthEnabled: Bool = handler.v3.auth.isEnabled
        differing = new
        handler.status.updateStanding {
            $0.suspects = new.suspects
            $0.outvoted = new.outvoted
            $0.learners = members.filter(\.isLearner).map(\.id)
            $0.voterCount = members.count - $0.learners.count
            $0.isAuthEnabled = isAuthEnabled
        }
        logRefusals(since: before)
    }

    /// Logs the services that this member has begun or ceased to refuse.
    private func logRefusals(since before: [Duty]) {
        for (duty, name) in Duty.services {
            if case .differs(let part)? = handler.status.refusal(of: duty) {
                if before.contains(duty) { continue }
                logger.error(
                    "serving no \(name) until this member's data agrees with that of a majority",
                    metadata: [
                        "part": "\(part.rawValue)",
                        "see": "troubleshooting.md#this-member-is-outvoted",
                    ])
            } else if before.contains(duty) {
                logger.info("serving \(name) again")
            }
        }
    }

    private func log(
        _ result: ComparisonVerdict.Result, in part: DataPart, _ readings: ComparisonReadings
    ) {
        let wrong: [MemberID] =
            result == .undecided ? differing.suspects[part] ?? [] : result.minority
        func name(_ id: MemberID) -> String { handler.members.member(id)?.name ?? "\(id)" }
        var metadata: Logger.Metadata = [
            "part": "\(part.rawValue)", "revision": "\(readings.own.revision)",
            "member-ids": "\(wrong)", "members": "\(wrong.map(name).joined(separator: ","))",
            "recommended": "\(isBesideEtcd ? DataPart.cureBesideEtcd : part.cure)",
        ]
        var summary: String =
            result == .undecided
            ? "no majority shows which member is right"
            : wrong.contains(readings.local.id)
                ? "this member differs from the majority" : "other members differ from the majority"
        if part == .authRevision {
            summary = "the auth revisions differ"
            let values: [String] = readings.members.sorted { $0.id < $1.id }.compactMap { member in
                member.authRevision.map { "\(name(member.id))=\($0)" }
            }
            metadata["auth-revisions"] = "\(values.joined(separator: ","))"
        }
        logger.error("found data inconsistency; \(summary)", metadata: metadata)
    }
}
