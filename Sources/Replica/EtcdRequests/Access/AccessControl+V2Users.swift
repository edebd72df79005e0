//  The part of the decision about access that concerns the v2 users (Protocol/http-v2.md 7).

import EtcdAuth
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import Raft
package import RuntimeCore

extension AccessControl {
    /// Whether v2 authentication is enabled.
    package var hasV2Users: Bool { replica.v2State.isAuthEnabled }
    package var hasOnlyV2Users: Bool { hasV2Users && !auth.isEnabled }

    /// Whether v3 authentication keeps clients without credentials out of the v2 API. With an
    /// explicit `--enable-v2`, it does not, as in etcd.
    package var v3ProtectsV2: Bool { auth.isEnabled && !replica.configuration.isV2Open }
    var v3RolesGovernV2: Bool { v3ProtectsV2 && !hasV2Users }

    /// Whether the v2 keys need no credentials, because no users govern them.
    package var areV2KeysOpen: Bool { !hasV2Users && !v3ProtectsV2 }

    /// Whether a client without credentials may read or write all v2 keys, although v3
    /// authentication is enabled.
    package var leavesV2KeysOpen: Bool {
        auth.isEnabled && replica.configuration.servesV2
            && [V2Method.get, .put].contains { method in
                let request = V2Request(method: method, path: Bytes("/1"))
                return denial(.v2Keys(request, key: Bytes("/")), CallContext()) == nil
            }
    }

    /// A value that differs after each change of the users, the roles or the authentications.
    package var usersVersion: [UInt64] {
        [auth.isEnabled ? auth.revision : 0, replica.v2State.lastUsersChange.rawValue]
    }

    // MARK: The v2 API

    func v2UserDenial(_ context: CallContext, needsRoot: Bool = false) -> ServerError? {
        guard hasV2Users, case .user(let name) = context.v2 else { return .auth(.userEmpty) }
        let find = needsRoot ? V2AuthRecords.administrator : V2AuthRecords.user
        return find(name, replica.v2State) == nil ? .auth(.permissionDenied) : nil
    }

    func v2RolesDenial(_ context: CallContext, _ request: V2Request, key: Bytes) -> ServerError? {
        func allows(_ role: Bytes, recursive: Bool) -> Bool {
            V2AuthRecords.role(role, in: replica.v2State)?
                .allows(key, write: request.isWrite, recursive: recursive) == true
        }
        let isAllowed =
            switch context.v2 {
            case .stranger: false
            // As in etcd, the permissions of `guest` are checked as if no request were recursive.
            case .guest: !v3ProtectsV2 && allows(V2Role.guest, recursive: false)
            case .user(let name):
                V2AuthRecords.user(name, in: replica.v2State)?.distinctRoles
                    .contains { allows($0, recursive: request.recursive) } == true
            }
        return isAllowed ? nil : .auth(.permissionDenied)
    }

    /// Returns whether a client that may list `key` recursively may also see the hidden nodes. That
    /// needs the permission for all below it, which the check of a guest does not ensure.
    package func showsHiddenV2Keys(below key: Bytes, _ context: CallContext) -> Bool {
        guard hasV2Users, case .guest = context.v2 else { return true }
        return V2AuthRecords.role(V2Role.guest, in: replica.v2State)?
            .allows(key, write: false, recursive: true) == true
    }

    // MARK: The v3 API without v3 authentication

    /// Returns an error unless the token or the certificate of a v3 call names a v2 user with the
    /// role root. A token counts only after this member has verified its password.
    func v2RootDenial(_ context: CallContext, acceptsTicket: Bool) -> ServerError? {
        guard let token = context.token.flatMap(V2Token.init) else {
            return v2RootHash(of: Bytes(context.commonName ?? "")) == nil ? .needsV2Root : nil
        }
        if token.user.isEmpty {
            let isOwn = token.password(key: ticketKey, now: replica.clock.now().wall) != nil
            return acceptsTicket && isOwn ? nil : .needsV2Root
        }
        // Only this error makes a client authenticate again.
        guard let login = v2Login(context), let hash = v2RootHash(of: token.user) else {
            return .auth(.invalidToken)
        }
        return verifiedPasswords.contains(login.password, hash) ? nil : .needsV2Root
    }

    /// Returns the name and the unverified password in the token of a v2 user with the role root.
    package func v2Login(_ context: CallContext) -> Login? {
        guard let token = context.token.flatMap(V2Token.init),
            let hash = v2RootHash(of: token.user),
            let password = token.password(key: hash, now: replica.clock.now().wall)
        else { return nil }
        return Login(AuthenticateRequest(name: token.user.text, password: password.text))
    }

    /// Whether each v3 administrator has the password of the v2 administrator with its name, so
    /// that enabling v3 authentication gives nobody the v2 keys.
    package var areV3RootsV2Roots: Bool {
        auth.userNames.filter { auth.hasRole($0, AuthStore.root) }.allSatisfy { name in
            v2RootHash(of: Bytes(name)).map { $0 == auth.user(name)?.password } == true
        }
    }

    /// Returns the password hash of a v2 user with the role root; `nil` for any other name, and
    /// unless only v2 authentication is enabled.
    package func v2RootHash(of name: Bytes) -> Bytes? {
        hasOnlyV2Users ? V2AuthRecords.administrator(name, in: replica.v2State)?.password : nil
    }

    /// Returns the token with which a client of the peer port may add a member through this member
    /// while only v2 authentication is enabled. Such a client can act as a member anyway.
    package func joinTicket() -> String {
        V2Token(user: .empty, password: .empty, key: ticketKey, now: replica.clock.now().wall).text
    }
}

extension V2Request {
    var isWrite: Bool { method != .get && method != .quorumGet }
}
