//  The lease requests that only the leader can serve (Ordering.md, *leases need a punctual
//  leader*).

import EtcdLease
import EtcdMembership
package import EtcdProto
import EtcdServer
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// One renewal of a lease, or one request for its remaining time. A leader that ticks on time
/// finishes it in the first step.
///
/// A client's request is forwarded to the leader if necessary, and repeated until the request
/// timeout, or until the client should try a member that can reach the leader. A request that
/// another member has forwarded gets one attempt, because that member repeats it.
package struct LeaseQuery: CoordinatedProcedure {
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
        /// Waits until the entries are applied that were committed when the request arrived.
        case catchingUp
        /// Waits for the barrier that shows that this member leads and knows all leases.
        case confirming
        /// Waits until an entry has removed the lease's earlier end. The renewal is then repeated,
        /// so that its TTL counts from the response.
        case recording
        case forwarded(leader: [String])
        case pausing
    }

    /// The pause between attempts, as in etcd.
    private static let retryMilliseconds: UInt64 = 50
    /// How soon a forwarded request goes to a new leader if the old one does not respond.
    private static let leaderCheckMilliseconds: UInt64 = 100
    /// How often a renewal that waits for the log extends its lease.
    private static let extensionMilliseconds: UInt64 = 500
    /// How long a peer waits for the applied index, and again for a barrier. A stalled leader may
    /// have been replaced, and the peer can find the new one in the meantime.
    private static let peerWaitMilliseconds: UInt64 = 1_000

    private let request: Request
    private let origin: Origin
    private let handler: RequestHandler
    private var phase = Phase.starting
    /// For a client the end of the request, for a peer that of the phase.
    private var deadline: Instant?
    private var nextCheck: Instant?
    /// The leader that has not responded to any attempt, and the time of the first one.
    private var silent: (leader: [String], since: Instant)?
    private var hasTimedOut = false

    package init(_ request: Request, from origin: Origin, handler: RequestHandler) {
        self.request = request
        self.origin = origin
        self.handler = handler
    }

    package var wakeAt: Instant? { nextCheck.map { min($0, deadline ?? $0) } ?? deadline }

    /// A checkpoint in the log makes etcd 3.3 exit.
    private var takesCheckpoints: Bool { handler.versions.oldestRelease >= .etcd34 }

    private var isFromPeer: Bool {
        if case .peer = origin { true } else { false }
    }

    package mutating func run(_ event: CoordinatorEvent, now: Instant) -> CoordinatorStep<Outcome> {
        switch event {
        case .wake: return wake(now)
        case .termStarted: return .wait
        case .rejected(let error):
            // The lease is extended already, and a later record will include the renewal.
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
            // Otherwise a lease whose revocation is committed could still be renewed.
            let committed = handler.status.committed
            if handler.status.applied >= committed { return attempt(now) }
            keepWhileWaiting()
            phase = .catchingUp
            deadline = now.advanced(byMilliseconds: Self.peerWaitMilliseconds)
            return .ask(.replica(.applied(committed)))
        case .starting:
            deadline = now.advanced(byMilliseconds: handler.requestTimeoutMilliseconds)
            return attempt(now)
        case .catchingUp: return .finish(.failure(.timeoutWaitingForApply))
        case .forwarded(let leader) where leader == handler.cluster.leaderURLs:
            nextCheck = now.advanced(byMilliseconds: Self.leaderCheckMilliseconds)
            return .wait
        case .forwarded, .pausing: return attempt(now)
        // A timeout confirms nothing.
        case .confirming: return retry(now)
        case .recording:
            keepWhileWaiting()
            nextCheck = now.advanced(byMilliseconds: Self.extensionMilliseconds)
            return .wait
        }
    }

    private mutating func receive(_ reply: Reply, _ now: Instant) -> CoordinatorStep<Outcome> {
        switch (phase, reply) {
        case (.catchingUp, .barrier): attempt(now)
        case (.confirming, .barrier): attempt(now, isConfirmed: true)
        case (.recording, .barrier), (.recording, .v3(.success)): attempt(now)
        case (.recording, .failed(.timeout)): .finish(.failure(.timeout))
        case (.recording, .v3(.failure(let error))) where !isFromPeer: .finish(.failure(error))
        default: retry(now)
        }
    }

    /// Answers the request from the local leases if this member may, and otherwise forwards it,
    /// confirms the leadership or retries.
    ///
    /// - Parameter isConfirmed: whether a barrier since the arrival of the request has shown that
    ///   this member leads and has applied everything. Without that, it cannot know that a lease
    ///   does not exist, and does not respond at all while it may have been deposed.
    private mutating func attempt(_ now: Instant, isConfirmed: Bool = false)
        -> CoordinatorStep<Outcome>
    {
        nextCheck = nil
        if isFromPeer { deadline = nil }
        if let rejection = permissionError { return .finish(.failure(rejection)) }
        let status = handler.status
        guard status.raftState == .leader else {
            guard !isFromPeer, let leader = handler.cluster.leaderURLs else { return retry(now) }
            return forward(to: leader, now)
        }
        // Ticks and leases are timed by the member's clock, which need not be the driver's.
        let time = handler.clock.monotonic()
        if !isFromPeer, hasStalled(at: time) {
            // The lease may have been revoked since. This member will catch up or step down.
            keepWhileWaiting()
            return retry(now)
        }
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
            let term = status.term
            switch lessor.renew(id, term: term.rawValue, now: time) {
            case .needsRecord(let record): return self.record(.leaseTime(record, term), now)
            case .needsCheckpoint(_, let checkpoint) where takesCheckpoints:
                return record(.checkpoint(checkpoint, term), now)
            case .renewed(let ttl), .needsCheckpoint(let ttl, _):
                handler.v3.metrics.leasesRenewed.add()
                return .finish(.success(LeaseTimeToLiveResponse(id: id, ttl: ttl)))
            case .notPrimary, .deferred: return retry(now)
            case .notFound:
                // As in etcd, the request for an expired lease waits until that is revoked.
                if lessor.contains(id) { return retry(now) }
            }
        }
        return knowsAll ? .finish(.failure(.leaseNotFound)) : confirm(now)
    }

    private mutating func record(_ query: ReplicaQuery, _ now: Instant) -> CoordinatorStep<Outcome>
    {
        phase = .recording
        nextCheck = now.advanced(byMilliseconds: Self.extensionMilliseconds)
        return .ask(.replica(query))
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

    /// Whether this member has a leader that it cannot reach, for so long that the lease is in
    /// danger. A leader that has stopped is given up within two election timeouts.
    private func shouldClientMove(_ now: Instant) -> Bool {
        guard case .renew(let id) = request, let silent else { return false }
        let milliseconds = now.nanoseconds(since: silent.since) / 1_000_000
        guard milliseconds > 2 * handler.settings.electionMilliseconds,
            silent.leader == handler.cluster.leaderURLs,
            let lease = handler.v3.lessor.timeToLive(id, withKeys: false, now: now)
        else { return false }
        return Int64(milliseconds) * 3 / 1_000 >= lease.grantedTTL
    }

    /// Whether committed entries have waited for half an election timeout.
    private func hasStalled(at time: Instant) -> Bool {
        let status = handler.status
        let patience = handler.settings.electionMilliseconds / 2
        return status.applied < status.committed
            && status.health(at: time, stallMilliseconds: patience).contains(.stalled)
    }

    /// Extends the lease of a renewal without promising it, so that the lease does not expire
    /// because this member lags.
    private func keepWhileWaiting() {
        guard case .renew(let id) = request else { return }
        handler.v3.lessor.extend(id, now: handler.clock.monotonic())
    }

    private mutating func confirm(_ now: Instant) -> CoordinatorStep<Outcome> {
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
        if let rejection = handler.access.authenticationError(context) { return rejection }
        return withKeys ? handler.access.rejection(context) { $0.readError(ofLease: id) } : nil
    }
}
