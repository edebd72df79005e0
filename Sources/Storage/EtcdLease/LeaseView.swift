//  What clients can query about a lease.

package import EtcdProto
package import RuntimeCore

/// The status of one lease.
package struct LeaseView: Sendable, Hashable {
    /// The whole seconds left; 0 if the lease has expired but is not revoked yet. Only the leader
    /// knows the deadline, so other members report the granted TTL.
    package let ttl: Int64
    package let grantedTTL: Int64
    /// The attached keys, in any order as in etcd; empty unless requested.
    package let keys: [Bytes]
}

/// The outcome of a keep-alive.
package enum KeepAliveOutcome: Sendable, Hashable {
    /// The lease has its full TTL again.
    case renewed(ttl: Int64)
    /// The lease has its full TTL again, but the Raft log may contain a checkpoint with less time.
    /// The caller must propose the given checkpoint, which clears the earlier checkpoint, and retry
    /// the keep-alive once the proposal is applied. Otherwise a new leader could expire the lease
    /// before the TTL that the client received has passed.
    case needsCheckpoint(ttl: Int64, LeaseCheckpoint)
    /// The lease cannot be renewed any more, but is not revoked yet.
    case expired(at: Instant)
    case notFound
    case notPrimary
}
