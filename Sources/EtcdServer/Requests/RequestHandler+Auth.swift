//  The v3 auth requests, and the identity of callers.

import EtcdAuth
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import Protobuf
import Raft
import RuntimeCore
import Synchronization

extension RequestHandler {
    /// Returns the identity of the caller for permission checks. It is empty while auth is
    /// disabled, even if the client still sends an old token.
    func authInfo(_ context: CallContext) -> Result<AuthInfo, ServerError> {
        guard v3.auth.isEnabled else { return .success(AuthInfo()) }
        if let token = context.token {
            guard
                let info = v3.auth.info(ofToken: token, now: clock.now())
            else { return .failure(.auth(.invalidToken)) }
            // A signed token cannot be withdrawn. One with a future revision, as from the time
            // before a restore, would outlast all changes up to that revision.
            guard info.revision <= v3.auth.revision, !v3.auth.isRevoked(info) else {
                return .failure(.auth(.revisionOld))
            }
            return .success(info)
        }
        if let name = context.commonName {
            return .success(AuthInfo(username: name, revision: v3.auth.revision))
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
        v3.auth.isEnabled ? userName(context) : nil
    }

    /// Returns the first comparisons and operations of a transaction that the caller may not
    /// execute. A comparison is returned as a range.
    package func deniedOperations(of request: TxnRequest, _ context: CallContext) -> [RequestOp] {
        guard case .success(let info) = authInfo(context) else { return [] }
        var denied: [RequestOp] = []
        var leases: Set<Int64> = []
        PermissionChecks(auth: v3.auth, lessor: v3.lessor, info: info)
            .addDeniedOperations(of: request, to: &denied, &leases)
        return denied
    }

    /// Returns an error if `check` rejects the caller, or if its token is not valid.
    func rejection(
        _ context: CallContext, _ check: (PermissionChecks) -> AuthError?
    ) -> ServerError? {
        guard v3.auth.isEnabled else { return nil }
        switch authInfo(context) {
        case .failure(let error): return error
        case .success(let info):
            let checks = PermissionChecks(auth: v3.auth, lessor: v3.lessor, info: info)
            return check(checks).map { .auth($0) }
        }
    }

    /// Returns the error with which apply would reject this request of the caller, if the users and
    /// roles were those that this member has now.
    package func permissionError(of kind: InternalRaftRequest.Kind, _ context: CallContext)
        -> ServerError?
    {
        rejection(context) { $0.rejection(of: kind, in: settings.serverVersion) }
    }

    /// Returns an error if auth is enabled and the caller is not an administrator.
    package func adminPermissionError(_ context: CallContext) -> ServerError? {
        rejection(context) { $0.auth.adminPermissionError($0.info) }
    }

    /// Returns an error if auth is enabled and the caller is not authenticated.
    package func authenticationError(_ context: CallContext) -> ServerError? {
        rejection(context) { $0.info.username.isEmpty ? .userEmpty : nil }
    }

    /// Returns an error if the caller may not watch these keys.
    package func watchPermissionError(_ request: WatchCreateRequest, _ context: CallContext)
        -> ServerError?
    {
        let key = request.key.isEmpty ? Bytes([0]) : request.key
        return rejection(context) { $0.auth.rejection($0.info, .read, key, request.rangeEnd) }
    }

    /// Call it when a linearizable read is permitted.
    package func authStatus() -> AuthStatusResponse {
        var response = AuthStatusResponse(
            enabled: v3.auth.isEnabled, authRevision: v3.auth.revision)
        response.header = header(revision: v3.reader.currentRevision)
        return response
    }

    // MARK: requests of the Auth service; reply: `.v3(.auth)`

    /// Proposes any request of the Auth service that has no password.
    package func auth(
        _ kind: InternalRaftRequest.Kind, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        propose(kind, context, address)
    }

    /// Hashes the password in the background. Errors are delivered to `address` as well. As in
    /// etcd, a hash in the request is ignored, and the password may be empty.
    package func addUser(
        _ request: AuthUserAddRequest, context: CallContext, for requester: PasswordRequester,
        address: ReplyAddress
    ) {
        if request.options?.noPassword == true {
            // etcd 3.3 would accept the empty password for this user.
            if let error = versionError("a user without a password", needs: .etcd34) {
                return deliver(.failure(error), address)
            }
            var request = request
            request.password = passwordForLog(nil)
            request.hashedPassword = ""
            return deliver(propose(.authUserAdd(request), context, address), address)
        }
        hash(request.password, requester, address) { handler, hash in
            var request = request
            request.password = handler.passwordForLog(request.password)
            request.hashedPassword = hash
            return handler.propose(.authUserAdd(request), context, address)
        }
    }

    /// Like `addUser`. Without a password, the user gets the hash of the request; if that is empty
    /// as well, no password is valid.
    package func changePassword(
        _ request: AuthUserChangePasswordRequest, context: CallContext,
        for requester: PasswordRequester, address: ReplyAddress
    ) {
        if request.password.isEmpty {
            var request = request
            request.password = passwordForLog(nil)
            return deliver(propose(.authUserChangePassword(request), context, address), address)
        }
        hash(request.password, requester, address) { handler, hash in
            var request = request
            request.password = handler.passwordForLog(request.password)
            request.hashedPassword = hash
            return handler.propose(.authUserChangePassword(request), context, address)
        }
    }

    /// Returns the field `password` of a log entry, which is normally empty. Members of etcd before
    /// 3.5 know no other field, and would make the empty password valid.
    ///
    /// - Parameter password: `nil` if the request has none.
    private func passwordForLog(_ password: String?) -> String {
        guard members.clusterRelease ?? oldestRelease < .etcd35 else { return "" }
        return password ?? AuthStore.makeUnknownPassword()
    }

    // MARK: logging in

    /// Compares the password in the background, and proposes the login if it is correct.
    package func authenticate(_ login: Login, remoteAddress: String, address: ReplyAddress) {
        // A login that needs no comparison takes no place in the queue.
        do throws(AuthError) {
            _ = try v3.auth.credentials(of: login.name)
        } catch {
            return deliver(.failure(.auth(error)), address)
        }
        let handler = self
        let requester = PasswordRequester(remoteAddress: remoteAddress, user: login.name)
        passwords.submit(for: requester, address: address) {
            if login.isAbandoned { return }
            let outcome: Result<RequestID, ServerError>
            do throws(AuthError) {
                let (hash, revision) = try handler.v3.auth.credentials(of: login.name)
                guard PasswordHash.matches(login.password, hash) else {
                    throw AuthError.authFailed
                }
                login.note(revision: revision)
                var request = InternalAuthenticateRequest()
                request.name = login.name
                request.simpleToken = handler.v3.auth.makeTokenPrefix()
                outcome = handler.propose(.authenticate(request), CallContext(), address)
            } catch {
                outcome = .failure(.auth(error))
            }
            handler.deliver(outcome, address)
        }
    }

    /// The response to an applied login. `nil` if users or roles have changed since the password
    /// was compared; the caller must then repeat the login.
    package func token(of login: Login, applied: AuthenticateResponse)
        -> Result<AuthenticateResponse, ServerError>?
    {
        let revision = login.revision
        guard v3.auth.revision == revision else { return nil }
        guard case .signed = v3.auth.tokens else {
            return applied.token.isEmpty ? .failure(.auth(.authFailed)) : .success(applied)
        }
        do throws(AuthError) {
            var response = applied
            response.token = try v3.auth.sign(
                login.name, revision: revision, now: clock.now().wall)
            return .success(response)
        } catch {
            return .failure(.auth(error))
        }
    }

    /// Whether the caller's token is of a login that this member has yet to apply.
    package func mayBecomeValid(_ context: CallContext) -> Bool {
        guard let token = context.token else { return false }
        if case .simple = v3.auth.tokens {
            return AuthStore.position(ofToken: token) ?? 0 > status.applied.rawValue
        }
        return v3.auth.info(ofToken: token, now: clock.now())?.revision ?? 0 > v3.auth.revision
    }

    private func hash(
        _ password: String, _ requester: PasswordRequester, _ address: ReplyAddress,
        then propose:
            @escaping @Sendable (RequestHandler, String) -> Result<
                RequestID, ServerError
            >
    ) {
        let handler = self
        passwords.submit(for: requester, address: address) {
            guard let hash = handler.v3.auth.hash(password) else {
                return handler.deliver(.failure(.other(PasswordHash.rejection(password))), address)
            }
            var quoted: [UInt8] = []
            ProtobufJSON.writeBase64(hash, into: &quoted)
            let text = String(decoding: quoted.dropFirst().dropLast(), as: UTF8.self)
            handler.deliver(propose(handler, text), address)
        }
    }

    /// Replies to a request that could not be proposed.
    private func deliver(_ outcome: Result<RequestID, ServerError>, _ address: ReplyAddress) {
        guard case .failure(let error) = outcome else { return }
        address.port.deliver([
            AddressedReply(token: address.token, reply: .v3(.failure(error)))
        ])
    }
}

/// The credentials of a login in progress.
package final class Login: Sendable {
    let name: String
    /// Only the bytes that are compared, so that a queued login holds little memory.
    let password: Bytes
    private let checkedRevision = Atomic<UInt64>(0)
    private let abandoned = Atomic<Bool>(false)

    package init(_ request: AuthenticateRequest) {
        name = request.name
        password = Bytes(Array(request.password.utf8.prefix(PasswordHash.passwordBytesMax)))
    }

    /// Saves the comparison of the password, because the client no longer waits.
    package func abandon() { abandoned.store(true, ordering: .relaxed) }

    var isAbandoned: Bool { abandoned.load(ordering: .relaxed) }

    /// The auth revision at which the password was compared.
    var revision: UInt64 { checkedRevision.load(ordering: .acquiring) }

    func note(revision: UInt64) { checkedRevision.store(revision, ordering: .releasing) }
}
