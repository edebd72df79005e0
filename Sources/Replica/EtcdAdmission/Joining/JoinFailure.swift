//  What to do about an error of the cluster that a member joins.

import EtcdAuth
package import EtcdDataDirectory
package import EtcdStateMachine
import RuntimeCore

/// The error of a request of a newcomer.
package struct JoinFailure: Sendable, CustomStringConvertible {
    static let otherLearner =
        "there is no room for a further learner. If one is joining, start again when it has "
        + "finished; if it is to stay, raise --max-learners on all members and here; if it is not "
        + "needed, run etcdctl member remove ID"

    /// The error with the next step of the operator.
    package let description: String
    /// Whether the request may succeed some seconds later, or on another member.
    let isTemporary: Bool
    let isUnhealthyCluster: Bool
    package let situation: Situation
    /// `offlineTool` if the cluster has no leader, because the next step may be `recover`.
    let adviceTopic: AdviceTopic?

    /// - Parameters:
    ///   - isUnavailable: whether the member is unavailable, or has not responded in time.
    ///   - reports: returns whether the response stands for an error, apart from ids in it.
    package init(_ message: String, isUnavailable: Bool, reports: (ServerError) -> Bool) {
        let advice = Self.advice.first { $0.errors.contains(where: reports) }?.text
        description =
            "\(message): "
            + (advice ?? "check that --join has client URLs of running members, and the TLS files")
        // Another member is joining, the member list was outdated, or this is a learner.
        let temporary: [ServerError] = [
            .tooManyLearners, .memberNotFound(0), .peerURLExists, .learnerNotSupported,
        ]
        isTemporary = temporary.contains(where: reports) || isUnavailable
        isUnhealthyCluster = reports(.unhealthyCluster)
        adviceTopic = Self.quorumErrors.contains(where: reports) ? .offlineTool : nil
        let needsOthers = isUnavailable || reports(.notEnoughStartedMembers)
        situation =
            Self.loginErrors.contains(where: reports)
            ? .noLogin : needsOthers ? .noMajority : .wrongSettings
    }

    private static let loginErrors: [ServerError] = [
        .auth(.userEmpty), .auth(.permissionDenied), .auth(.authFailed), .auth(.invalidToken),
    ]

    private static let quorumErrors: [ServerError] = [
        .noLeader, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
    ]

    private static let advice: [(errors: [ServerError], text: String)] = [
        (
            [.unhealthyCluster],
            "a member is down. Start it, or if it is lost, add --replace with its name"
        ),
        ([.tooManyLearners], otherLearner),
        (
            [.notEnoughStartedMembers],
            "a member has been added but not started. Start it, or remove it: etcdctl member "
                + "remove ID"
        ),
        (
            [.learnerNotSupported], "this is a member without a vote; use the URLs of others"
        ),
        (
            loginErrors,
            "the cluster has users. Set --join-user and --join-password-file for one with the "
                + "role root"
        ),
        (
            quorumErrors,
            "this endpoint is cut off, or the cluster has no majority. If all endpoints fail, "
                + "start its members. Only if they are lost, see etcd-swift recover --help: it "
                + "loses the writes that the remaining member has not received"
        ),
        ([.learnerNotReady], "this member has not caught up yet"),
    ]
}
