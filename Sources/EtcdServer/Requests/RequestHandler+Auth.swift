//  The v3 auth requests, and the identity of callers.

import EtcdAuth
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

    // MARK: requests of the Auth service; reply: `.v3(.auth)`

    /// Proposes any request of the Auth service that has no password.
    package func auth(
        _ kind: InternalRaftRequest.Kind, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if case .authStatus = kind, let error = versionError("AuthStatus", needs: .etcd35) {
            return .failure(error)
        }
        return propose(kind, context, address)
    }

    /// Returns what the log contains of a new password beside its hash. Releases before 3.5 read
    /// only the password itself, and would set the empty one without it.
    private func loggedPassword(_ password: String) -> String {
        oldestRelease < .etcd35 ? password : ""
    }

    /// Hashes the password in the background. Errors are delivered to `address` as well.
    package func addUser(
        _ request: AuthUserAddRequest, context: CallContext, address: ReplyAddress
    ) {
        var request = request
        let password = request.password
        // No password may get into the log without need, not even an unused one.
        request.password = ""
        request.hashedPassword = ""
        if request.options?.noPassword == true {
            // etcd 3.3 would accept the empty password for this user.
            if let error = versionError("a user without a password", needs: .etcd34) {
                return deliver(.failure(error), address)
            }
            return deliver(propose(.authUserAdd(request), context, address), address)
        }
        request.password = loggedPassword(password)
        let prepared = request
        hash(password, address) { handler, hash in
            var request = prepared
            request.hashedPassword = hash
            return handler.propose(.authUserAdd(request), context, address)
        }
    }

    package func changePassword(
        _ request: AuthUserChangePasswordRequest, context: CallContext, address: ReplyAddress
    ) {
        var request = request
        let password = request.password
        request.password = loggedPassword(password)
        let prepared = request
        hash(password, address) { handler, hash in
            var request = prepared
            request.hashedPassword = hash
            return handler.propose(.authUserChangePassword(request), context, address)
        }
    }

    // MARK: logging in

    /// Compares the password in the background, and proposes the login if it is correct.
    package func authenticate(_ login: Login, address: ReplyAddress) {
        let handler = self
        let isTaken = passwords.submit {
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
        if !isTaken { deliver(.failure(.tooManyRequests), address) }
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

    /// Whether this member may know a token once it has applied more entries.
    package func mayBecomeValid(token: String) -> Bool {
        guard case .simple = v3.auth.tokens, v3.auth.isEnabled,
            let position = AuthStore.position(ofToken: token)
        else { return false }
        return position > status.applied.rawValue
    }

    private func hash(
        _ password: String, _ address: ReplyAddress,
        then propose:
            @escaping @Sendable (RequestHandler, String) -> Result<
                RequestID, ServerError
            >
    ) {
        let handler = self
        let isTaken = passwords.submit {
            guard let hash = handler.v3.auth.hash(password) else {
                return handler.deliver(.failure(.other(PasswordHash.rejection(password))), address)
            }
            var quoted: [UInt8] = []
            ProtobufJSON.writeBase64(hash, into: &quoted)
            let text = String(decoding: quoted.dropFirst().dropLast(), as: UTF8.self)
            handler.deliver(propose(handler, text), address)
        }
        if !isTaken { deliver(.failure(.tooManyRequests), address) }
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
    let password: String
    private let checkedRevision = Atomic<UInt64>(0)

    package init(_ request: AuthenticateRequest) {
        name = request.name
        password = request.password
    }

    /// The auth revision at which the password was compared.
    var revision: UInt64 { checkedRevision.load(ordering: .acquiring) }

    func note(revision: UInt64) { checkedRevision.store(revision, ordering: .releasing) }
}
