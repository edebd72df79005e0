//  The interface of procedures: state machines that query the local replica or the peers.

package import EtcdMembership
package import EtcdProto
package import EtcdStateMachine
package import Raft
package import RuntimeCore

/// A multi-step task, written as a state machine, that queries the local replica or the peers. A
/// `Coordinator` runs it. It may also make proposals that need no reply.
package protocol CoordinatedProcedure: Procedure
where Event == CoordinatorEvent, Query == CoordinatorQuery {}

package typealias CoordinatorStep<Outcome: Sendable> = ProcedureStep<CoordinatorQuery, Outcome>

/// An input to a procedure: a timer, a new term, or the result of its last query.
package enum CoordinatorEvent: ProcedureEvent {
    case wake
    /// The member has applied the first entry of a term.
    case termStarted
    /// The replica has not accepted the latest query.
    case rejected(ServerError)
    /// The replica's reply to the latest query; `.failed(.timeout)` after the request timeout.
    case reply(Reply)
    /// A peer's response to the latest query.
    case response(PeerResponse)
    /// A peer's response to an earlier query.
    case lateResponse(PeerResponse)
}

/// What a procedure asks for next: something from the local replica, or from a peer.
package enum CoordinatorQuery: Sendable {
    case replica(ReplicaQuery)
    case peer(PeerQuery)
}

/// A query to the member's own replica.
package enum ReplicaQuery: Sendable {
    /// Requests a linearizable read barrier. The reply `.barrier` arrives when a quorum has
    /// confirmed the leader and this member has applied all entries that were committed before.
    case barrier
    /// Waits for an index. The reply `.barrier` arrives when this member has applied that entry.
    case applied(LogIndex)
    /// Proposes a lease checkpoint, if this member leads the given term. The reply is `.v3`.
    case checkpoint(LeaseCheckpoint, Term)
    /// Proposes the entry at which all members compare their state. The reply `.barrier` arrives
    /// when this member has applied it.
    case beginComparison
    /// Computes the hash of all keys. The reply is `.v3`. There is no timeout, because this reads
    /// the whole database.
    case hash(HashKVRequest)
}

/// A request to the peer port of another member (Protocol/peer-and-disk.md 2). It always gets
/// exactly one response, which is `.failed` if the request times out.
package enum PeerQuery: Sendable {
    /// Forwards a keep-alive or a TTL request to the leader, whose peer URLs are in `leader`. The
    /// timeout begins when the request is sent; the request may wait in a queue before that.
    case lease(LeaseQuery.Request, leader: [String], timeoutMilliseconds: UInt64)
    /// Asks the former leader of `term` for the remaining TTLs of the leases at the end of that
    /// term.
    case leaseTimes(of: Member, term: Term, timeoutMilliseconds: UInt64)
    case hash(of: Member, HashKVRequest, timeoutMilliseconds: UInt64)
    case version(of: Member, timeoutMilliseconds: UInt64)
    /// Asks for the member's status, with a timeout of one second.
    case status(of: Member)
    /// Asks a member that runs etcd for its revisions, once it has applied the entry `after`. Only
    /// its client port tells them.
    case revisions(of: Member, after: LogIndex)
}

/// A peer's response to a `PeerQuery`.
package enum PeerResponse: Sendable {
    /// The lease, without a response header. After a keep-alive, only its ID and TTL are set.
    case lease(LeaseTimeToLiveResponse)
    /// The remaining TTLs of the leases; empty if the peer runs etcd.
    case leaseTimes(LeaseTimes)
    case hash(HashKVResponse)
    /// The server version.
    case version(SemanticVersion)
    /// The peer's status. A peer that runs etcd reports only its version.
    case status(StatusResponse)
    case revisions(PeerRevisions)
    /// The request has failed. The error is `.leaseNotFound` if the leader does not know the lease.
    case failed(ServerError)
}
