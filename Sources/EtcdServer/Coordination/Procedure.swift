//  Procedures: decisions of a member that take several queries to its replica or to its peers. They
//  have no sockets, tasks or timers, so that the daemon and the simulator run the same ones.

package import EtcdMembership
package import EtcdProto
package import RuntimeCore

/// A deterministic state machine that makes one query at a time. A `Coordinator` runs it.
///
/// It may read the state of its member and make proposals that need no reply. Everything that it
/// has to wait for is a query, or `wakeAt`.
package protocol Procedure: Sendable {
    /// `Never` if the procedure runs as long as its member.
    associatedtype Outcome: Sendable

    /// When the procedure wants the event `.wake`; `nil` for never.
    var wakeAt: Instant? { get }

    /// Processes an event. The first is `.wake`, and none follows the step `.finish`.
    mutating func run(_ event: ProcedureEvent, now: Instant) -> ProcedureStep<Outcome>
}

package enum ProcedureEvent: Sendable {
    /// The procedure starts, or its `wakeAt` has passed.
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

package enum ProcedureStep<Outcome: Sendable>: Sendable {
    /// Waits for the next event. An open query stays open.
    case wait
    /// This and `.askPeer` replace an open query.
    case ask(ReplicaQuery)
    case askPeer(PeerQuery)
    case finish(Outcome)
}

/// A query to the member's own replica.
package enum ReplicaQuery: Sendable {
    /// Reply: `.barrier`, when a quorum has confirmed the leader and all entries that were
    /// committed before are applied here.
    case barrier
    /// Proposes a checkpoint, if this member leads. Reply: `.v3`.
    case checkpoint(LeaseCheckpoint)
    /// The hash of all keys at the latest revision. It has no timeout, because it reads the whole
    /// database. Reply: `.v3`.
    case hash
}

/// A request to the peer port of another member (Protocol/peer-and-disk.md 2). It always gets one
/// response, `.failed` at the latest after its timeout.
package enum PeerQuery: Sendable {
    /// `leader` contains the leader's peer URLs. The timeout is the request timeout.
    case lease(LeaseQuery.Request, leader: [String])
    case hash(of: Member, revision: Int64, timeoutMilliseconds: UInt64)
    case version(of: Member, timeoutMilliseconds: UInt64)
}

package enum PeerResponse: Sendable {
    /// See `LeaseQuery.Outcome`.
    case lease(LeaseTimeToLiveResponse)
    case hash(HashKVResponse)
    /// The server version.
    case version(SemanticVersion)
    /// `.leaseNotFound` if the leader does not know a lease.
    case failed(ServerError)
}
