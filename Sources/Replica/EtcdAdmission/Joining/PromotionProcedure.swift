//  The decisions that turn a learner that has added itself to a cluster into a voter.

package import EtcdDataDirectory
import EtcdMembership
package import EtcdProto
import EtcdReplica
import Logging
package import Raft
package import RuntimeCore

/// A state machine that waits until this learner has caught up, and then executes the steps of
/// `PromotionPlan`. After a restart it begins again, if the member is still a learner.
///
/// It finishes when the member is a voter, or has caught up and is to remain a learner.
package struct PromotionProcedure: Procedure {
    package typealias Step = ProcedureStep<Query, Void>

    package enum Query: Sendable {
        /// Connect to the first of `Newcomer.endpoints`, which receives all later requests.
        /// Response: `done`.
        case connect(attempt: Int, known: [String])
        /// Request the status of a voter. Response: `status`.
        case status
        /// Read the member list, the leader and the traffic of each member. Response: `survey`.
        case survey
        /// Remove the lost member from the cluster. Response: `done`.
        case remove(MemberID)
        /// Promote this learner to a voter. Response: `done`.
        case promote(MemberID)
        /// Report that the member is still catching up after this many seconds. No response.
        case progress(applied: LogIndex, StatusResponse, seconds: Int)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        case status(StatusResponse)
        case survey(JoinSurvey)
        /// The error, with advice.
        case failed(String, Situation)
    }

    private enum Phase {
        case starting, disconnected, connecting
        case catchingUp(CatchUp, seconds: Int)
        /// Connects again after catching up, because the leader may have changed meanwhile.
        case reconnecting
        case surveying(PromotionPlan)
        case removing(Member, PromotionPlan)
        case promoting
    }

    private static let pauseMilliseconds: UInt64 = 1_000
    private static let pauseAfterFailureMilliseconds: UInt64 = 4_000

    package private(set) var wakeAt: Instant?

    private let member: LocalMember
    private let replica: Replica
    private let peers: any PeerConnectivity
    private var newcomer: Newcomer
    private var phase = Phase.starting
    private var failures = 0
    /// The reason that was logged last, and when it is due again.
    private var reminder: (reason: String, due: Instant)?

    /// Returns `nil` unless the member has added itself to the cluster. Its files must be open.
    package init?(_ member: LocalMember) {
        let settings = member.settings
        let rejoin = member.disk.record.rejoin
        let joins = settings.joins || settings.clusterState == .auto
        guard let opened = member.opened,
            joins && member.disk.record.hasAddedItself || rejoin != nil
        else { return nil }
        self.member = member
        replica = opened.replica
        peers = opened.peers
        newcomer = settings.newcomer
        if let rejoin {
            newcomer.promotes =
                !rejoin.isLearner || rejoin.hadAddedItself && joins && newcomer.promotes
        }
    }

    private var local: MemberID { replica.members.localID }
    private var logger: Logger { member.logger }

    /// The recorded replacement, if it still applies.
    private var replacement: Replacement? {
        let record = member.disk.record
        guard let replacement = record.replacement else { return nil }
        if member.settings.joins, record.rejoin == nil {
            return replacement.setting == newcomer.replaces ? replacement : nil
        }
        // This member replaces its own former ID. No other member competes for that place, so the
        // replacement is done once that ID is removed, even if the cluster has grown.
        return replica.members.isRemoved(replacement.lost) ? nil : replacement
    }

    private func finish() -> Step {
        // If this write fails, the old record does no harm, because a removed ID is never used
        // again.
        try? member.disk.update {
            $0.rejoin = nil
            $0.replacement = nil
            // A later start with `--auto-promote-learners` may still promote it.
            $0.hasAddedItself =
                $0.hasAddedItself && !newcomer.promotes && replica.members.isLocalLearner
        }
        member.status.withLock { $0.promotionSituation = nil }
        return .finish(())
    }

    package mutating func run(_ event: Event, now: Instant) -> Step {
        wakeAt = nil
        switch (phase, event) {
        case (.starting, .wake): pause(.disconnected, at: now)
        case (.disconnected, .wake): return unlessVoter(connection, .connecting)
        case (.catchingUp, .wake): return unlessVoter(.status, phase)
        case (.surveying, .wake): return unlessVoter(.survey, phase)
        case (.connecting, .done):
            return unlessVoter(.status, .catchingUp(CatchUp(), seconds: 0))
        case (.catchingUp(var catchUp, let seconds), .status(let cluster)):
            let applied = replica.status.applied
            let hasCaughtUp = catchUp.check(
                applied: applied, committed: LogIndex(cluster.raftIndex))
            if hasCaughtUp, replica.members.local?.isStarted == true {
                return unlessVoter(connection, .reconnecting)
            }
            pause(.catchingUp(catchUp, seconds: seconds + 1), at: now)
            return .ask(.progress(applied: applied, cluster, seconds: seconds + 1))
        case (.reconnecting, .done):
            if newcomer.promotes {
                let plan = PromotionPlan(
                    local: local, replacement: replacement,
                    electionMilliseconds: newcomer.electionMilliseconds)
                return unlessVoter(.survey, .surveying(plan))
            }
            logger.info(
                "caught up with the cluster; remaining a learner",
                metadata: ["to-promote": "etcdctl member promote \(local)"])
            return finish()
        case (.surveying(var plan), .survey(let survey)):
            guard survey.cluster.clusterID == replica.members.clusterID else {
                return run(
                    .failed("--join has a client URL of another cluster", .wrongSettings), now: now)
            }
            switch plan.nextStep(survey) {
            case .wait(let reason):
                warn(reason, .wrongSettings, at: now)
                pause(.surveying(plan), at: now)
            case .remove(let lost):
                phase = .removing(lost, plan)
                return .ask(.remove(lost.id))
            case .promote:
                phase = .promoting
                return .ask(.promote(local))
            }
        case (.removing(let lost, let plan), .done):
            logger.info(
                "removed the lost member",
                metadata: ["removed-member-id": "\(lost.id)", "name": "\(lost.name)"])
            return unlessVoter(.survey, .surveying(plan))
        case (.promoting, .done):
            logger.info(
                "caught up with the cluster; promoted to a voter",
                metadata: ["local-member-id": "\(local)"])
            return finish()
        case (_, .failed(let text, let situation)):
            warn(text, situation, at: now)
            failures += 1
            phase = .disconnected
            wakeAt = now.advanced(byMilliseconds: Self.pauseAfterFailureMilliseconds)
        default:
            preconditionFailure("\(event) is no response in the phase \(phase)")
        }
        return .wait
    }

    /// Makes a query, or finishes if the member is a voter already. An operator may have promoted
    /// it, and a cluster that has no learners adds every member as a voter.
    private mutating func unlessVoter(_ query: Query, _ next: Phase) -> Step {
        if replica.members.local?.isLearner == false { return finish() }
        phase = next
        return .ask(query)
    }

    /// The query that connects to a running voter. It prefers the leader, because a follower that
    /// runs etcd cannot forward a promotion if authentication is enabled.
    private var connection: Query {
        let leader = replica.status.leader
        let running = replica.members.list.filter {
            !$0.isLearner && peers.activeSince($0.id) != nil
        }
        let known = running.filter { $0.id == leader } + running.filter { $0.id != leader }
        return .connect(attempt: failures, known: known.flatMap(\.clientURLs))
    }

    private mutating func pause(_ next: Phase, at now: Instant) {
        phase = next
        wakeAt = now.advanced(byMilliseconds: Self.pauseMilliseconds)
    }

    /// Logs the reason when it is new, and again every minute.
    private mutating func warn(_ reason: String, _ situation: Situation, at now: Instant) {
        member.status.withLock { $0.promotionSituation = situation }
        if let reminder, reminder.reason == reason, now < reminder.due { return }
        reminder = (reason, now.advanced(byMilliseconds: Admission.reminderMilliseconds))
        var metadata = member.settings.platform.logFields(for: situation)
        metadata["error"] = "\(reason)"
        logger.warning("cannot become a voter yet", metadata: metadata)
    }
}
