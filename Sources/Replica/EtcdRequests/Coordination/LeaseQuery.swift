//  The lease requests that only the leader can serve (Ordering.md, *leases need a punctual
//  leader*).

import EtcdLease
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// A procedure that serves one keep-alive, or one request for a lease's remaining TTL. A leader
/// whose ticks are on time renews a live lease in the first step, without waiting for its disk.
///
/// A follower forwards a client's request to the leader. The request is retried until it times out,
/// or until the client should move to a member that can reach the leader. A request that another
/// member has forwarded gets only one attempt, because that member retries it.
package struct LeaseQuery: CoordinatedProcedure {
    /// The lease, without a response header; after a keep-alive, only its ID and TTL are set. The
    /// error is `.leaseNotFound` if the lease does not exist.
    package typealias Outcome = Result<LeaseTimeToLiveResponse, ServerError>

    package enum Request: Sendable, Hashable {
        /// Renews the lease for its full TTL.
        case renew(Int64)
        case timeToLive(Int64, withKeys: Bool)

        fileprivate var lease: Int64 {
            switch self {
            case .renew(let id), .timeToLive(let id, _): id
            }
        }
    }

    package enum Origin: Sendable {
        /// A client of this member. For a keep-alive, the caller must check the permission; for
        /// `.timeToLive`, the query checks it.
        case client(CallContext)
        /// Another member, which has checked the permissions of its client.
        case peer
    }

    private enum Phase {
        case starting
        /// Waits until this member has applied all entries that were committed when the request
        /// arrived.
        case catchingUp
        /// Waits for a read barrier, which shows that this member leads and knows all leases.
        case confirming
        /// Waits until an entry has cleared the lease's checkpoint. The lease is then renewed
        /// again, so that its TTL counts from the response.
        case recording
        case forwarded(leader: [String])
        case pausing
    }

    /// The result of looking up the lease on the leader.
    private enum Finding {
        case live(LeaseTimeToLiveResponse)
        /// The lease is renewed, but a new leader would not know that until this checkpoint is
        /// applied.
        case needs(LeaseCheckpoint)
        /// The lease has expired, and its revocation is overdue.
        case expired
        /// The lease does not exist, or its grant is not applied yet.
        case notFound
        /// Try again shortly: the term has only just begun, or the lease has only just expired.
        case notYet
    }

    /// The pause between attempts, as in etcd.
    private static let retryMilliseconds: UInt64 = 50
    /// How often a forwarded request checks whether the leader has changed, while it has no
    /// response.
    private static let leaderCheckMilliseconds: UInt64 = 100
    /// For how long after a lease has expired a keep-alive waits for the revocation. etcd waits
    /// without a limit. Here the wait is limited, because the responses for live leases may be
    /// queued behind this one.
    private static let revocationMilliseconds: UInt64 = 500
    /// How long a request from a peer waits for the applied index, and again for a read barrier.
    /// The time is short because a stalled leader may have been replaced, and the peer can then try
    /// the new leader.
    private static let peerWaitMilliseconds: UInt64 = 1_000

    private let request: Request
    private let origin: Origin
    private let handler: RequestHandler
    private var phase = Phase.starting
    /// For a client's request, when it times out; for a peer's request, when the current phase
    /// does.
    private var deadline: Instant?
    private var nextCheck: Instant?
    /// The leader that has not responded to any attempt, and the time of the first one.
    private var silent: (leader: [String], since: Instant)?
    private var hasTimedOut = false

    /// Creates the query.
    ///
    /// - Parameter deadline: when a client's request times out; by default after the request
    ///   timeout.
    package init(
        _ request: Request, from origin: Origin, handler: RequestHandler, deadline: Instant? = nil
    ) {
        self.deadline = deadline
        self.request = request
        self.origin = origin
        self.handler = handler
    }

    package var wakeAt: Instant? { nextCheck.map { min($0, deadline ?? $0) } ?? deadline }

    /// Whether lease checkpoints may be proposed. A checkpoint in the Raft log makes etcd 3.3 exit.
    private var takesCheckpoints: Bool { handler.versions.oldestRelease >= .etcd34 }

    private var isFromPeer: Bool {
        if case .peer = origin { true } else { false }
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Outcome> {
        switch event {
        case .wake: return wake(now)
        case .termStarted: return .wait
        case .rejected(let error):
            // The lease is extended already, so there is time for another attempt.
            if case .recording = phase, error != .stopped { return retry(now) }
            return .finish(.failure(isFromPeer ? .notPrimaryLessor : error))
        case .reply(let reply): return receive(reply, now)
        case .response(.lease(let lease)), .lateResponse(.lease(let lease)):
            return .finish(.success(lease))
        case .response(.failed(.leaseNotFound)), .lateResponse(.failed(.leaseNotFound)):
            return .finish(.failure(.leaseNotFound))
        case .response(let response):
            guard case .forwarded = phase else { return .wait }
            switch response {
            case .failed(.notPrimaryLessor), .failed(.timeoutWaitingForApply): silent = nil
            case .failed(.timeout): hasTimedOut = true
            default: break
            }
            return retry(now)
        case .lateResponse: return .wait
        }
    }

    private mutating func wake(_ now: Instant) -> CoordinatorStep<Outcome> {
        let isOverdue = deadline.map { $0 <= now } ?? false
        if isOverdue, !isFromPeer {
            return .finish(.failure(handler.status.leader == .none ? .noLeader : .timeout))
        }
        if shouldClientMove(now) { return .finish(.failure(.timeoutDueToConnectionLost)) }
        switch phase {
        case .starting where isFromPeer:
            // As in etcd, catch up first, so that the response includes the keys of all entries
            // that the peer may have applied.
            let committed = handler.status.committed
            guard case .timeToLive = request, handler.status.applied < committed else {
                return attempt(now)
            }
            phase = .catchingUp
            deadline = now.advanced(byMilliseconds: Self.peerWaitMilliseconds)
            return .ask(.replica(.applied(committed)))
        case .starting:
            deadline = deadline ?? now.advanced(byMilliseconds: handler.requestTimeoutMilliseconds)
            return attempt(now)
        case .catchingUp: return .finish(.failure(.timeoutWaitingForApply))
        case .forwarded(let leader) where leader == handler.cluster.leaderURLs:
            nextCheck = now.advanced(byMilliseconds: Self.leaderCheckMilliseconds)
            return .wait
        // A timeout confirms nothing.
        case .confirming where isOverdue: return retry(now)
        case .forwarded, .pausing, .confirming: return attempt(now)
        case .recording: return .wait
        }
    }

    private mutating func receive(_ reply: Reply, _ now: Instant) -> CoordinatorStep<Outcome> {
        switch (phase, reply) {
        case (.catchingUp, .barrier), (.recording, .v3(.success)): attempt(now)
        case (.confirming, .barrier): attempt(now, isConfirmed: true)
        case (.recording, .failed(.timeout)): .finish(.failure(.timeout))
        case (.recording, .v3(.failure(let error))) where !isFromPeer: .finish(.failure(error))
        default: retry(now)
        }
    }

    /// Answers the request from the local leases if this member may do so. Otherwise forwards the
    /// request, confirms this member's leadership, or schedules a retry.
    ///
    /// - Parameter isConfirmed: whether a read barrier since the arrival of the request has shown
    ///   that this member leads and has applied everything. Without that, the member cannot know
    ///   that a lease does not exist, and it does not respond at all while it may have been
    ///   deposed.
    private mutating func attempt(_ now: Instant, isConfirmed: Bool = false)
        -> CoordinatorStep<Outcome>
    {
        nextCheck = nil
        if let rejection = permissionError { return .finish(.failure(rejection)) }
        let status = handler.status
        guard status.raftState == .leader else {
            guard !isFromPeer, let leader = handler.cluster.leaderURLs else { return retry(now) }
            return forward(to: leader, now)
        }
        // Ticks and leases are timed by the member's clock, which need not be the driver's.
        let time = handler.clock.monotonic()
        let knowsAll = isConfirmed || status.leadsUndisputed
        // Ordering.md, *revocations before keep-alives*.
        let isOutdated = !knowsAll && status.lacksRevocation(of: request.lease)
        // The lease is extended even if the response has to wait.
        let finding = lookUp(term: status.term, at: time)
        // Another leader may have revoked the lease while this member was suspended.
        guard knowsAll || status.leads(at: time) else { return confirm(now) }
        if isOutdated { return retry(now) }
        switch finding {
        case .notFound: return knowsAll ? .finish(.failure(.leaseNotFound)) : confirm(now)
        case .expired: return .finish(.failure(.leaseNotFound))
        case .notYet: return retry(now)
        case .needs(let checkpoint):
            phase = .recording
            if isFromPeer { deadline = nil }
            return .ask(.replica(.checkpoint(checkpoint, status.term)))
        case .live(let lease):
            if case .renew = request { handler.v3.metrics.leasesRenewed.add() }
            return .finish(.success(lease))
        }
    }

    /// Executes the request on the leases of this member, which leads `term`.
    private func lookUp(term: Term, at time: Instant) -> Finding {
        let lessor = handler.v3.lessor
        switch request {
        case .timeToLive(let id, let withKeys):
            if awaitsPredecessor(term: term, at: time) { return .notYet }
            guard let view = lessor.timeToLive(id, withKeys: withKeys, now: time) else {
                return .notFound
            }
            return .live(
                LeaseTimeToLiveResponse(
                    id: id, ttl: view.ttl, grantedTTL: view.grantedTTL, keys: view.keys))
        case .renew(let id):
            switch lessor.renew(id, term: term.rawValue, now: time) {
            case .needsCheckpoint(_, let checkpoint) where takesCheckpoints:
                return .needs(checkpoint)
            case .renewed(let ttl), .needsCheckpoint(let ttl, _):
                return .live(LeaseTimeToLiveResponse(id: id, ttl: ttl))
            case .expired(let end):
                let limit = end.advanced(byMilliseconds: Self.revocationMilliseconds)
                return time < limit ? .notYet : .expired
            case .notFound: return .notFound
            case .notPrimary: return .notYet
            }
        }
    }

    /// Returns whether the remaining TTLs from the previous leader are about to arrive. A request
    /// for the TTL waits for them, because a TTL that has been reported must not be shortened
    /// afterwards.
    private func awaitsPredecessor(term: Term, at time: Instant) -> Bool {
        guard handler.status.predecessor?.term.next == term else { return false }
        guard let promotion = handler.v3.lessor.promotion, promotion.term == term.rawValue else {
            return true
        }
        return time < promotion.at.advanced(byMilliseconds: handler.settings.electionMilliseconds)
    }

    private mutating func forward(to leader: [String], _ now: Instant) -> CoordinatorStep<Outcome> {
        phase = .forwarded(leader: leader)
        nextCheck = now.advanced(byMilliseconds: Self.leaderCheckMilliseconds)
        if silent?.leader != leader { silent = (leader, now) }
        // An idle connection may have died unnoticed, so the first attempt is short. A list of keys
        // may take long.
        var isShort = !hasTimedOut
        if case .timeToLive(_, withKeys: true) = request { isShort = false }
        let timeout =
            isShort ? handler.settings.electionMilliseconds / 2 : handler.requestTimeoutMilliseconds
        return .ask(.peer(.lease(request, leader: leader, timeoutMilliseconds: timeout)))
    }

    /// Returns whether the client should move to another member, because this member has been
    /// unable to reach its leader for a third of the lease's TTL. It waits at least two election
    /// timeouts, within which a leader that has stopped is replaced anyway.
    private func shouldClientMove(_ now: Instant) -> Bool {
        guard case .renew(let id) = request, let silent else { return false }
        let milliseconds = now.nanoseconds(since: silent.since) / 1_000_000
        guard milliseconds > 2 * handler.settings.electionMilliseconds,
            silent.leader == handler.cluster.leaderURLs,
            let lease = handler.v3.lessor.timeToLive(id, withKeys: false, now: now)
        else { return false }
        return Int64(milliseconds) * 3 / 1_000 >= lease.grantedTTL
    }

    /// Waits for a read barrier, to confirm that this member leads. The barrier depends on the
    /// apply role and therefore on the disk. So the request is also retried at intervals, in case
    /// the ticks confirm the leadership sooner.
    private mutating func confirm(_ now: Instant) -> CoordinatorStep<Outcome> {
        nextCheck = now.advanced(byMilliseconds: Self.retryMilliseconds)
        if case .confirming = phase { return .wait }
        phase = .confirming
        if isFromPeer { deadline = now.advanced(byMilliseconds: Self.peerWaitMilliseconds) }
        return .ask(.replica(.barrier))
    }

    private mutating func retry(_ now: Instant) -> CoordinatorStep<Outcome> {
        if isFromPeer { return .finish(.failure(.notPrimaryLessor)) }
        phase = .pausing
        nextCheck = now.advanced(byMilliseconds: Self.retryMilliseconds)
        return .wait
    }

    private var permissionError: ServerError? {
        guard case .timeToLive(let id, let withKeys) = request, case .client(let context) = origin
        else { return nil }
        if let rejection = handler.access.denial(.user, context) { return rejection }
        return withKeys ? handler.access.denial(.keys { $0.readError(ofLease: id) }, context) : nil
    }
}
