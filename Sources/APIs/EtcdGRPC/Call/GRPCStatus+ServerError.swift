//  Maps a replica's errors to gRPC status codes (Protocol/grpc-v3.md 12).

import EtcdAuth
import EtcdNet
package import EtcdStateMachine
package import RuntimeCore

extension GRPCStatus {
    /// Creates the status for an error of the replica.
    ///
    /// - Parameter serverVersion: the release of etcd whose codes are used.
    package init(_ error: ServerError, of serverVersion: SemanticVersion = .etcd37) {
        var code = GRPCStatus.code(of: error)
        // These codes have changed in 3.6.
        if serverVersion < .etcd36,
            [.learnerNotSupported, .clusterVersionUnavailable].contains(error)
        {
            code = .unavailable
        }
        self.init(code, GRPCStatus.text(of: error))
    }

    /// Creates the status that ends a stream whose credentials or permissions were revoked. The
    /// code is UNAVAILABLE, because only that code makes etcd's client authenticate again and
    /// resume the watches that are still permitted.
    init(revocation error: ServerError) { self.init(.unavailable, error.text) }

    /// Returns the text of an error in the v3 API. `ServerError.text` has the texts of the v2 API,
    /// and some of them differ.
    private static func text(of error: ServerError) -> String {
        switch error {
        case .memberIDExists: "etcdserver: member ID already exist"
        // The IDs of removed members are never reused, but the API reports them as unknown.
        case .memberIDRemoved, .memberNotFound: "etcdserver: member not found"
        case .peerURLExists: "etcdserver: Peer URLs already exists"
        case .memberNotLearner: "etcdserver: can only promote a learner member"
        case .tooManyLearners: "etcdserver: too many learner members in cluster"
        case .noSpace: "etcdserver: no space"
        default: error.text
        }
    }

    private static func code(of error: ServerError) -> Code {
        switch error {
        // etcd declares another code, but sends this one.
        case .notEnoughStartedMembers: .unknown
        // etcd sends Unknown, after which clients do not retry.
        case .tooManyRequests: .unavailable
        case .unknownMethod, .timeoutLeaderTransfer, .notPrimaryLessor, .noSpace, .other:
            .unknown
        case .stopped, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
            .timeoutWaitingForApply, .leaderChanged, .noLeader, .unhealthyCluster, .corrupted,
            .dataDiffers:
            .unavailable
        case .requestTooLarge, .keyNotProvided, .keyNotFound, .valueProvided, .leaseProvided,
            .tooManyOperations, .duplicateKey, .invalidSortOption, .invalidClientAPIVersion,
            .memberURLsInvalid, .wrongDowngradeVersionFormat, .invalidDowngradeTarget:
            .invalidArgument
        case .compacted, .futureRevision, .leaseTTLTooLarge: .outOfRange
        case .databaseSpaceExceeded, .responseTooLarge: .resourceExhausted
        case .leaseNotFound, .memberIDRemoved, .memberNotFound: .notFound
        case .corrupt: .dataLoss
        case .needsV2Root: .permissionDenied
        case .needsClusterVersion: .unimplemented
        case .notLeader, .memberIDExists, .peerURLExists, .memberNotLearner, .learnerNotReady,
            .tooManyLearners, .leaseExists, .badLeaderTransferee, .downgradeInProgress,
            .noInflightDowngrade, .clusterIDMismatch, .learnerNotSupported,
            .clusterVersionUnavailable:
            .failedPrecondition
        case .auth(let error): code(of: error)
        }
    }

    private static func code(of error: AuthError) -> Code {
        switch error {
        case .verifyOnly, .noPasswordUser: .unknown
        case .userEmpty, .roleEmpty, .authFailed, .permissionNotGiven, .invalidManagement,
            .revisionOld, .nameTooLong:
            .invalidArgument
        case .permissionDenied: .permissionDenied
        case .invalidToken: .unauthenticated
        case .rootUserNotExist, .rootRoleNotExist, .userExists, .userNotFound, .roleExists,
            .roleNotFound, .roleNotGranted, .permissionNotGranted, .authNotEnabled:
            .failedPrecondition
        }
    }
}
