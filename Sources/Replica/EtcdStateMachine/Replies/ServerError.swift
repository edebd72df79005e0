//  The errors of a replica. The API handlers map them to their wire formats.

package import EtcdAuth
import RuntimeCore

/// An error that a replica reports to a client. The texts are identical to etcd's, because clients
/// match them (Protocol/http-v2.md, Protocol/grpc-v3.md 12).
package enum ServerError: Error, Sendable, Hashable {
    case unknownMethod
    case stopped
    case timeout
    case timeoutDueToLeaderFailure
    case timeoutDueToConnectionLost
    case timeoutLeaderTransfer
    case leaderChanged
    case notEnoughStartedMembers
    case unhealthyCluster
    case noLeader
    case notLeader
    case tooManyRequests
    case requestTooLarge
    case noSpace
    case corrupt
    /// A read has met corruption in the database of this member.
    case corrupted
    /// A majority contradicts the data of this member. The request has not been executed.
    case dataDiffers
    case memberIDExists
    case memberIDRemoved(UInt64)
    case memberNotFound(UInt64)
    case peerURLExists
    case memberNotLearner
    case learnerNotReady
    case tooManyLearners
    // Errors of the v3 API (Protocol/grpc-v3.md 12).
    case keyNotProvided
    case keyNotFound
    case valueProvided
    case leaseProvided
    case tooManyOperations
    case invalidSortOption
    case invalidClientAPIVersion
    case duplicateKey
    case compacted
    case futureRevision
    case databaseSpaceExceeded
    /// The response does not fit into a message; the request has been executed.
    case responseTooLarge(bytesMax: Int)
    case leaseNotFound
    case leaseExists
    case leaseTTLTooLarge
    case notPrimaryLessor
    case timeoutWaitingForApply
    case memberURLsInvalid
    case learnerNotSupported
    case badLeaderTransferee
    case wrongDowngradeVersionFormat
    case invalidDowngradeTarget
    case downgradeInProgress
    case noInflightDowngrade
    case clusterVersionUnavailable
    /// The request needs a higher cluster version, because older members could not apply it.
    case needsClusterVersion(request: String, version: String)
    case clusterIDMismatch
    /// An error of authentication, users or roles.
    case auth(AuthError)
    /// A v3 call would lead to the v2 keys, which v2 authentication protects.
    case needsV2Root
    /// Any other error, with the text of its source. Clients receive it unchanged.
    case other(String)

    package var text: String {
        switch self {
        case .unknownMethod: "etcdserver: unknown method"
        case .stopped: "etcdserver: server stopped"
        case .timeout: "etcdserver: request timed out"
        case .timeoutDueToLeaderFailure:
            "etcdserver: request timed out, possibly due to previous leader failure"
        case .timeoutDueToConnectionLost:
            "etcdserver: request timed out, possibly due to connection lost"
        case .timeoutLeaderTransfer: "etcdserver: request timed out, leader transfer took too long"
        case .leaderChanged: "etcdserver: leader changed"
        case .notEnoughStartedMembers:
            "etcdserver: re-configuration failed due to not enough started members"
        case .unhealthyCluster: "etcdserver: unhealthy cluster"
        case .noLeader: "etcdserver: no leader"
        case .notLeader: "etcdserver: not leader"
        case .tooManyRequests: "etcdserver: too many requests"
        case .requestTooLarge: "etcdserver: request is too large"
        case .noSpace: "etcdserver: no space"
        case .corrupt: "etcdserver: corrupt cluster"
        case .corrupted: "etcdserver: the database of this member is corrupted; use another member"
        case .dataDiffers:
            "etcdserver: the data of this member differs from the majority; use another member"
        case .memberIDExists: "membership: ID exists"
        case .memberIDRemoved: "membership: ID removed"
        case .memberNotFound: "membership: ID not found"
        case .peerURLExists: "membership: peerURL exists"
        case .memberNotLearner: "membership: can only promote a learner member"
        case .learnerNotReady:
            "etcdserver: can only promote a learner member which is in sync with leader"
        case .tooManyLearners: "membership: too many learner members in cluster"
        default: keyValueText
        }
    }

    private var keyValueText: String {
        switch self {
        case .keyNotProvided: "etcdserver: key is not provided"
        case .keyNotFound: "etcdserver: key not found"
        case .valueProvided: "etcdserver: value is provided"
        case .leaseProvided: "etcdserver: lease is provided"
        case .tooManyOperations: "etcdserver: too many operations in txn request"
        case .invalidSortOption: "etcdserver: invalid sort option"
        case .invalidClientAPIVersion: "etcdserver: invalid client api version"
        case .duplicateKey: "etcdserver: duplicate key given in txn request"
        case .compacted: "etcdserver: mvcc: required revision has been compacted"
        case .futureRevision: "etcdserver: mvcc: required revision is a future revision"
        case .databaseSpaceExceeded: "etcdserver: mvcc: database space exceeded"
        case .responseTooLarge(let bytesMax):
            "grpc: trying to send message larger than max (\(bytesMax + 1) vs. \(bytesMax))"
                + (bytesMax < Limits.maxResponseBytes ? "; the server lacks the memory for it" : "")
        case .leaseNotFound: "etcdserver: requested lease not found"
        case .leaseExists: "etcdserver: lease already exists"
        case .leaseTTLTooLarge: "etcdserver: too large lease TTL"
        case .notPrimaryLessor: "not a primary lessor"
        case .timeoutWaitingForApply:
            "etcdserver: request timed out, waiting for the applied index took too long"
        case .memberURLsInvalid: "etcdserver: given member URLs are invalid"
        case .learnerNotSupported: "etcdserver: rpc not supported for learner"
        case .badLeaderTransferee: "etcdserver: bad leader transferee"
        case .wrongDowngradeVersionFormat:
            "etcdserver: wrong downgrade target version format"
        case .invalidDowngradeTarget: "etcdserver: invalid downgrade target version"
        case .downgradeInProgress: "etcdserver: cluster has a downgrade job in progress"
        case .noInflightDowngrade: "etcdserver: no inflight downgrade job"
        case .clusterVersionUnavailable:
            "etcdserver: cluster version not found during downgrade"
        case .needsClusterVersion(let request, let version):
            "etcdserver: \(request) needs cluster version \(version) or later; raise it with "
                + "--emulated-version on all members"
        case .clusterIDMismatch: "etcdserver: cluster ID mismatch"
        case .other(let reason): reason
        case .auth(let error): error.text
        case .needsV2Root:
            "etcdserver: permission denied: this call leads to the v2 keys, so it needs "
                + "--user root with the correct password of the v2 user root; see users.md#v2-users"
        default: preconditionFailure("an error without a text")
        }
    }
}
