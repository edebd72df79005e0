//  etcd's corruption checks (Protocol/operations.md 5.1), as uses of the one comparison.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Says when etcd's flags ask a leader for a round of `KeyComparison`, and raises the CORRUPT alarm
/// after it. As in etcd, only the v3 keys count, and every voter has a vote.
package struct CorruptionChecks: Sendable {
    /// The schedule of one flag.
    private struct Check: Sendable {
        /// 0 turns the check off.
        let periodMilliseconds: UInt64
        var dueAt: Instant?
        /// Whether the present round is for this check.
        var isRunning: Bool = false

        /// Returns whether the check is due. The first one is due a period after the first call.
        mutating func isDue(_ now: Instant) -> Bool {
            precondition(!isRunning, "the last round has not ended")
            guard periodMilliseconds > 0, dueAt ?? now <= now else { return false }
            return exchange(&dueAt, with: now.advanced(byMilliseconds: periodMilliseconds)) != nil
        }

        /// Returns whether the round was for this check, and then begins its pause.
        mutating func end(_ now: Instant) -> Bool {
            if isRunning { dueAt = now.advanced(byMilliseconds: periodMilliseconds) }
            return exchange(&isRunning, with: false)
        }
    }

    private var periodic: Check
    private var afterCompaction: Check
    /// The latest compaction after which a round has found no difference.
    private var checkedCompaction: Int64 = 0

    /// - Parameters:
    ///   - periodMilliseconds: `--corrupt-check-time`.
    ///   - compactionMilliseconds: `--compact-hash-check-time`, or 0 without its feature gate.
    package init(periodMilliseconds: UInt64 = 0, compactionMilliseconds: UInt64 = 0) {
        periodic = Check(periodMilliseconds: periodMilliseconds)
        afterCompaction = Check(periodMilliseconds: compactionMilliseconds)
    }

    var wakeAt: Instant? { [periodic.dueAt, afterCompaction.dueAt].compactMap(\.self).min() }

    /// Whether the present round is for one of the checks.
    var isRunning: Bool { periodic.isRunning || afterCompaction.isRunning }

    /// Returns whether a round must begin now. If so, call `end` after it.
    mutating func begin(_ now: Instant, _ handler: RequestHandler, _ logger: Logger) -> Bool {
        let leads: Bool = handler.status.raftState == .leader
        periodic.isRunning = periodic.isDue(now) && leads
        if afterCompaction.isDue(now), leads {
            logger.info(
                "starting compact hash check",
                metadata: ["local-member-id": "\(handler.members.localID)"])
            afterCompaction.isRunning = handler.v3.reader.compactRevision > checkedCompaction
            if !afterCompaction.isRunning { logFinish(hashes: 0, logger) }
        }
        return isRunning
    }

    /// Takes the result of any round; `nil` if it has failed.
    mutating func end(
        _ readings: ComparisonReadings?, _ now: Instant, _ handler: RequestHandler, _ logger: Logger
    ) {
        let (isPeriodic, isForCompaction) = (periodic.end(now), afterCompaction.end(now))
        guard isPeriodic || isForCompaction, let readings else { return }
        let corrupt: [MemberID] =
            switch readings.keysByAllVoters {
            case .equal: []
            case .differ(let wrong): wrong
            case .undecided: [.none]
            }
        if isForCompaction { endCompactionCheck(readings, isEqual: corrupt.isEmpty, logger) }
        let hashes: [String] = readings.members.filter(\.isComparable).map {
            "\($0.id) has \($0.hash?.hash ?? 0)"
        }
        // If a proposal is lost, the next check raises the alarm again.
        for member in corrupt {
            logger.error(
                "found data inconsistency; raising the alarm",
                metadata: [
                    "member-id": "\(member)",
                    "reason":
                        "at revision \(readings.own.revision), \(hashes.joined(separator: ", "))",
                ])
            let request = AlarmRequest(
                action: .activate, memberID: member.rawValue, alarm: .corrupt)
            _ = handler.proposer.propose(.alarm(request), CallContext(), nil)
        }
    }

    private mutating func endCompactionCheck(
        _ readings: ComparisonReadings, isEqual: Bool, _ logger: Logger
    ) {
        let (own, compared) = (readings.own, readings.peers.filter(\.isComparable))
        guard isEqual else {
            for peer in compared where peer.hash?.hash != own.hash {
                logger.error(
                    "Detected compaction hash mismatch",
                    metadata: [
                        "leader-id": "\(readings.local.id)", "leader-revision": "\(own.revision)",
                        "leader-compact-revision": "\(own.compactRevision)",
                        "leader-hash": "\(own.hash)", "peer-hash": "\(peer.hash?.hash ?? 0)",
                        "peer-id": "\(peer.id)",
                    ])
            }
            return
        }
        // A peer that is down must not make the others read their keys in each period.
        checkedCompaction = own.compactRevision
        var metadata: Logger.Metadata = [
            "number-of-peers-checked": "\(compared.count)", "revision": "\(own.compactRevision)",
        ]
        if compared.count == readings.peers.count {
            logger.info("successfully checked hash on whole cluster", metadata: metadata)
        } else {
            metadata["number-of-peers"] = "\(readings.peers.count)"
            logger.warning(
                "skipped revision in compaction hash check; was not able to check all peers",
                metadata: metadata)
        }
        logFinish(hashes: 1, logger)
    }

    private func logFinish(hashes: Int, _ logger: Logger) {
        logger.info(
            "finished compaction hash check", metadata: ["number-of-hashes-checked": "\(hashes)"])
    }

    /// Concludes the check of the feature gate `InitialCorruptCheck`. Returns why the member must
    /// not start: a peer has another hash, and no majority has this member's.
    ///
    /// - Parameter hasMembers: false if the member's WAL names no member yet.
    static func objection(
        to readings: ComparisonReadings?, of id: MemberID, hasMembers: Bool, _ logger: Logger
    ) -> String? {
        guard let readings else {
            return "\(id) cannot compute the hash of its keys, which the initial corruption check "
                + "compares with those of peers"
        }
        let (found, revision) = ("\(id) found data inconsistency with peers", readings.own.revision)
        switch readings.keysByAllVoters {
        case .equal: break
        case .differ(let wrong) where wrong.contains(id):
            return "\(found): a majority has another hash at revision \(revision). Check which "
                + "members have the right keys; see troubleshooting.md#found-data-inconsistency"
        case .differ(let wrong):
            logger.error(
                "found data inconsistency; other members differ from the majority",
                metadata: ["member-ids": "\(wrong)", "revision": "\(revision)"])
        case .undecided:
            return "\(found): the hashes at revision \(revision) differ, and no majority shows "
                + "which is right. Keep all data directories, and start this member again when the "
                + "other members are running"
        }
        var metadata: Logger.Metadata = ["local-member-id": "\(id)"]
        if readings.peers.contains(where: \.isComparable) || readings.peers.isEmpty && hasMembers {
            logger.info("initial corruption checking passed; no corruption", metadata: metadata)
        } else {
            metadata["peers"] = "\(readings.peers.count)"
            metadata["revision"] = "\(revision)"
            logger.warning(
                "initial corruption check incomplete; no peer returned a comparable hash",
                metadata: metadata)
        }
        return nil
    }
}
