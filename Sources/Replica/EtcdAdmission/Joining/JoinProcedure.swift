//  The decisions of a member without data that joins a running cluster.

package import EtcdDataDirectory
package import EtcdMembership
import Logging
package import Raft
package import RuntimeCore

/// A state machine that adds this process to a running cluster. It executes the steps of
/// `JoinPlan`, and tries the next endpoint after a temporary error.
///
/// No WAL exists until the procedure has finished, so the next startup continues a failed join.
package struct JoinProcedure: Procedure {
    package typealias Step = ProcedureStep<Query, Result<Entry, BootstrapError>>

    package enum Query: Sendable {
        /// Connect to the endpoint for this attempt, which receives all later requests. Response:
        /// `done`.
        case connect(attempt: Int)
        /// Read the member list, the leader and the traffic of each member. Response: `survey`.
        case survey
        /// Check that this release can join the members at these peer URLs. Response: `done`.
        case checkRelease([String])
        /// Remove a member from the cluster. Response: `done`.
        case remove(MemberID)
        /// Add a member with the peer URLs of this process. Response: `added`.
        case add(isLearner: Bool)
        /// Read the members of a cluster that has no leader. Response: `leaderless`.
        case readLeaderless(attempt: Int)
    }

    package enum Event: ProcedureEvent {
        case wake
        case done
        case survey(JoinSurvey)
        case added(Member, RunningCluster)
        /// `nil` if the cluster has a leader, or does not respond.
        case leaderless(RunningCluster?)
        case failed(JoinFailure)
    }

    /// The result of a join: the member that this process becomes, and its cluster.
    package struct Entry: Sendable {
        package let member: Member
        package let cluster: RunningCluster
        /// True if nothing has ruled out yet that another process runs as this member.
        package var mayBeRunning = false
    }

    private enum Phase {
        case disconnected, connecting, paused, surveying, adding
        case preparingRemoval(Member, RunningCluster)
        case preparingAddition(isLearner: Bool)
        case removing(Member)
        case readingLeaderless(after: String, JoinFailure)
    }

    /// The number of one-second pauses before the join fails. It is enough for an election, for the
    /// five seconds that etcd requires members to be connected before a change, and for the check
    /// that a member is lost.
    private static let pausesMax = 25

    package private(set) var wakeAt: Instant?

    private let newcomer: Newcomer
    private let local: LocalMember
    private var replacesVoter = false
    private var plan: JoinPlan
    private var phase = Phase.disconnected
    private var failures = 0
    private var pauses = 0
    /// The reason of the last pause.
    private var lastReason = ""

    /// Continues the replacement that the admission record names, if `--replace` still has the same
    /// value.
    package init(_ newcomer: Newcomer, _ local: LocalMember) {
        self.newcomer = newcomer
        self.local = local
        let replacement = local.disk.record.replacement.flatMap {
            $0.setting == newcomer.replaces ? $0 : nil
        }
        plan = JoinPlan(
            name: newcomer.name, peerURLs: newcomer.peerURLs, replaces: newcomer.replaces,
            replacement: replacement, maxLearners: newcomer.maxLearners,
            promotes: newcomer.promotes,
            electionMilliseconds: newcomer.electionMilliseconds)
        plan.isDryRun = newcomer.isDryRun
    }

    package mutating func run(_ event: Event, now: Instant) -> Step {
        wakeAt = nil
        do {
            // The operator may have mounted the volume of the member that is to be replaced.
            if !newcomer.isDryRun,
                try Bootstrap.hasWAL(local.settings.directory, in: local.fileSystem)
            {
                throw BootstrapError(
                    description: "the data directory now contains a WAL. Start the member again")
            }
            return try handle(event, at: now)
        } catch var failure as BootstrapError {
            failure.situation = failure.situation ?? .wrongSettings
            return .finish(.failure(failure))
        } catch {
            return .finish(
                .failure(
                    BootstrapError(description: "\(error)", adviceTopic: AdviceTopic(of: error))))
        }
    }

    private mutating func handle(_ event: Event, at now: Instant) throws -> Step {
        switch (phase, event) {
        case (.disconnected, .wake):
            phase = .connecting
            return .ask(.connect(attempt: failures))
        case (.connecting, .done), (.paused, .wake):
            return survey()
        case (.surveying, .survey(let survey)):
            try check(survey.cluster)
            return try follow(survey, at: now)
        case (.preparingRemoval(let member, let cluster), .done):
            if newcomer.isDryRun {
                return .finish(.success(Entry(member: member, cluster: cluster)))
            }
            try recordBeginning()
            phase = .removing(member)
            return .ask(.remove(member.id))
        case (.preparingAddition(let isLearner), .done):
            if newcomer.isDryRun { throw BootstrapError.removed }
            try recordBeginning()
            phase = .adding
            return .ask(.add(isLearner: isLearner))
        case (.removing(let member), .done):
            local.logger.info(
                member.id == plan.replacement?.lost
                    ? "removed the lost member" : "removed the member of an earlier attempt",
                metadata: ["removed-member-id": "\(member.id)", "name": "\(member.name)"])
            return survey()
        case (.adding, .added(let member, let cluster)):
            return .finish(.success(Entry(member: member, cluster: cluster)))
        case (_, .failed(let failure)):
            if case .adding = phase, failure.isUnhealthyCluster, plan.additionWasRejected() {
                return survey()
            }
            let source = newcomer.clusterID == nil ? "--join" : "the cluster at"
            let text = "\(source) \(newcomer.endpoints.joined(separator: ",")): \(failure)"
            guard failure.isTemporary else {
                throw BootstrapError(
                    description: text, situation: failure.situation,
                    adviceTopic: failure.adviceTopic)
            }
            phase = .readingLeaderless(after: text, failure)
            return .ask(.readLeaderless(attempt: failures))
        case (.readingLeaderless(let text, let failure), .leaderless(let cluster)):
            var reason = text
            if let cluster, let member = awaitedVoter(in: cluster) {
                if !mayBeLost(member) {
                    return .finish(
                        .success(Entry(member: member, cluster: cluster, mayBeRunning: true)))
                }
                reason +=
                    ". Member \(member.id) has the peer URLs of this one and no name; if it was "
                    + "added for this one and has never run, omit --replace"
            }
            failures += 1
            return try pause(
                .disconnected, failure.situation, because: reason, topic: failure.adviceTopic,
                at: now)
        default:
            preconditionFailure("\(event) is no response in the phase \(phase)")
        }
    }

    /// Throws if this is not the expected cluster, or if an operator has removed the member that
    /// wants to rejoin.
    private func check(_ cluster: RunningCluster) throws(BootstrapError) {
        guard cluster.clusterID == newcomer.clusterID ?? cluster.clusterID else {
            throw .settings(
                "a client URL of a peer leads to another cluster. Check --advertise-client-urls "
                    + "of all members")
        }
        guard let rejoin = local.disk.record.rejoin, !rejoin.hasBegun else { return }
        let isListed = cluster.members.contains {
            $0.id == rejoin.formerID || $0.hasAny(of: newcomer.peerURLs)
        }
        if !isListed { throw .removed }
    }

    /// Stores durably what a later startup needs to continue the join. Call it before the cluster
    /// is changed.
    private func recordBeginning() throws {
        try local.disk.update { record in
            record.replacement = plan.replacement ?? record.replacement
            record.rejoin?.hasBegun = true
            // The replaced member is a voter, even if the old files were a copy of a learner's
            // directory.
            if replacesVoter { record.rejoin?.isLearner = false }
        }
    }

    private mutating func survey() -> Step {
        phase = .surveying
        return .ask(.survey)
    }

    private mutating func follow(_ survey: JoinSurvey, at now: Instant) throws(BootstrapError)
        -> Step
    {
        switch try plan.nextStep(survey) {
        case .wait(let reason):
            return try pause(.paused, nil, because: reason, at: now)
        case .waitForVoters(let reason):
            return try pause(.paused, .noMajority, because: reason, at: now)
        case .start(let member):
            return .finish(.success(Entry(member: member, cluster: survey.cluster)))
        case .remove(let member):
            if let lack = local.disk.files.lackOfRoom(
                databaseBytes: survey.databaseBytes, segmentBytes: local.settings.segmentBytes)
            {
                throw BootstrapError(description: lack, situation: .corrupted)
            }
            phase = .preparingRemoval(member, survey.cluster)
        case .addVoter:
            phase = .preparingAddition(isLearner: false)
        case .add:
            guard survey.hasLearners || newcomer.promotes else {
                throw BootstrapError(
                    description: "--auto-promote-learners=false: a cluster at version 3.3 has no "
                        + "learners. Omit this setting to join as a voter")
            }
            phase = .preparingAddition(isLearner: true)
        }
        replacesVoter = survey.members.contains { $0.id == plan.replacement?.lost && !$0.isLearner }
        let reachable = survey.members.filter { survey.links[$0.id]?.outbound == true }
        return .ask(.checkRelease(reachable.flatMap(\.peerURLs)))
    }

    /// Returns the voter with this process's peer URLs that has been added but has never run. The
    /// cluster may need it for a quorum, and no survey succeeds until it starts.
    private func awaitedVoter(in cluster: RunningCluster) -> Member? {
        cluster.members.first {
            Set($0.peerURLs) == Set(newcomer.peerURLs) && !$0.isStarted && !$0.isLearner
        }
    }

    /// Whether a voter without a name may be the lost member. Such a voter looks newly added, but
    /// the member list may just be older than the Raft entry that published its name. The ID of a
    /// lost member must not be used again, because it has voted and acknowledged entries. Only the
    /// record of an earlier attempt can tell a lost member from a new one.
    private func mayBeLost(_ member: Member) -> Bool {
        !newcomer.replaces.isEmpty && plan.replacement?.lost ?? member.id == member.id
    }

    /// Waits a second and logs the reason. Throws if the join has paused too often.
    ///
    /// - Parameter situation: `nil` while the wait may be an ordinary part of the join.
    private mutating func pause(
        _ next: Phase, _ situation: Situation?, because reason: String, topic: AdviceTopic? = nil,
        at now: Instant
    )
        throws(BootstrapError) -> Step
    {
        pauses += 1
        // The check that a member is lost takes longer with a long election timeout.
        if pauses > Self.pausesMax + Int(clamping: newcomer.electionMilliseconds / 1_000) {
            throw BootstrapError(description: reason, situation: situation, adviceTopic: topic)
        }
        local.status.withLock { status in
            // An ordinary pause must not hide the reason of an earlier pause that named a
            // situation.
            if situation != nil || status.situation == nil {
                status.situation = situation
                status.reason = reason
                status.cause = nil
            }
        }
        if reason != lastReason {
            var metadata = local.settings.platform.logFields(for: situation, topic: topic)
            metadata["error"] = "\(reason)"
            local.logger.warning("cannot join yet", metadata: metadata)
        }
        lastReason = reason
        phase = next
        wakeAt = now.advanced(byMilliseconds: 1_000)
        return .wait
    }
}
