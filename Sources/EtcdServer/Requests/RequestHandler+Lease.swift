//  The v3 lease requests. Grants and revocations go through the log; only the leader renews leases.

import EtcdAuth
import EtcdLease
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import Raft
package import RuntimeCore

/// The response to a lease request, or how to get it.
package enum LeaseResponse<Value: Sendable>: Sendable {
    case here(Value)
    /// Valid once this request is applied, which `.v3(.leaseCheckpoint)` reports.
    case afterCheckpoint(RequestID, Value)
    /// Repeat the request with `isConfirmed` when `.barrier` has arrived for this id.
    case afterBarrier(RequestID)
    /// Forward the request to the leader, which has these peer URLs.
    case forward([String])
    case failed(ServerError)
}

extension RequestHandler {
    /// Assigns an id if the request has none.
    package func leaseGrant(
        _ request: LeaseGrantRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        var request = request
        if let rejection = authenticationError(context) { return .failure(rejection) }
        while request.id == 0 { request.id = Int64(makeID().rawValue & UInt64(Int64.max)) }
        guard admits(BackendQuota.costOfLease) else { return .failure(.databaseSpaceExceeded) }
        return propose(.leaseGrant(request), context, address)
    }

    package func leaseRevoke(
        _ request: LeaseRevokeRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = authenticationError(context) { return .failure(rejection) }
        return propose(.leaseRevoke(request), context, address)
    }

    // MARK: permissions (Protocol/grpc-v3.md 8)

    /// Renewing a lease requires write permission for all its keys.
    package func leaseRenewalPermissionError(_ id: Int64, _ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled else { return nil }
        return authenticationError(context) ?? rejection(context) { $0.writeError(toLease: id) }
    }

    /// Returns an error if the caller may not read these keys, which another member returned.
    package func readError(_ keys: [Bytes], _ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled, !keys.isEmpty else { return nil }
        return rejection(context) { $0.rejection(.read, ofKeys: keys) }
    }

    /// The list contains all leases, so it requires read permission for the keys of each.
    package func listError(_ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled else { return nil }
        let leases = v3.lessor.leases()
        return authenticationError(context)
            ?? rejection(context) { checks in
                for lease in leases {
                    if let rejection = checks.readError(ofLease: lease) { return rejection }
                }
                return nil
            }
    }

    /// Renews a lease for its full TTL. The TTL in the response is 0 if the lease does not exist.
    ///
    /// - Parameters:
    ///   - isConfirmed: whether this member was the leader and had applied everything after the
    ///     request arrived. Otherwise it cannot know that a lease does not exist, and gives no
    ///     response at all while it may have been deposed.
    ///   - address: evaluated only if the response has to wait.
    package func leaseRenew(
        _ id: Int64, isConfirmed: Bool = false, address: () -> ReplyAddress
    ) -> LeaseResponse<LeaseKeepAliveResponse> {
        // Read before renewing, as in etcd.
        var response = LeaseKeepAliveResponse()
        response.header = header(revision: v3.reader.currentRevision)
        response.id = id
        guard status.raftState == .leader else {
            return leaderURLs.map { .forward($0) } ?? .failed(.noLeader)
        }
        let now = clock.monotonic()
        let knowsAll = isConfirmed || status.leadsUndisputed
        // Another leader may have revoked the lease while this member was suspended.
        guard knowsAll || status.leads(at: now) else { return afterBarrier(address) }
        switch v3.lessor.renew(id, now: now) {
        case .renewed(let ttl):
            v3.metrics.leasesRenewed.add()
            response.ttl = ttl
            return .here(response)
        case .renewedOnceApplied(let ttl, let checkpoint):
            response.ttl = ttl
            // etcd 3.3 stops at a checkpoint.
            guard oldestRelease >= .etcd34 else { return .here(response) }
            let request = LeaseCheckpointRequest(checkpoints: [checkpoint])
            switch propose(
                .leaseCheckpoint(request), forwarding: .leaderOnly, CallContext(), address())
            {
            case .success(let id): return .afterCheckpoint(id, response)
            case .failure(let error): return .failed(error)
            }
        case .notFound:
            // The lease has expired but is not revoked yet: the caller retries until it is, as in
            // etcd.
            if v3.lessor.contains(id) { return .failed(.notPrimaryLessor) }
            return knowsAll ? .here(response) : afterBarrier(address)
        case .notPrimary: return .failed(.notPrimaryLessor)
        }
    }

    /// Requests a barrier. After it, this member knows whether it leads and which leases exist.
    private func afterBarrier<Value: Sendable>(_ address: () -> ReplyAddress)
        -> LeaseResponse<Value>
    {
        switch linearizableBarrier(address: address()) {
        case .success(let barrier): .afterBarrier(barrier)
        case .failure(let error): .failed(error)
        }
    }

    /// The TTL in the response is -1 if the lease does not exist.
    ///
    /// - Parameters:
    ///   - context: `nil` for another member, which has already checked its client.
    ///   - isConfirmed: as for `leaseRenew`.
    ///   - address: evaluated only if the response has to wait.
    package func leaseTimeToLive(
        _ request: LeaseTimeToLiveRequest, context: CallContext?, isConfirmed: Bool = false,
        address: () -> ReplyAddress
    ) -> LeaseResponse<LeaseTimeToLiveResponse> {
        if let context, let rejection = authenticationError(context) { return .failed(rejection) }
        if request.keys, let context,
            let rejection = rejection(context, { $0.readError(ofLease: request.id) })
        {
            return .failed(rejection)
        }
        guard status.raftState == .leader else {
            return leaderURLs.map { .forward($0) } ?? .failed(.noLeader)
        }
        let now = clock.monotonic()
        let knowsAll = isConfirmed || status.leadsUndisputed
        guard knowsAll || status.leads(at: now) else { return afterBarrier(address) }
        var response = LeaseTimeToLiveResponse()
        response.header = header(revision: v3.reader.currentRevision)
        response.id = request.id
        if let view = v3.lessor.timeToLive(request.id, withKeys: request.keys, now: now) {
            response.ttl = view.ttl
            response.grantedTTL = view.grantedTTL
            response.keys = view.keys
            return .here(response)
        }
        response.ttl = -1
        return knowsAll ? .here(response) : afterBarrier(address)
    }

    package func leaseLeases() -> LeaseLeasesResponse {
        var response = LeaseLeasesResponse()
        response.header = header(revision: v3.reader.currentRevision)
        response.leases = v3.lessor.leases().map { LeaseStatus(id: $0) }
        return response
    }

    /// The peer URLs of the leader; `nil` if there is none, or if it is this member.
    package var leaderURLs: [String]? {
        let leader = status.leader
        guard leader != .none, leader != members.localID else { return nil }
        return members.member(leader)?.peerURLs
    }
}
