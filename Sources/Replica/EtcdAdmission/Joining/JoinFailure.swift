//  What to do about an error of the cluster that a member joins.

import EtcdAuth
package import EtcdDataDirectory
package import EtcdStateMachine
import RuntimeCore

/// An error that the cluster has returned to a joining process, classified and with advice.
package struct JoinFailure: Sendable, CustomStringConvertible {
    static let otherLearner =
        "the cluster has as many learners as --max-learners allows. Wait until the current "
        + "learner has become a voter; see troubleshooting.md#a-member-cannot-join"

    /// The message of the error, followed by the next step for the operator.
    package let description: String
    /// Whether the request may succeed some seconds later, or on another member.
    let isTemporary: Bool
    let isUnhealthyCluster: Bool
    package let situation: Situation
    /// `offlineTool` if the cluster has no leader, because the next step may be `recover`.
    let adviceTopic: AdviceTopic?

    /// - Parameters:
    ///   - isUnavailable: whether the member is unavailable, or has not responded in time.
    ///   - reports: returns whether the response is the given error, ignoring any IDs in it.
    package init(_ message: String, isUnavailable: Bool, reports: (ServerError) -> Bool) {
        let advice = Self.advice.first { $0.errors.contains(where: reports) }?.text
        let rejectsCertificate = Self.certificateAlerts.contains {
            message.hasSuffix("remote error: tls: \($0)")
        }
        let fallback = rejectsCertificate ? Self.certificateAdvice : Self.connectionAdvice
        description = "\(message): \(advice ?? fallback)"
        // These errors end by themselves or with another endpoint: another member is joining, the
        // member list was outdated, or the endpoint is a learner.
        let temporary: [ServerError] = [
            .tooManyLearners, .memberNotFound(0), .peerURLExists, .learnerNotSupported,
        ]
        isTemporary = temporary.contains(where: reports) || isUnavailable
        isUnhealthyCluster = reports(.unhealthyCluster)
        adviceTopic = Self.quorumErrors.contains(where: reports) ? .offlineTool : nil
        let needsOthers = isUnavailable || reports(.notEnoughStartedMembers)
        situation =
            rejectsCertificate || Self.loginErrors.contains(where: reports)
            ? .noLogin : needsOthers ? .noMajority : .wrongSettings
    }

    /// The TLS alerts with which a server rejects the certificate of a client.
    private static let certificateAlerts = [
        "bad certificate", "certificate required", "expired certificate",
        "unknown certificate authority", "unsupported certificate",
    ]

    private static let certificateAdvice =
        "the cluster requires a client certificate, and has not accepted one from this member. Set "
        + "--client-cert-file and --client-key-file to a certificate for client authentication"

    private static let connectionAdvice =
        "check that a quorum of the members is running, that this member can reach their client "
        + "URLs, and that it trusts their TLS certificates"

    private static let loginErrors: [ServerError] = [
        .auth(.userEmpty), .auth(.permissionDenied), .auth(.authFailed), .auth(.invalidToken),
        .needsV2Root,
    ]

    private static let quorumErrors: [ServerError] = [
        .noLeader, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
    ]

    private static let advice: [(errors: [ServerError], text: String)] = [
        (
            [.unhealthyCluster],
            "a member of the cluster is down. Start that member, or use --replace if it is lost; "
                + "see troubleshooting.md#a-member-cannot-join"
        ),
        ([.tooManyLearners], otherLearner),
        (
            [.notEnoughStartedMembers],
            "a member has been added, but has never started. Start that member; see "
                + "troubleshooting.md#a-member-cannot-join"
        ),
        (
            [.learnerNotSupported],
            "this endpoint is a learner. Use the client URL of a voting member"
        ),
        (
            loginErrors,
            "authentication is enabled in the cluster. Set --join-user and --join-password-file "
                + "for a user with the role root. ETCD_ROOT_PASSWORD replaces them only while "
                + "it is the password of root"
        ),
        (
            quorumErrors,
            "this endpoint has no connection to a quorum. Start the members that are down; if "
                + "they are lost for good, see troubleshooting.md#no-majority"
        ),
        ([.learnerNotReady], "this member has not caught up yet"),
    ]
}
