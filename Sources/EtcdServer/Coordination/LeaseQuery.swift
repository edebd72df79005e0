//  The lease requests that only the leader can serve (Ordering.md, *leases need a punctual
//  leader*).

import EtcdLease
import EtcdMembership
package import EtcdProto
import Raft
package import RuntimeCore

/// One renewal of a lease, or one request for its remaining time. A leader that ticks on time
/// finishes it in the first step.
///
/// A client's request is forwarded to the leader if necessary, and repeated until the request
/// timeout. A request that another member has forwarded gets one attempt, because that member
/// repeats it.
package struct LeaseQuery: Procedure {
    /// The lease without a header, after a renewal only its id and TTL. The error is
    /// `.leaseNotFound` if the lease does not exist.
    package typealias Outcome = Result<LeaseTimeToLiveResponse, ServerError>

    package enum Request: Sendable, Hashable {
        /// Renews the lease for its full TTL.
        case renew(Int64)
        case timeToLive(Int64, withKeys: Bool)
    }

    package enum Origin: Sendable {
        /// The caller checks the permission for a renewal, the query that for `.timeToLive`.
        case client(CallContext)
        /// Another member, which has checked the permissions of its client.
        case peer
    }

    private enum Phase {
        case starting
        /// Waits until this index is applied.
        case catchingUp(LogIndex)
        /// Waits for the barrier that shows that this member leads and knows all leases.
        case confirming
        /// The response is valid once the checkpoint that records the renewal is applied.
        case checkpointing(LeaseTimeToLiveResponse)
        case forwarded(leader: [String])
        case pausing
    }

    /// The pause between attempts, as in etcd.
    private static let retryMilliseconds: UInt64 = 50
    /// How soon a forwarded request goes to a new leader if the old one does not respond. A lease
    /// may be shorter than the request timeout.
    private static let leaderCheckMilliseconds: UInt64 = 200
    private static let applyCheckMilliseconds: UInt64 = 10
    /// How long a peer waits for the applied index, and again for a barrier. A stalled leader may
    /// have been replaced, and the peer can look for the new one in the meantime.
    private static let peerWaitMilliseconds: UInt64 = 1_000

    private let request: Request
    private let origin: Origin
    private let handler: RequestHandler
    private var phase = Phase.starting
    /// For a client the end of the request, for a peer that of the phase.
    private var deadline: Instant?
    private var nextCheck: Instant?

    package init(_ request: Request, from origin: Origin, handler: RequestHandler) {
        self.request = request
        self.origin = origin
        self.handler = handler
    }

    package var wakeAt: Instant? { nextCheck.map { min($0, deadline ?? $0) } ?? deadline }

    private var isFromPeer: Bool {
        if case .peer = origin { true } else { false }
    }

    package mutating func run(_ event: ProcedureEvent, now: Instant) -> ProcedureStep<Outcome> {
        switch event {
        case .wake: return wake(now)
        case .termStarted: return .wait
        case .rejected(let error): return .finish(.failure(isFromPeer ? .notPrimaryLessor : error))
        case .reply(let reply): return receive(reply, now)
        case .response(.lease(let lease)), .lateResponse(.lease(let lease)):
            return .finish(.success(lease))
        case .response(.failed(.leaseNotFound)), .lateResponse(.failed(.leaseNotFound)):
            return .finish(.failure(.leaseNotFound))
        case .response:
            guard case .forwarded = phase else { return .wait }
            return retry(now)
        case .lateResponse: return .wait
        }
    }

    private mutating func wake(_ now: Instant) -> ProcedureStep<Outcome> {
        let isOverdue = deadline.map { $0 <= now } ?? false
        if isOverdue, !isFromPeer {
            return .finish(.failure(handler.status.leader == .none ? .noLeader : .timeout))
        }
        switch phase {
        case .starting where isFromPeer:
            // Otherwise a lease whose revocation is committed could still be renewed.
            phase = .catchingUp(handler.status.committed)
            deadline = now.advanced(byMilliseconds: Self.peerWaitMilliseconds)
            return wake(now)
        case .starting:
            deadline = now.advanced(byMilliseconds: handler.requestTimeoutMilliseconds)
            return attempt(now)
        case .catchingUp(let index):
            if handler.status.applied >= index { return attempt(now) }
            if isOverdue { return .finish(.failure(.timeoutWaitingForApply)) }
            nextCheck = now.advanced(byMilliseconds: Self.applyCheckMilliseconds)
            return .wait
        case .forwarded(let leader) where leader == handler.leaderURLs:
            nextCheck = now.advanced(byMilliseconds: Self.leaderCheckMilliseconds)
            return .wait
        case .forwarded, .pausing: return attempt(now)
        // A timeout confirms nothing.
        case .confirming, .checkpointing: return retry(now)
        }
    }

    private mutating func receive(_ reply: Reply, _ now: Instant) -> ProcedureStep<Outcome> {
        switch (phase, reply) {
        case (.confirming, .barrier): attempt(now, isConfirmed: true)
        case (.checkpointing(let lease), .v3(.success)): .finish(.success(lease))
        case (.checkpointing, _) where isFromPeer: .finish(.failure(.timeout))
        // The member lost its leadership before the checkpoint was applied.
        case (.checkpointing, .failed(.notLeader)): retry(now)
        case (.checkpointing, .failed(let error)), (.checkpointing, .v3(.failure(let error))):
            .finish(.failure(error))
        default: retry(now)
        }
    }

    /// - Parameter isConfirmed: whether this member was the leader and had applied everything after
    ///   the request arrived. Otherwise it cannot know that a lease does not exist, and gives no
    ///   response at all while it may have been deposed.
    private mutating func attempt(_ now: Instant, isConfirmed: Bool = false)
        -> ProcedureStep<Outcome>
    {
        nextCheck = nil
        if isFromPeer { deadline = nil }
        if let rejection = permissionError { return .finish(.failure(rejection)) }
        let status = handler.status
        guard status.raftState == .leader else {
            guard !isFromPeer, let leader = handler.leaderURLs else { return retry(now) }
            phase = .forwarded(leader: leader)
            nextCheck = now.advanced(byMilliseconds: Self.leaderCheckMilliseconds)
            return .askPeer(.lease(request, leader: leader))
        }
        // Ticks and leases are timed by the member's clock, which need not be the driver's.
        let time = handler.clock.monotonic()
        let knowsAll = isConfirmed || status.leadsUndisputed
        // Another leader may have revoked the lease while this member was suspended.
        guard knowsAll || status.leads(at: time) else { return confirm(now) }
        let lessor = handler.v3.lessor
        switch request {
        case .timeToLive(let id, let withKeys):
            guard let view = lessor.timeToLive(id, withKeys: withKeys, now: time) else { break }
            let lease = LeaseTimeToLiveResponse(
                id: id, ttl: view.ttl, grantedTTL: view.grantedTTL, keys: view.keys)
            return .finish(.success(lease))
        case .renew(let id):
            switch lessor.renew(id, now: time) {
            case .renewed(let ttl):
                handler.v3.metrics.leasesRenewed.add()
                return .finish(.success(LeaseTimeToLiveResponse(id: id, ttl: ttl)))
            case .renewedOnceApplied(let ttl, let checkpoint):
                let lease = LeaseTimeToLiveResponse(id: id, ttl: ttl)
                // etcd 3.3 stops at a checkpoint.
                guard handler.oldestRelease >= .etcd34 else { return .finish(.success(lease)) }
                phase = .checkpointing(lease)
                return .ask(.checkpoint(checkpoint))
            case .notPrimary: return retry(now)
            case .notFound:
                // As in etcd, the request for an expired lease waits until that is revoked.
                if lessor.contains(id) { return retry(now) }
            }
        }
        return knowsAll ? .finish(.failure(.leaseNotFound)) : confirm(now)
    }

    private mutating func confirm(_ now: Instant) -> ProcedureStep<Outcome> {
        phase = .confirming
        if isFromPeer { deadline = now.advanced(byMilliseconds: Self.peerWaitMilliseconds) }
        return .ask(.barrier)
    }

    private mutating func retry(_ now: Instant) -> ProcedureStep<Outcome> {
        if isFromPeer { return .finish(.failure(.notPrimaryLessor)) }
        phase = .pausing
        nextCheck = now.advanced(byMilliseconds: Self.retryMilliseconds)
        return .wait
    }

    private var permissionError: ServerError? {
        guard case .timeToLive(let id, let withKeys) = request, case .client(let context) = origin
        else { return nil }
        if let rejection = handler.authenticationError(context) { return rejection }
        return withKeys ? handler.rejection(context) { $0.readError(ofLease: id) } : nil
    }
}
