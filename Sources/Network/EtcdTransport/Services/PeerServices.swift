//  Requests between members apart from Raft messages (Protocol/peer-and-disk.md 2): leases,
//  promotions, hashes. `PeerServiceClient` sends them, and the owner of the replica implements
//  `PeerServices`.

package import EtcdMembership
package import EtcdProto
package import Raft

/// Why a member rejected a request of another member. The same on both sides, except where
/// documented otherwise.
package enum PeerServiceError: Error, Sendable, Hashable, CustomStringConvertible {
    case leaseNotFound
    /// The member's applied index did not reach the commit index in time.
    case notCaughtUp
    /// The member is not the leader. Only the leader knows the remaining time of a lease.
    case notPrimary
    case memberNotFound
    case memberNotLearner
    /// The learner has not caught up with the leader's Raft log yet.
    case learnerNotReady
    case timeout
    case revisionCompacted
    case revisionInFuture
    case clusterMismatch
    /// No URL of the member responded. This error occurs only at the sender.
    case unreachable(String)
    /// Any other error, with the text of the other member.
    case failed(String)

    package var description: String {
        switch self {
        case .leaseNotFound: "lease not found"
        case .notCaughtUp: "waiting for node to catch up its applied index has timed out"
        case .notPrimary: "not a primary lessor"
        case .memberNotFound: "membership: ID not found"
        case .memberNotLearner: "membership: can only promote a learner member"
        case .learnerNotReady:
            "etcdserver: can only promote a learner member which is in sync with leader"
        case .timeout: "etcdserver: request timed out"
        case .revisionCompacted: "mvcc: required revision has been compacted"
        case .revisionInFuture: "mvcc: required revision is a future revision"
        case .clusterMismatch: PeerRejection.clusterIDMismatch
        case .unreachable(let reason): "peer unreachable: \(reason)"
        case .failed(let reason): reason
        }
    }
}

/// Handles service requests of other members. Called on event loops; must not block. Every `done`
/// is called exactly once, on any thread, before or after the call returns.
package protocol PeerServices: Sendable {
    typealias Done<Value> = @Sendable (Result<Value, PeerServiceError>) -> Void

    /// Renews a lease, and returns its new TTL in seconds. If a committed entry may have revoked
    /// the lease, the implementation must first wait until that entry is applied. After a second of
    /// waiting it fails with `.notCaughtUp`.
    func renewLease(_ id: Int64, done: @escaping Done<Int64>)

    /// Returns the remaining time of a lease. The implementation must first wait until all
    /// committed entries are applied, or fail with `.notCaughtUp`. The response header is ignored.
    func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, done: @escaping Done<LeaseTimeToLiveResponse>)

    /// Returns the time that each lease had left when the requested term ended, for the next
    /// leader. Returns `nil` if that term has not ended on this member.
    func leaseTimes(_ request: LeaseTimesRequest) -> LeaseTimes?

    /// Promotes a learner, and returns the new member list.
    ///
    /// - Parameters:
    ///   - token: the auth token of the client that sent the request to the other member.
    ///   - isPermitted: whether that member vouches for a client without a token.
    func promote(_ id: MemberID, token: String?, isPermitted: Bool, done: @escaping Done<[Member]>)

    /// Computes the hash of the keys. That takes long, so it must not run on the caller's thread.
    /// Of the response header only the revision is sent, which is the revision at the time of the
    /// request.
    func hashKV(_ request: HashKVRequest, done: @escaping Done<HashKVResponse>)

    /// Returns the status as the Maintenance service does.
    func status() -> StatusResponse

    /// Returns whether a downgrade is in progress, by a linearizable read.
    func downgradeEnabled(done: @escaping Done<Bool>)
}
