//  Identifies the callers of the v3 API, and checks their permissions.

import EtcdAuth
import EtcdLease
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// The credentials of a caller.
package struct CallContext: Sendable {
    package var token: String?
    /// Common name of the verified client certificate, if there is one.
    package var commonName: String?

    package init(token: String? = nil, commonName: String? = nil) {
        self.token = token
        self.commonName = commonName
    }
}

/// The caller of a stream, as it was when the stream began to read. The permit outlasts the expiry
/// of the caller's token, but not its password or its permissions. (etcd checks them only when a
/// watch begins.) Nothing else ends it, because many clients lose their watches with the stream.
package struct StreamPermit: Sendable {
    /// Empty if auth was disabled.
    fileprivate let caller: AuthInfo
    fileprivate let hasToken: Bool
    /// The auth revision of the last check.
    fileprivate var checkedRevision: UInt64 = 0

    /// Whether the permit depends on the keys. Otherwise it ends when auth is enabled.
    package var hasUser: Bool { !caller.username.isEmpty }
}

/// Checks callers against the users and roles that this member has applied. These may lag behind
/// the cluster, so apply checks every write again. Thread-safe.
package final class AccessControl: Sendable {
    private let replica: Replica
    private let auth: AuthStore
    private let lessor: Lessor

    init(_ replica: Replica) {
        self.replica = replica
        auth = replica.v3.auth
        lessor = replica.v3.lessor
    }

    // MARK: Identity

    /// Returns the identity of the caller for permission checks. It is empty while auth is
    /// disabled, even if the client still sends an old token.
    func authInfo(_ context: CallContext) -> Result<AuthInfo, ServerError> {
        guard auth.isEnabled else { return .success(AuthInfo()) }
        if let token = context.token {
            guard let info = auth.info(ofToken: token, now: replica.clock.now()) else {
                return .failure(.auth(.invalidToken))
            }
            // As in etcd, a future revision is valid: an outside issuer does not know the current
            // one. Such a token is revoked only if its user does not exist.
            return auth.isRevoked(info) ? .failure(.auth(.invalidToken)) : .success(info)
        }
        if let name = context.commonName {
            return .success(AuthInfo(username: name, revision: auth.revision))
        }
        return .success(AuthInfo())
    }

    /// The caller's name for the audit log. Empty if the caller is not authenticated, or if auth is
    /// disabled.
    package func userName(_ context: CallContext) -> String {
        if case .success(let info) = authInfo(context) { info.username } else { "" }
    }

    /// As `userName`, but `nil` if auth is disabled.
    package func auditedUser(_ context: CallContext) -> String? {
        auth.isEnabled ? userName(context) : nil
    }

    /// Whether the caller's token is of a login that this member has yet to apply.
    package func mayBecomeValid(_ context: CallContext) -> Bool {
        guard let token = context.token else { return false }
        if case .simple = auth.tokens {
            return AuthStore.position(ofToken: token) ?? 0 > replica.status.applied.rawValue
        }
        return auth.info(ofToken: token, now: replica.clock.now())?.revision ?? 0 > auth.revision
    }

    // MARK: Permissions

    /// Returns an error if `check` rejects the caller, or if its token is not valid.
    func rejection(
        _ context: CallContext, _ check: (PermissionChecks) -> AuthError?
    ) -> ServerError? {
        guard auth.isEnabled else { return nil }
        switch authInfo(context) {
        case .failure(let error): return error
        case .success(let info):
            let checks = PermissionChecks(auth: auth, lessor: lessor, info: info)
            return check(checks).map { .auth($0) }
        }
    }

    /// Returns the error with which apply would reject this request of the caller, if the users and
    /// roles were those that this member has now.
    package func permissionError(of kind: InternalRaftRequest.Kind, _ context: CallContext)
        -> ServerError?
    {
        rejection(context) { $0.rejection(of: kind, in: replica.configuration.serverVersion) }
    }

    /// Returns an error if auth is enabled and the caller is not an administrator.
    package func adminPermissionError(_ context: CallContext) -> ServerError? {
        rejection(context) { $0.auth.adminPermissionError($0.info) }
    }

    /// Returns an error if auth is enabled and the caller is not authenticated.
    package func authenticationError(_ context: CallContext) -> ServerError? {
        rejection(context) { $0.info.username.isEmpty ? .userEmpty : nil }
    }

    /// Returns an error if the caller may not watch these keys. Unlike etcd, accepts a JWT from
    /// before a change of other users or of roles: a client that resumes its watches has no other.
    package func watchPermissionError(_ request: WatchCreateRequest, _ context: CallContext)
        -> ServerError?
    {
        rejection(context) { readRejection($0.info, request.key, request.rangeEnd) }
    }

    /// Checks the present permissions of the caller, whatever the revision of its login.
    private func readRejection(_ caller: AuthInfo, _ key: Bytes, _ end: Bytes) -> AuthError? {
        let user = AuthInfo(username: caller.username, revision: caller.revision == 0 ? 0 : .max)
        return auth.rejection(user, .read, key.isEmpty ? Bytes([0]) : key, end)
    }

    /// Returns the first comparisons and operations of a transaction that the caller may not
    /// execute. A comparison is returned as a range.
    package func deniedOperations(of request: TxnRequest, _ context: CallContext) -> [RequestOp] {
        guard case .success(let info) = authInfo(context) else { return [] }
        var denied: [RequestOp] = []
        var leases: Set<Int64> = []
        PermissionChecks(auth: auth, lessor: lessor, info: info)
            .addDeniedOperations(of: request, to: &denied, &leases)
        return denied
    }

    // MARK: Open streams

    /// Returns the permit for a stream whose caller has just passed its permission check.
    package func permit(_ context: CallContext) -> StreamPermit {
        StreamPermit(
            caller: (try? authInfo(context).get()) ?? AuthInfo(), hasToken: context.token != nil)
    }

    /// Returns an error if the stream must end: its password is revoked, or its user may no
    /// longer read all of its keys. Call it after taking events and before sending them.
    ///
    /// - Parameter keys: evaluated only if users or roles have changed since the last call.
    package func revocation(
        of permit: inout StreamPermit, keys: @autoclosure () -> [(key: Bytes, end: Bytes)]
    ) -> ServerError? {
        let revision = auth.revision
        guard auth.isEnabled, revision != permit.checkedRevision else { return nil }
        if !permit.hasUser || permit.hasToken && auth.isPasswordRevoked(permit.caller) {
            return .auth(.invalidToken)
        }
        for (key, end) in keys() {
            if let error = readRejection(permit.caller, key, end) { return .auth(error) }
        }
        permit.checkedRevision = revision
        return nil
    }
}
