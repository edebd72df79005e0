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
    /// Its applied index did not reach the commit index in time.
    case notCaughtUp
    /// It is not the leader, or no longer: only a leader knows the remaining time of a lease.
    case notPrimary
    case memberNotFound
    case memberNotLearner
    /// The learner's log is not in sync with the leader's yet.
    case learnerNotReady
    case timeout
    case revisionCompacted
    case revisionInFuture
    case clusterMismatch
    /// Client only: no address responded.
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

    /// Returns the new time to live of the lease, in seconds. If a committed entry may have revoked
    /// it, must first wait for up to a second until that is applied, or fail with `.notCaughtUp`.
    func renewLease(_ id: Int64, done: @escaping Done<Int64>)

    /// Waits in the same way, but for all committed entries. The response header is ignored.
    func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, done: @escaping Done<LeaseTimeToLiveResponse>)

    /// Returns the times of leases for the next leader; `nil` if the term has not ended here.
    func leaseTimes(_ request: LeaseTimesRequest) -> LeaseTimes?

    /// Returns the new member list.
    ///
    /// - Parameter token: the auth token of the client that sent the request to the other member.
    func promote(_ id: MemberID, token: String?, done: @escaping Done<[Member]>)

    /// Takes long, so it must not run on the caller's thread. Only the revision of the response
    /// header is sent: the one at the time of the request.
    func hashKV(_ request: HashKVRequest, done: @escaping Done<HashKVResponse>)

    /// Returns the status as the Maintenance service does.
    func status() -> StatusResponse

    /// Linearizable.
    func downgradeEnabled(done: @escaping Done<Bool>)
}
