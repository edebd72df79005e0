//  The decisions of a start without data that joins a running cluster with `--join`.

package import EtcdMembership
package import Logging
package import Raft
package import RuntimeCore

/// Executes the steps of `JoinPlan`, and tries the endpoints in turn while errors are temporary.
///
/// Each output is a request to which the caller responds with one input. The role has ended when it
/// has an `outcome`. No log exists until then: if the start fails, the next one continues.
package struct JoinRole: Role, Sendable {
    package enum Output: Sendable {
        /// Send the following requests to the first of `endpoints`. Response: `done`.
        case connect(attempt: Int)
        /// Response: `survey`.
        case survey
        /// Check that this release can join the members at these peer URLs, and make the record
        /// durable. Response: `done`.
        case prepare(peerURLs: [String], Replacement?)
        /// Response: `done`.
        case remove(MemberID)
        /// Add a learner with the own peer URLs. Response: `added`.
        case add
        /// Read the members of a cluster that has no leader. Response: `leaderless`.
        case readLeaderless(attempt: Int)
    }

    package enum Input: Sendable {
        case done
        case survey(JoinSurvey)
        case added(Member, RunningCluster)
        /// `nil` if the cluster has a leader, or does not respond.
        case leaderless(RunningCluster?)
        case failed(JoinFailure)
    }

    /// The member as which this process starts.
    package struct Admission: Sendable {
        package let member: Member
        package let cluster: RunningCluster
        /// Whether no survey has shown that no other process runs as this member.
        package var mayBeRunning = false
    }

    private enum Step {
        case disconnected, connecting, paused, surveying, adding, ended
        /// Before a removal, or else before the addition.
        case preparing(removal: Member?)
        case removing(Member)
        case readingLeaderless(after: String)
    }

    /// At one a second, enough for an election, for the five seconds for which etcd requires
    /// members to be connected before a change, and for the check that a member is lost.
    private static let pausesMax = 25

    package private(set) var wakeAt: Instant? = Instant(nanoseconds: 0)
    package private(set) var outcome: Result<Admission, BootstrapError>?

    private let newcomer: Newcomer
    private let logger: Logger
    private var plan: JoinPlan
    private var step = Step.disconnected
    private var failures = 0
    private var pauses = 0
    /// The reason of the last pause.
    private var obstacle = ""

    /// - Parameter replacement: the record of an earlier start.
    package init(_ newcomer: Newcomer, replacement: Replacement?, logger: Logger) {
        self.newcomer = newcomer
        self.logger = logger
        plan = JoinPlan(
            name: newcomer.name, peerURLs: newcomer.peerURLs, replaces: newcomer.replaces,
            replacement: replacement, maxLearners: newcomer.maxLearners,
            electionMilliseconds: newcomer.electionMilliseconds)
    }

    package mutating func run(_ inputs: [Input], now: ClockReading, outputs: inout [Output]) {
        for input in inputs {
            do throws(BootstrapError) {
                if let request = try handle(input, at: now.monotonic) { outputs.append(request) }
            } catch {
                end(.failure(error))
            }
        }
        guard let wakeAt, wakeAt <= now.monotonic else { return }
        self.wakeAt = nil
        if case .paused = step { return outputs.append(survey()) }
        step = .connecting
        outputs.append(.connect(attempt: failures))
    }

    private mutating func handle(_ input: Input, at now: Instant) throws(BootstrapError) -> Output?
    {
        switch (step, input) {
        case (.connecting, .done):
            return survey()
        case (.surveying, .survey(let survey)):
            return try follow(survey, at: now)
        case (.preparing(let member?), .done):
            step = .removing(member)
            return .remove(member.id)
        case (.preparing(nil), .done):
            step = .adding
            return .add
        case (.removing(let member), .done):
            logger.info(
                member.id == plan.replacement?.lost
                    ? "removed the lost member" : "removed the entry of an earlier start",
                metadata: ["removed-member-id": "\(member.id)", "name": "\(member.name)"])
            return survey()
        case (.adding, .added(let member, let cluster)):
            end(.success(Admission(member: member, cluster: cluster)))
        case (_, .failed(let failure)):
            if case .adding = step, failure.isUnhealthyCluster, plan.additionWasRejected() {
                return survey()
            }
            let text = "--join \(newcomer.endpoints.joined(separator: ",")): \(failure)"
            guard failure.isTemporary else { throw BootstrapError(description: text) }
            step = .readingLeaderless(after: text)
            return .readLeaderless(attempt: failures)
        case (.readingLeaderless(let text), .leaderless(let cluster)):
            var reason = text
            if let cluster, let member = awaitedVoter(in: cluster) {
                if !mayBeLost(member) {
                    end(.success(Admission(member: member, cluster: cluster, mayBeRunning: true)))
                    return nil
                }
                reason +=
                    ". Member \(member.id) has the peer URLs of this one and no name; if it was "
                    + "added for this one and has never run, omit --replace"
            }
            failures += 1
            try pause(.disconnected, because: reason, at: now)
        default:
            preconditionFailure("\(input) is no response in the step \(step)")
        }
        return nil
    }

    private mutating func survey() -> Output {
        step = .surveying
        return .survey
    }

    private mutating func follow(_ survey: JoinSurvey, at now: Instant) throws(BootstrapError)
        -> Output?
    {
        switch try plan.nextStep(survey) {
        case .wait(let reason):
            try pause(.paused, because: reason, at: now)
            return nil
        case .start(let member):
            end(.success(Admission(member: member, cluster: survey.cluster)))
            return nil
        case .remove(let member):
            step = .preparing(removal: member)
        case .add:
            guard survey.hasLearners || newcomer.promotes else {
                throw BootstrapError(
                    description: "--auto-promote-learners=false: a cluster at version 3.3 has "
                        + "no learners. Raise its version, or omit the setting to add a voter")
            }
            step = .preparing(removal: nil)
        }
        let reachable = survey.members.filter { survey.links[$0.id]?.outbound == true }
        return .prepare(peerURLs: reachable.flatMap(\.peerURLs), plan.replacement)
    }

    /// Returns the voter at this address that has never run. A cluster without a leader may need it
    /// for its quorum, and until then no survey succeeds.
    private func awaitedVoter(in cluster: RunningCluster) -> Member? {
        cluster.members.first {
            Set($0.peerURLs) == Set(newcomer.peerURLs) && !$0.isStarted && !$0.isLearner
        }
    }

    /// Whether a voter without a name may be the lost member, whose publication the list lacks. Its
    /// id must not be used again, because it has voted and acknowledged entries. Only the record of
    /// an earlier start tells the two apart.
    private func mayBeLost(_ member: Member) -> Bool {
        !newcomer.replaces.isEmpty && plan.replacement?.lost ?? member.id == member.id
    }

    /// Waits a second, or ends the start if it has waited too often.
    private mutating func pause(_ next: Step, because reason: String, at now: Instant)
        throws(BootstrapError)
    {
        pauses += 1
        // The check that a member is lost takes longer with a long election timeout.
        if pauses > Self.pausesMax + Int(clamping: newcomer.electionMilliseconds / 1_000) {
            throw BootstrapError(description: reason)
        }
        if reason != obstacle {
            logger.warning("cannot join yet", metadata: ["error": "\(reason)"])
        }
        obstacle = reason
        step = next
        wakeAt = now.advanced(byMilliseconds: 1_000)
    }

    private mutating func end(_ result: Result<Admission, BootstrapError>) {
        step = .ended
        outcome = result
    }
}
