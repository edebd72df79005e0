//  Checks the permission of a call before its service does any work for it. So a rejected request
//  hashes no password, raises no alarm and does not enter the Raft log.
//
//  This member may not yet have applied an authentication, a grant or a revocation that another
//  member has acknowledged. A rejection is therefore final only after a ReadIndex barrier, which
//  lets this member catch up.

import EtcdAuth
import EtcdNet
import EtcdProto
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

/// The permissions of all methods with a single request. Shared by all event loops.
package struct PermissionGate: Sendable {
    /// The result of a check against the users and roles that this member has now.
    struct Decision {
        var error: ServerError?
        /// Whether the method works without a quorum. If so, a failed ReadIndex barrier does not
        /// fail the call: the decision is made with the users and roles that this member has now.
        var isLocal = false
        /// Whether even a permitted call waits for the barrier. That is needed where the apply role
        /// of some member would not notice that the caller's permission has ended.
        var isLastCheck = false
        /// Whether the method belongs to the Lock or Election service, whose errors have the code
        /// Unknown.
        var isRecipe = false

        var needsBarrier: Bool { error != nil || isLastCheck }
    }

    let handler: RequestHandler

    /// Waits for a ReadIndex barrier, so that this member's users and roles are up to date, and
    /// checks the permission again. Calls `body` if the call is permitted, and otherwise fails it.
    func confirm<Response>(
        _ first: Decision, _ request: some ProtobufMessage, _ call: ServerCall<Response>,
        then body: @escaping () -> Void
    ) {
        call.audit?.unconfirmed = first
        call.catchUp(on: handler, isLocal: first.isLocal) {
            call.audit?.unconfirmed = nil
            call.audit?.identify()
            guard let error = decide(request, call.context).error else { return body() }
            if first.isRecipe { return call.fail(GRPCStatus(.unknown, GRPCStatus(error).message)) }
            // A caller who gives root the password of the v2 user root has proved to know it, too.
            guard error == .needsV2Root,
                let login = handler.access.v2Login(call.context) ?? newLogin(in: request)
            else { return call.fail(error) }
            call.verifyV2Root(login, on: handler) { $0 == nil ? call.fail(error) : body() }
        }
    }

    private func newLogin(in request: some ProtobufMessage) -> Login? {
        switch request {
        case let add as AuthUserAddRequest:
            Login(AuthenticateRequest(name: add.name, password: add.password))
        case let change as AuthUserChangePasswordRequest:
            Login(AuthenticateRequest(name: change.name, password: change.password))
        default: nil
        }
    }

    /// Decides whether the caller may send `request`. A method that is not listed here needs an
    /// administrator.
    func decide(_ request: some ProtobufMessage, _ context: CallContext) -> Decision {
        if handler.access.hasOnlyV2Users { return decide(wayToV2Keys: request, context) }
        /// Checks the permission for a request's keys. As in etcd, the error of an invalid request
        /// takes precedence over a denial.
        func keys(
            _ kind: InternalRaftRequest.Kind, invalid: @autoclosure () -> ServerError?,
            isLocal: @autoclosure () -> Bool = false
        ) -> Decision {
            guard let error = handler.access.denial(.request(kind), context) else {
                return Decision(
                    isLastCheck: handler.proposer.disputes.needsCurrentPermissions(for: kind))
            }
            if let invalid = invalid() { return Decision(error: invalid, isLocal: true) }
            return Decision(error: error, isLocal: isLocal())
        }
        switch request {
        case let put as PutRequest: return keys(.put(put), invalid: handler.kv.checks.check(put))
        case let range as RangeRequest:
            return keys(
                .range(range), invalid: handler.kv.checks.check(range), isLocal: range.serializable)
        case let txn as TxnRequest:
            return keys(
                .txn(txn), invalid: handler.kv.checks.check(txn),
                isLocal: RequestChecks.isReadOnly(txn) && RequestChecks.isSerializable(txn))
        case let delete as DeleteRangeRequest:
            return keys(.deleteRange(delete), invalid: handler.kv.checks.check(delete))
        default:
            guard let step = firstWrite(ofRecipe: request) else {
                return decide(withoutKeys: request, context)
            }
            var decision = decide(step, context)
            decision.isRecipe = true
            return decision
        }
    }

    /// Decides while only v2 authentication is enabled. The v3 API is then open, as in etcd, except
    /// for the calls that lead to the v2 keys and users.
    private func decide(wayToV2Keys request: some ProtobufMessage, _ context: CallContext)
        -> Decision
    {
        let root = AuthStore.root
        let requirement: Requirement
        switch request {
        case is SnapshotRequest: requirement = .database
        case is UsageRequest, is TopRequest:
            return Decision(error: handler.access.denial(.clients, context), isLocal: true)
        case is MemberAddRequest, is MemberUpdateRequest: requirement = .peerURL
        // A v3 root could enable v3 authentication, and then save a snapshot.
        case is AuthEnableRequest where !handler.access.areV3RootsV2Roots: requirement = .database
        case let add as AuthUserAddRequest where add.name == root: requirement = .database
        case let change as AuthUserChangePasswordRequest
        where change.name == root || handler.v3.auth.hasRole(change.name, root):
            requirement = .database
        case let grant as AuthUserGrantRoleRequest where grant.role == root && grant.user != root:
            requirement = .database
        default: return Decision()
        }
        return Decision(
            error: handler.access.denial(requirement, context), isLocal: request is SnapshotRequest,
            isLastCheck: true)
    }

    private func firstWrite(ofRecipe request: some ProtobufMessage) -> TxnRequest? {
        switch request {
        case let lock as LockRequest:
            LockService.acquisition(RecipeKey(name: lock.name, lease: lock.lease))
        case let unlock as UnlockRequest:
            TxnRequest(success: [
                RequestOp(request: .deleteRange(DeleteRangeRequest(key: unlock.key)))
            ])
        case let campaign as CampaignRequest:
            RecipeKey(name: campaign.name, lease: campaign.lease).acquisition(value: .empty)
        case let proclaim as ProclaimRequest:
            proclaim.leader.map { ElectionService.proclamation($0, .empty) }
        case let resign as ResignRequest:
            resign.leader.map { ElectionService.resignation($0.key, $0.rev) }
        default: nil
        }
    }

    private func decide(withoutKeys request: some ProtobufMessage, _ context: CallContext)
        -> Decision
    {
        func asAtApply(_ kind: InternalRaftRequest.Kind) -> Decision {
            Decision(
                error: handler.access.denial(.user, context)
                    ?? handler.access.denial(.request(kind), context), isLastCheck: true)
        }
        switch request {
        case is AuthenticateRequest, is HealthCheckRequest, is HealthListRequest: return Decision()
        // These services only read, after a barrier and a check of their own, or reject the request
        // as invalid.
        case is LeaderRequest, is ProclaimRequest, is ResignRequest: return Decision()
        case let add as MemberAddRequest where !ClusterService.areValid(add.peerURLs):
            return Decision()
        case is StatusRequest, is MemberListRequest, is LeaseTimeToLiveRequest,
            is LeaseLeasesRequest, is RevisionTimes, is LeaseSearch:
            return Decision(error: handler.access.denial(.user, context), isLocal: true)
        case is UsageRequest, is TopRequest:
            return Decision(error: handler.access.denial(.clients, context), isLocal: true)
        case is LeaseGrantRequest:
            return Decision(error: handler.access.denial(.user, context))
        case let alarm as AlarmRequest where alarm.action == .get:
            return Decision(error: handler.access.denial(.user, context))
        case let status as AuthStatusRequest:
            return Decision(error: handler.access.denial(.request(.authStatus(status)), context))
        case let revoke as LeaseRevokeRequest: return asAtApply(.leaseRevoke(revoke))
        case let user as AuthUserGetRequest: return asAtApply(.authUserGet(user))
        case let role as AuthRoleGetRequest: return asAtApply(.authRoleGet(role))
        case is SnapshotRequest, is DefragmentRequest, is HashRequest, is HashKVRequest,
            is MoveLeaderRequest:
            return Decision(
                error: handler.access.denial(.administrator, context), isLocal: true,
                isLastCheck: true)
        default:
            return Decision(
                error: handler.access.denial(.administrator, context), isLastCheck: true)
        }
    }
}
