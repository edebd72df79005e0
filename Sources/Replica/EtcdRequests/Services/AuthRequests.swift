//  The v3 requests that authenticate clients, and that change users and roles.

import EtcdAuth
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// The requests of the Auth service. The reply is `.v3(.auth)`.
package final class AuthRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let access: AccessControl
    private let passwords: PasswordWork
    private let versions: VersionRequests
    private let peers: any PeerConnectivity

    init(
        _ replica: Replica, proposer: Proposer, access: AccessControl, passwords: PasswordWork,
        versions: VersionRequests, peers: any PeerConnectivity
    ) {
        self.peers = peers
        self.replica = replica
        self.proposer = proposer
        self.access = access
        self.passwords = passwords
        self.versions = versions
    }

    private var v3: V3ReadState { replica.v3 }

    /// Returns whether authentication is enabled. Call it when a linearizable read is permitted.
    package func status() -> AuthStatusResponse {
        var response = AuthStatusResponse(
            enabled: v3.auth.isEnabled, authRevision: v3.auth.revision)
        response.header = replica.currentHeader
        return response
    }

    /// Proposes any request of the Auth service that has no password.
    package func propose(
        _ kind: InternalRaftRequest.Kind, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        // After a revocation, the grant has the same effect in any order of the permissions.
        if case .authRoleGrantPermission(let grant) = kind, let permission = grant.perm,
            v3.auth.dependsOnOrder(grant), !v3.isMemoryFull
        {
            let revocation = AuthRoleRevokePermissionRequest(
                role: grant.name, key: permission.key, rangeEnd: permission.rangeEnd)
            let first = proposer.propose(.authRoleRevokePermission(revocation), context, nil)
            if case .failure = first { return first }
        }
        return proposer.propose(kind, context, address)
    }

    /// Adds a user, after hashing the password on a background thread. Both the result and errors
    /// are delivered to `address`. As in etcd, a hash in the request is ignored, and the password
    /// may be empty.
    package func addUser(
        _ request: AuthUserAddRequest, context: CallContext, for requester: PasswordRequester,
        address: ReplyAddress
    ) {
        if request.options?.noPassword == true {
            // etcd 3.3 would accept the empty password for this user.
            if let error = versions.versionError("a user without a password", needs: .etcd34) {
                return address.deliver(.v3(.failure(error)))
            }
            var request = request
            request.password = passwordForLog(nil)
            request.hashedPassword = ""
            return proposeOrReply(.authUserAdd(request), context, address)
        }
        // The same hash shows later that this user is the v2 administrator of its name.
        let ofV2 = access.v2RootHash(of: Bytes(request.name)) ?? .empty
        passwords.hash(request.password, reusing: ofV2, for: requester, address: address) {
            [self] hash in
            var request = request
            // Without options, etcd 3.4.0 to 3.4.3 would store no password.
            request.options = UserAddOptions()
            request.password = passwordForLog(request.password)
            request.hashedPassword = hash
            proposeOrReply(.authUserAdd(request), context, address)
        }
    }

    /// Changes a user's password, after hashing it on a background thread. If the request has no
    /// password, the user gets the hash in the request; if that is empty as well, no password is
    /// valid. Call it when a linearizable read is permitted.
    ///
    /// If the user already has this password, nothing is proposed, and the user's tokens stay
    /// valid. Without this exception, many clients would lose their watches each time that a
    /// provisioning script runs.
    package func changePassword(
        _ request: AuthUserChangePasswordRequest, context: CallContext,
        for requester: PasswordRequester, address: ReplyAddress
    ) {
        let present = v3.auth.user(request.name)?.password ?? .empty
        @Sendable func change(to hash: String, _ password: String?) {
            // Check the permission here, because the apply role never sees this request.
            if !present.isEmpty, hash == PasswordHash.base64(present),
                access.denial(.administrator, context) == nil
            {
                replica.logger.info(
                    "kept an unchanged password", metadata: ["user-name": "\(request.name)"])
                var response = AuthUserChangePasswordResponse()
                response.header = replica.currentHeader
                return address.deliver(.v3(.success(.auth(.userChangePassword(response)))))
            }
            var request = request
            request.password = passwordForLog(password)
            request.hashedPassword = hash
            proposeOrReply(.authUserChangePassword(request), context, address)
        }
        if request.password.isEmpty { return change(to: request.hashedPassword, nil) }
        passwords.hash(request.password, reusing: present, for: requester, address: address) {
            change(to: $0, request.password)
        }
    }

    /// Returns the value for the field `password` of a Raft entry. It is empty from cluster version
    /// 3.5 on. etcd before 3.5 does not know the field for the hash, and would accept the empty
    /// password, so it needs the plain password.
    ///
    /// - Parameter password: `nil` if the request has none; a random password is then used.
    private func passwordForLog(_ password: String?) -> String {
        guard replica.members.clusterRelease ?? versions.oldestRelease < .etcd35 else { return "" }
        return password ?? AuthStore.makeUnknownPassword()
    }

    /// Proposes a request, or delivers the error to `address`.
    private func proposeOrReply(
        _ kind: InternalRaftRequest.Kind, _ context: CallContext, _ address: ReplyAddress
    ) {
        guard case .failure(let error) = proposer.propose(kind, context, address) else { return }
        address.deliver(.v3(.failure(error)))
    }

    // MARK: Authentication

    /// Proposes an Authenticate request whose password `PasswordWork` has found correct.
    package func authenticate(_ login: Login, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        var request = InternalAuthenticateRequest()
        request.name = login.name
        request.simpleToken = v3.auth.makeTokenPrefix()
        return proposer.propose(.authenticate(request), CallContext(), address)
    }

    /// Converts a simple token to the format that the peers running etcd accept. From etcd 3.5.3
    /// on, a token contains the index of the entry before the Authenticate request. etcd-swift
    /// accepts both formats.
    private func forPeers(_ applied: AuthenticateResponse) -> AuthenticateResponse {
        guard let oldest = peers.etcdPeers(in: replica.members).map(\.release).min(),
            oldest >= SemanticVersion(major: 3, minor: 5, patch: 3),
            let index = AuthStore.position(ofToken: applied.token)
        else { return applied }
        var response = applied
        response.token = "\(applied.token.prefix { $0 != "." }).\(index - 1)"
        return response
    }

    /// Returns the response, with the token, to an applied Authenticate request. Returns `nil` if
    /// users or roles have changed since the password was compared; the caller must then retry the
    /// authentication.
    package func token(of login: Login, applied: AuthenticateResponse)
        -> Result<AuthenticateResponse, ServerError>?
    {
        let revision = login.revision
        guard v3.auth.revision == revision else { return nil }
        guard case .signed = v3.auth.tokens else {
            return applied.token.isEmpty
                ? .failure(.auth(.authFailed)) : .success(forPeers(applied))
        }
        do throws(AuthError) {
            var response = applied
            response.token = try v3.auth.sign(
                login.name, revision: revision, now: replica.clock.now().wall)
            return .success(response)
        } catch {
            return .failure(.auth(error))
        }
    }
}
