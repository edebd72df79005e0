//  What to do about an error of the cluster that a member joins.

import EtcdAuth
import EtcdGRPC
import EtcdNet
import EtcdServer

enum JoinAdvice {
    static let otherLearner =
        "another member is joining. Wait until it is a voter, or remove it: etcdctl member remove "
        + "ID"
}

extension GRPCStatus {
    func reports(_ error: ServerError) -> Bool { message == GRPCStatus(error).message }

    /// Whether the request may succeed some seconds later, or on another member.
    var isTemporary: Bool {
        [.unavailable, .deadlineExceeded].contains(code)
            // Another member is joining, the member list was outdated, or this is a learner.
            || [.tooManyLearners, .memberNotFound(0), .peerURLExists, .learnerNotSupported]
                .contains(where: reports)
    }

    /// The error with the next step of the operator.
    var withAdvice: String {
        let advice = GRPCStatus.advice.first { $0.errors.contains(where: reports) }?.text
        return "\(message): "
            + (advice ?? "check that --join has client URLs of running members, and the TLS files")
    }

    private static let advice: [(errors: [ServerError], text: String)] = [
        (
            [.unhealthyCluster],
            "a member is down. Start it, or if it is lost, add --replace with its name"
        ),
        ([.tooManyLearners], JoinAdvice.otherLearner),
        (
            [.notEnoughStartedMembers],
            "a member has been added but not started. Start it, or remove it: etcdctl member "
                + "remove ID"
        ),
        (
            [.learnerNotSupported], "this is a member without a vote; use the URLs of others"
        ),
        (
            [
                .auth(.userEmpty), .auth(.permissionDenied), .auth(.authFailed),
                .auth(.invalidToken),
            ],
            "the cluster has users. Set --join-user and --join-password-file for one with the "
                + "role root"
        ),
        (
            [.noLeader, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost],
            "this endpoint is cut off, or the cluster has no majority. If all endpoints fail, "
                + "start its members, or if they are lost, see etcd-swift recover --help"
        ),
        ([.learnerNotReady], "this member has not caught up yet"),
    ]
}
