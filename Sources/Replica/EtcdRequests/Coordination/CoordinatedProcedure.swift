//  The procedures that query the replica of their member, or its peers.

package import EtcdMembership
package import EtcdProto
package import EtcdStateMachine
package import Raft
package import RuntimeCore

/// A procedure that a `Coordinator` runs. It may also make proposals that need no reply.
package protocol CoordinatedProcedure: Procedure
where Event == CoordinatorEvent, Query == CoordinatorQuery {}

package typealias CoordinatorStep<Outcome: Sendable> = ProcedureStep<CoordinatorQuery, Outcome>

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

package enum CoordinatorQuery: Sendable {
    case replica(ReplicaQuery)
    case peer(PeerQuery)
}

/// A query to the member's own replica.
package enum ReplicaQuery: Sendable {
    /// Reply: `.barrier`, when a quorum has confirmed the leader and all entries that were
    /// committed before are applied here.
    case barrier
    /// Reply: `.barrier`, when the entry at this index is applied here.
    case applied(LogIndex)
    /// Proposes a checkpoint, if this member leads the term. Reply: `.v3`.
    case checkpoint(LeaseCheckpoint, Term)
    /// Proposes the entry at which all members compare their state. Reply: `.barrier`, when it is
    /// applied here.
    case beginComparison
    /// The hash of all keys. It has no timeout, because it reads the whole database. Reply: `.v3`.
    case hash(HashKVRequest)
}

/// A request to the peer port of another member (Protocol/peer-and-disk.md 2). It always gets one
/// response, `.failed` at the latest after its timeout.
package enum PeerQuery: Sendable {
    /// `leader` contains the leader's peer URLs. The timeout counts from the sending, before
    /// which the request may wait for its turn.
    case lease(LeaseQuery.Request, leader: [String], timeoutMilliseconds: UInt64)
    /// Asks for the times that leases had left at the end of a term that the member has led.
    case leaseTimes(of: Member, term: Term, timeoutMilliseconds: UInt64)
    case hash(of: Member, HashKVRequest, timeoutMilliseconds: UInt64)
    case version(of: Member, timeoutMilliseconds: UInt64)
    /// The timeout is one second.
    case status(of: Member)
}

package enum PeerResponse: Sendable {
    /// See `LeaseQuery.Outcome`.
    case lease(LeaseTimeToLiveResponse)
    /// Without leases if the member runs etcd.
    case leaseTimes(LeaseTimes)
    case hash(HashKVResponse)
    /// The server version.
    case version(SemanticVersion)
    /// A member of etcd reports only its version.
    case status(StatusResponse)
    /// `.leaseNotFound` if the leader does not know a lease.
    case failed(ServerError)
}
