//  The Auth service: users and roles. `PermissionGate` checks the permission of each request, and
//  the apply role checks it again.

import EtcdAuth
import EtcdClient
import EtcdHTTPServer
import EtcdMembership
import EtcdProto
import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
import RuntimeCore

package enum AuthService {
    private static let service = "etcdserverpb.Auth"

    package static func methods(_ handler: RequestHandler) -> [MethodDescriptor] {
        general(handler) + users(handler) + roles(handler)
    }

    private static func general(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "AuthEnable", gateway: "/v3/auth/enable") {
                (request: AuthEnableRequest, call: ServerCall<AuthEnableResponse>) in
                send(call, handler, .authEnable(request)) {
                    if case .enable(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "AuthDisable", gateway: "/v3/auth/disable") {
                (request: AuthDisableRequest, call: ServerCall<AuthDisableResponse>) in
                send(call, handler, .authDisable(request)) {
                    if case .disable(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "AuthStatus", gateway: "/v3/auth/status") {
                (_: AuthStatusRequest, call: ServerCall<AuthStatusResponse>) in
                // Unlike in etcd this is a read and no proposal, because any client may request it.
                call.waitToRead(on: handler, handler.reads.startLinearizableRead()) {
                    call.respond(handler.auth.status())
                }
            },
            .unary(service, "Authenticate", gateway: "/v3/auth/authenticate") {
                (request: AuthenticateRequest, call: ServerCall<AuthenticateResponse>) in
                let login = Login(request)
                // Many Authenticate calls may wait, so each retains only the user name for log
                // messages.
                var short: [UInt8] = []
                AuthenticateRequest(name: request.name, password: "").encode(into: &short)
                call.request?.payload = .protobuf(Bytes(short))
                call.onClose = { login.abandon() }
                func authenticateV3User() {
                    // The user may just have been added on another member.
                    call.waitToRead(on: handler, handler.reads.startLinearizableRead()) {
                        authenticate(login, call, handler)
                    }
                }
                guard handler.access.hasOnlyV2Users else { return authenticateV3User() }
                // A snapshot needs no quorum, and so neither does this.
                call.catchUp(on: handler, isLocal: true) {
                    call.verifyV2Root(login, on: handler) { token in
                        guard let token else { return authenticateV3User() }
                        var response = AuthenticateResponse()
                        response.header = handler.header(revision: 0)
                        response.token = token.text
                        call.respond(response)
                    }
                }
            },
        ]
    }

    private static func users(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "UserAdd", gateway: "/v3/auth/user/add") {
                (request: AuthUserAddRequest, call: ServerCall<AuthUserAddResponse>) in
                wait(call, handler) {
                    handler.auth.addUser(request, context: call.context, for: $0, address: $1)
                } then: {
                    guard case .userAdd(let response) = $0 else { return call.fail(.unknownMethod) }
                    call.respond(response)
                }
            },
            .unary(service, "UserGet", gateway: "/v3/auth/user/get") {
                (request: AuthUserGetRequest, call: ServerCall<AuthUserGetResponse>) in
                send(call, handler, .authUserGet(request)) {
                    if case .userGet(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "UserList", gateway: "/v3/auth/user/list") {
                (request: AuthUserListRequest, call: ServerCall<AuthUserListResponse>) in
                send(call, handler, .authUserList(request)) {
                    if case .userList(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "UserDelete", gateway: "/v3/auth/user/delete") {
                (request: AuthUserDeleteRequest, call: ServerCall<AuthUserDeleteResponse>) in
                call.wait(on: handler) {
                    handler.auth.propose(
                        .authUserDelete(request), context: call.context, address: $0)
                } then: { reply in
                    guard case .v3(.success(.auth(.userDelete(let response)))) = reply else {
                        return call.fail(.unknownMethod)
                    }
                    respond(response, about: request.name, call, handler)
                }
            },
            .unary(service, "UserChangePassword", gateway: "/v3/auth/user/changepw") {
                (
                    request: AuthUserChangePasswordRequest,
                    call: ServerCall<AuthUserChangePasswordResponse>
                ) in
                // The password is compared with the present one, which may just have changed.
                call.waitToRead(on: handler, handler.reads.startLinearizableRead()) {
                    wait(call, handler) {
                        handler.auth.changePassword(
                            request, context: call.context, for: $0, address: $1)
                    } then: {
                        guard case .userChangePassword(let response) = $0 else {
                            return call.fail(.unknownMethod)
                        }
                        respond(response, about: request.name, call, handler)
                    }
                }
            },
            .unary(service, "UserGrantRole", gateway: "/v3/auth/user/grant") {
                (request: AuthUserGrantRoleRequest, call: ServerCall<AuthUserGrantRoleResponse>) in
                send(call, handler, .authUserGrantRole(request)) {
                    if case .userGrantRole(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "UserRevokeRole", gateway: "/v3/auth/user/revoke") {
                (request: AuthUserRevokeRoleRequest, call: ServerCall<AuthUserRevokeRoleResponse>)
                in
                send(call, handler, .authUserRevokeRole(request)) {
                    if case .userRevokeRole(let message) = $0 { message } else { nil }
                }
            },
        ]
    }

    private static func roles(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "RoleAdd", gateway: "/v3/auth/role/add") {
                (request: AuthRoleAddRequest, call: ServerCall<AuthRoleAddResponse>) in
                send(call, handler, .authRoleAdd(request)) {
                    if case .roleAdd(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "RoleGet", gateway: "/v3/auth/role/get") {
                (request: AuthRoleGetRequest, call: ServerCall<AuthRoleGetResponse>) in
                send(call, handler, .authRoleGet(request)) {
                    if case .roleGet(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "RoleList", gateway: "/v3/auth/role/list") {
                (request: AuthRoleListRequest, call: ServerCall<AuthRoleListResponse>) in
                send(call, handler, .authRoleList(request)) {
                    if case .roleList(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "RoleDelete", gateway: "/v3/auth/role/delete") {
                (request: AuthRoleDeleteRequest, call: ServerCall<AuthRoleDeleteResponse>) in
                send(call, handler, .authRoleDelete(request)) {
                    if case .roleDelete(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "RoleGrantPermission", gateway: "/v3/auth/role/grant") {
                (
                    request: AuthRoleGrantPermissionRequest,
                    call: ServerCall<AuthRoleGrantPermissionResponse>
                ) in
                send(call, handler, .authRoleGrantPermission(request)) {
                    if case .roleGrantPermission(let message) = $0 { message } else { nil }
                }
            },
            .unary(service, "RoleRevokePermission", gateway: "/v3/auth/role/revoke") {
                (
                    request: AuthRoleRevokePermissionRequest,
                    call: ServerCall<AuthRoleRevokePermissionResponse>
                ) in
                send(call, handler, .authRoleRevokePermission(request)) {
                    if case .roleRevokePermission(let message) = $0 { message } else { nil }
                }
            },
        ]
    }

    private static func authenticate(
        _ login: Login, _ call: ServerCall<AuthenticateResponse>, _ handler: RequestHandler
    ) {
        // As in etcd, only the client's deadline limits the wait for the password check.
        call.waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
            handler.passwords.compare(
                login, remoteAddress: call.metadata.connection.remoteAddress, address: address)
            return nil
        } then: { reply in
            guard case .passwordMatches(true) = reply else { return call.fail(.auth(.authFailed)) }
            propose(login, call, handler)
        }
    }

    private static func propose(
        _ login: Login, _ call: ServerCall<AuthenticateResponse>, _ handler: RequestHandler
    ) {
        call.wait(on: handler) { address in
            handler.auth.authenticate(login, address: address)
        } then: { reply in
            guard case .v3(.success(.auth(.authenticate(let applied)))) = reply else {
                return call.fail(.unknownMethod)
            }
            switch handler.auth.token(of: login, applied: applied) {
            case .success(let response):
                if !call.metadata.isProbe {
                    let host = call.metadata.connection.remoteAddress.withoutPort
                    handler.authLog.lockedOut.noteAuthentication(from: host)
                }
                call.respond(response)
            case .failure(let error): call.fail(error)
            case nil: authenticate(login, call, handler)
            }
        }
    }

    /// Sends a request through the Raft log.
    private static func send<Response: ProtobufMessage>(
        _ call: ServerCall<Response>, _ handler: RequestHandler, _ kind: InternalRaftRequest.Kind,
        message: @escaping (AuthResult) -> Response?
    ) {
        call.waitForResult(
            on: handler, { handler.auth.propose(kind, context: call.context, address: $0) },
            response: { if case .auth(let outcome) = $0 { message(outcome) } else { nil } })
    }

    /// Like `send`, for a request with a password, which is hashed in the background first.
    private static func wait<Response: ProtobufMessage>(
        _ call: ServerCall<Response>, _ handler: RequestHandler,
        _ start: (PasswordRequester, ReplyAddress) -> Void,
        then body: @escaping (AuthResult) -> Void
    ) {
        call.waitWithoutID(
            on: handler, timeoutMilliseconds: handler.requestTimeoutMilliseconds
        ) { address in
            start(PasswordRequester(remoteAddress: call.metadata.connection.remoteAddress), address)
            return nil
        } then: { reply in
            guard case .v3(.success(.auth(let outcome))) = reply else {
                return call.fail(.unknownMethod)
            }
            body(outcome)
        }
    }

    /// Confirms that a user was deleted or got a new password. Logs a v2 user of the same name, and
    /// appends a `UserNotice` if there is something to tell and the client has asked for it.
    private static func respond<Response: ProtobufMessage>(
        _ response: Response, about name: String, _ call: ServerCall<Response>,
        _ handler: RequestHandler
    ) {
        var notice = UserNotice()
        notice.takesNoPassword = handler.v3.auth.user(name)?.options?.noPassword == true
        if V2AuthRecords.user(Bytes(name), in: handler.v2State) != nil {
            handler.authLog.namesakeRemains(
                name, api: "v2", from: call.metadata.connection.remoteAddress)
            notice.hasV2User = true
            notice.isV2AuthEnabled = handler.v2State.isAuthEnabled
            notice.isV3AuthEnabled = handler.v3.auth.isEnabled
            notice.clientURLs = handler.members.member(handler.members.localID)?.clientURLs ?? []
        }
        guard notice != UserNotice(), case .protobuf(let request) = call.request?.payload,
            (try? UserNotice(decoding: request))?.isRequested == true
        else { return call.respond(response) }
        var bytes: [UInt8] = []
        response.encode(into: &bytes)
        notice.encode(into: &bytes)
        call.send(size: bytes.count) { $0 += bytes }
        call.finish()
    }
}
