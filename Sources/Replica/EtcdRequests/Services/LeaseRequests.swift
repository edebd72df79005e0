//  The v3 lease requests. Grants and revocations go through the Raft log; `LeaseQuery` serves
//  keep-alives.

import EtcdAuth
import EtcdLease
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// The requests of the Lease service. The reply to a grant or a revocation is `.v3`.
package final class LeaseRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let access: AccessControl
    private let quota: QuotaCheck

    init(_ replica: Replica, proposer: Proposer, access: AccessControl, quota: QuotaCheck) {
        self.replica = replica
        self.proposer = proposer
        self.access = access
        self.quota = quota
    }

    private var v3: V3ReadState { replica.v3 }

    /// Proposes a new lease, and assigns it an ID if the request has none.
    package func grant(
        _ request: LeaseGrantRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        var request = request
        if let rejection = access.denial(.user, context) { return .failure(rejection) }
        while request.id == 0 { request.id = Int64(proposer.makeID().rawValue & UInt64(Int64.max)) }
        guard quota.admits(cost: BackendQuota.costOfLease) else {
            return .failure(.databaseSpaceExceeded)
        }
        return proposer.propose(.leaseGrant(request), context, address)
    }

    package func revoke(
        _ request: LeaseRevokeRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = access.denial(.user, context) { return .failure(rejection) }
        return proposer.propose(.leaseRevoke(request), context, address)
    }

    /// Returns the leases that this member knows. The caller checks `listError` first.
    package func list() -> LeaseLeasesResponse {
        var response = LeaseLeasesResponse()
        response.header = replica.currentHeader
        response.leases = v3.lessor.leases().map { LeaseStatus(id: $0) }
        return response
    }

    /// Returns the remaining TTLs of the leases, which the next leader has asked for. From then on,
    /// this member renews no lease in the requested term. Returns `nil` if this member has not seen
    /// a later term yet, or still lacks the TTLs of its own predecessor. Does not wait for any
    /// role.
    ///
    /// A member that is about to stop returns no leases, so their TTLs restart, as in etcd. Clients
    /// that know only this member cannot send a keep-alive until it is back.
    package func handOver(_ request: LeaseTimesRequest) -> LeaseTimes? {
        if request.term <= replica.status.partingTerm.rawValue { return LeaseTimes() }
        let inherits = replica.status.predecessor?.term.next.rawValue == request.term
        guard replica.status.term.rawValue > request.term, !inherits else { return nil }
        // Read the index first, so that the leases are at least as new as the index.
        let applied = replica.status.applied.rawValue
        let leases = v3.lessor.handOver(term: request.term, now: replica.clock.monotonic())
        return LeaseTimes(appliedIndex: applied, leases: leases)
    }

    // MARK: Permissions (Protocol/grpc-v3.md 8)

    /// Returns an error if the caller may not renew the lease. A keep-alive requires write
    /// permission for all keys of the lease.
    package func keepAliveError(_ id: Int64, _ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled else { return nil }
        return access.denial(.user, context)
            ?? access.denial(.keys { $0.writeError(toLease: id) }, context)
    }

    /// Returns an error if the caller may not read these keys, which another member returned.
    package func readError(_ keys: [Bytes], _ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled, !keys.isEmpty else { return nil }
        return access.denial(.keys { $0.rejection(.read, ofKeys: keys) }, context)
    }

    /// Returns an error if the caller may not list the leases. That requires read permission for
    /// the keys of every lease.
    package func listError(_ context: CallContext) -> ServerError? {
        guard v3.auth.isEnabled else { return nil }
        let leases = v3.lessor.leases()
        let keys = Requirement.keys { checks in
            for lease in leases {
                if let rejection = checks.readError(ofLease: lease) { return rejection }
            }
            return nil
        }
        return access.denial(.user, context) ?? access.denial(keys, context)
    }
}
