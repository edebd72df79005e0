//  Permission checks of committed requests, and the requests that change users and roles.
//  Permissions are checked when an entry is applied, because then every member has the same auth
//  revision and gets the same result.

import EtcdAuth
import EtcdProto
import Raft
import RuntimeCore

extension V3Applier {
    // MARK: permissions

    /// Returns an error if the sender is not permitted to do this.
    func rejection(of kind: InternalRaftRequest.Kind) -> AuthError? {
        guard v3State.auth.isEnabled else { return nil }
        let checks = PermissionChecks(auth: v3State.auth, lessor: v3State.lessor, info: sender)
        return checks.rejection(of: kind, in: v3State.settings.serverVersion)
    }

    // MARK: users and roles

    /// Applies a request of the Auth service, and returns its result; `nil` for any other request.
    func applyAuth(_ kind: InternalRaftRequest.Kind) -> Result<V3Result, ServerError>? {
        do throws(AuthError) {
            guard var result = try perform(kind) else { return nil }
            result.complete { complete(&$0) }
            return .success(.auth(result))
        } catch {
            return .failure(.auth(error))
        }
    }

    private func perform(_ kind: InternalRaftRequest.Kind) throws(AuthError) -> AuthResult? {
        let auth = v3State.auth
        let backend = v3State.backend
        switch kind {
        case .authEnable:
            try auth.enable(in: backend)
            return .enable(AuthEnableResponse())
        case .authDisable:
            auth.disable(in: backend)
            return .disable(AuthDisableResponse())
        case .authStatus:
            return .status(
                AuthStatusResponse(enabled: auth.isEnabled, authRevision: auth.revision))
        case .authenticate(let request):
            let token = try auth.authenticate(request, index: index.rawValue, now: now)
            return .authenticate(AuthenticateResponse(token: token))
        case .authUserAdd(let request):
            try auth.addUser(request, in: backend)
            return .userAdd(AuthUserAddResponse())
        case .authUserDelete(let request):
            try auth.deleteUser(request.name, in: backend)
            return .userDelete(AuthUserDeleteResponse())
        case .authUserChangePassword(let request):
            try auth.changePassword(request, in: backend)
            return .userChangePassword(AuthUserChangePasswordResponse())
        case .authUserGrantRole(let request):
            try auth.grantRole(request, in: backend)
            return .userGrantRole(AuthUserGrantRoleResponse())
        case .authUserRevokeRole(let request):
            try auth.revokeRole(request, in: backend)
            return .userRevokeRole(AuthUserRevokeRoleResponse())
        case .authUserGet(let request):
            return .userGet(AuthUserGetResponse(roles: try auth.roles(of: request.name)))
        case .authUserList:
            return .userList(AuthUserListResponse(users: auth.userNames))
        default:
            return try performOnRoles(kind)
        }
    }

    private func performOnRoles(_ kind: InternalRaftRequest.Kind) throws(AuthError)
        -> AuthResult?
    {
        let auth = v3State.auth
        let backend = v3State.backend
        switch kind {
        case .authRoleAdd(let request):
            try auth.addRole(request.name, in: backend)
            return .roleAdd(AuthRoleAddResponse())
        case .authRoleDelete(let request):
            try auth.deleteRole(request.role, in: backend)
            return .roleDelete(AuthRoleDeleteResponse())
        case .authRoleGet(let request):
            return .roleGet(AuthRoleGetResponse(perm: try auth.permissions(of: request.role)))
        case .authRoleList:
            return .roleList(AuthRoleListResponse(roles: auth.roleNames))
        case .authRoleGrantPermission(let request):
            try auth.grantPermission(request, in: backend)
            return .roleGrantPermission(AuthRoleGrantPermissionResponse())
        case .authRoleRevokePermission(let request):
            try auth.revokePermission(request, in: backend)
            return .roleRevokePermission(AuthRoleRevokePermissionResponse())
        default:
            return nil
        }
    }
}

extension AuthResult {
    /// Calls `body` with the header of the response.
    fileprivate mutating func complete(_ body: (inout ResponseHeader?) -> Void) {
        switch self {
        case .enable(var response): body(&response.header); self = .enable(response)
        case .disable(var response): body(&response.header); self = .disable(response)
        case .status(var response): body(&response.header); self = .status(response)
        case .authenticate(var response): body(&response.header); self = .authenticate(response)
        case .userAdd(var response): body(&response.header); self = .userAdd(response)
        case .userGet(var response): body(&response.header); self = .userGet(response)
        case .userList(var response): body(&response.header); self = .userList(response)
        case .userDelete(var response): body(&response.header); self = .userDelete(response)
        case .userChangePassword(var response):
            body(&response.header); self = .userChangePassword(response)
        case .userGrantRole(var response): body(&response.header); self = .userGrantRole(response)
        case .userRevokeRole(var response): body(&response.header); self = .userRevokeRole(response)
        case .roleAdd(var response): body(&response.header); self = .roleAdd(response)
        case .roleGet(var response): body(&response.header); self = .roleGet(response)
        case .roleList(var response): body(&response.header); self = .roleList(response)
        case .roleDelete(var response): body(&response.header); self = .roleDelete(response)
        case .roleGrantPermission(var response):
            body(&response.header); self = .roleGrantPermission(response)
        case .roleRevokePermission(var response):
            body(&response.header); self = .roleRevokePermission(response)
        }
    }
}
