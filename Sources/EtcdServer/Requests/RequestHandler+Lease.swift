//  The v3 lease requests. Grants and revocations go through the log; `LeaseQuery` renews leases.

import EtcdAuth
import EtcdLease
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import Raft
package import RuntimeCore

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
