//  Decides about access for both APIs, the console and the pages.

import EtcdAuth
import EtcdLease
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// The identity of the client that has opened a stream, kept to check its permissions again later.
///
/// The permit stays valid when the client's token expires, but not when its password changes or its
/// permissions are revoked. (etcd checks only when a watch begins.) Nothing else ends the permit,
/// because many clients lose their watches when the stream ends.
package struct StreamPermit: Sendable {
    /// The user; empty if authentication was disabled when the stream began.
    fileprivate let caller: AuthInfo
    fileprivate let hasToken: Bool
    /// The auth revision of the last check.
    fileprivate var checkedRevision: UInt64 = 0

    /// Whether the permit belongs to a user. A permit without a user ends when authentication is
    /// enabled.
    package var hasUser: Bool { !caller.username.isEmpty }
}

/// Checks callers against the users and roles that this member has applied. These may lag behind
/// the cluster, so the apply role checks every v3 write again. Thread-safe.
package final class AccessControl: Sendable {
    let replica: Replica
    let auth: AuthStore
    let verifiedPasswords = VerifiedPasswords()
    /// The key of the tickets for joining members.
    let ticketKey = Bytes(AuthStore.makeUnknownPassword() + AuthStore.makeUnknownPassword())
    private let lessor: Lessor
    /// Whether the name in a certificate must be that of a user. In etcd, any name may grant leases
    /// and list members, even that of a deleted user.
    private let needsKnownUser: Bool

    init(_ replica: Replica, needsKnownUser: Bool) {
        self.needsKnownUser = needsKnownUser
        self.replica = replica
        auth = replica.v3.auth
        lessor = replica.v3.lessor
    }

    // MARK: Identity

    /// Returns the identity of the caller for permission checks. It is empty while authentication
    /// is disabled, even if the client still sends an old token.
    func authInfo(_ context: CallContext) -> Result<AuthInfo, ServerError> {
        guard auth.isEnabled else { return .success(AuthInfo()) }
        if let token = context.token {
            guard let info = auth.info(ofToken: token, now: replica.clock.now()) else {
                return .failure(.auth(.invalidToken))
            }
            // As in etcd, a token with a future auth revision is valid, because an external issuer
            // does not know the current revision. Such a token is revoked only if its user does not
            // exist.
            return auth.isRevoked(info) ? .failure(.auth(.invalidToken)) : .success(info)
        }
        if let name = context.commonName {
            return .success(AuthInfo(username: name, revision: auth.revision))
        }
        return .success(AuthInfo())
    }

    /// Returns the caller's name for the audit log. It is empty if the caller is not authenticated,
    /// or if authentication is disabled.
    package func userName(_ context: CallContext) -> String {
        if case .success(let info) = authInfo(context) { info.username } else { "" }
    }

    /// Like `userName`, but returns `nil` if authentication is disabled, unless the caller has the
    /// token of a v2 user.
    package func auditedUser(_ context: CallContext) -> String? {
        if auth.isEnabled { return userName(context) }
        return v2Login(context).flatMap { denial(.database, context) == nil ? $0.name : nil }
    }

    /// Returns whether the caller's token is newer than this member's applied state, so that it may
    /// become valid when the member has caught up.
    package func mayBecomeValid(_ context: CallContext) -> Bool {
        guard let token = context.token else { return false }
        if case .simple = auth.tokens {
            return AuthStore.position(ofToken: token) ?? 0 > replica.status.applied.rawValue
        }
        return auth.info(ofToken: token, now: replica.clock.now())?.revision ?? 0 > auth.revision
    }

    // MARK: Permissions

    /// Returns why the caller does not meet a requirement, given the users and roles that this
    /// member has now; `nil` if it does. Every interface decides about access with this function.
    package func denial(_ requirement: Requirement, _ context: CallContext) -> ServerError? {
        switch requirement {
        case .nothing: nil
        case .user: v3Denial(context) { userRejection($0.info.username) }
        case .administrator: v3Denial(context) { $0.auth.adminPermissionError($0.info) }
        case .request(let kind):
            v3Denial(context) { $0.rejection(of: kind, in: replica.configuration.serverVersion) }
        case .range(let request): v3Denial(context) { $0.rejection(of: request) }
        // Unlike etcd, this accepts a JWT that was issued before a change of other users or of
        // roles, because a client that resumes its watches has no newer token.
        case .watch(let key, let end): v3Denial(context) { readRejection($0.info, key, end) }
        case .keys(let check): v3Denial(context, check)
        case .database, .clients:
            hasOnlyV2Users
                ? v2RootDenial(context, acceptsTicket: false) : denial(.administrator, context)
        case .peerURL:
            hasOnlyV2Users
                ? v2RootDenial(context, acceptsTicket: true) : denial(.administrator, context)
        case .console: hasOnlyV2Users ? v2UserDenial(context) : denial(.user, context)
        case .v2Status:
            v3ProtectsV2 && v2UserDenial(context) != nil ? denial(.user, context) : nil
        // Both APIs manage the same cluster, so `--enable-v2` does not open this.
        case .v2Administrator:
            hasV2Users ? v2UserDenial(context, needsRoot: true) : denial(.administrator, context)
        case .v2Keys(let request, let key):
            if hasV2Users {
                v2RolesDenial(context, request, key: key)
            } else {
                v3ProtectsV2 ? v3Denial(context) { v2Rights($0.info).rejection(of: request) } : nil
            }
        case .v2Content(let event):
            v3RolesGovernV2 ? v3Denial(context) { v2Rights($0.info).rejection(of: event) } : nil
        }
    }

    /// Returns whether a caller meets the requirement even with wrong credentials, so that they
    /// need not be verified.
    package func ignoresCredentials(for requirement: Requirement) -> Bool {
        denial(requirement, CallContext(v2: .stranger)) == nil
    }

    /// Returns an error if `check` rejects the caller, or if its token is not valid.
    private func v3Denial(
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

    private func userRejection(_ name: String) -> AuthError? {
        if name.isEmpty { return .userEmpty }
        return needsKnownUser && auth.user(name) == nil ? .permissionDenied : nil
    }

    private func v2Rights(_ caller: AuthInfo) -> V2PathRights {
        V2PathRights(auth: auth, user: caller.withCurrentPermissions, keys: replica.v2State)
    }

    /// Returns an error if the caller's current permissions do not allow reading the range.
    private func readRejection(_ caller: AuthInfo, _ key: Bytes, _ end: Bytes) -> AuthError? {
        auth.rejection(caller.withCurrentPermissions, .read, key.isEmpty ? Bytes([0]) : key, end)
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

    /// Returns whether the oldest releases of etcd would let the caller execute a transaction.
    package func passesOldestChecks(_ request: TxnRequest, _ context: CallContext) -> Bool {
        guard case .success(let info) = authInfo(context) else { return false }
        var reads = request
        reads.success.removeAll { !$0.isRange }
        reads.failure.removeAll { !$0.isRange }
        return DisputeCheck(replica.v3, sender: info).passesOldestChecks(request)
            && denial(.request(.txn(reads)), context) == nil
    }

    // MARK: Open streams

    /// Returns the permit for a stream whose caller has just passed its permission check.
    package func permit(_ context: CallContext) -> StreamPermit {
        StreamPermit(
            caller: (try? authInfo(context).get()) ?? AuthInfo(), hasToken: context.token != nil)
    }

    /// Returns an error if the stream must end, because the user's password has been revoked, or
    /// the user may no longer read all watched keys. Call it after taking events and before sending
    /// them.
    ///
    /// - Parameter keys: the watched ranges; evaluated only if users or roles have changed since
    ///   the last call.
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

extension AuthInfo {
    /// The same caller, for a check that ignores the auth revision of its token.
    fileprivate var withCurrentPermissions: AuthInfo {
        AuthInfo(username: username, revision: revision == 0 ? 0 : .max)
    }
}
