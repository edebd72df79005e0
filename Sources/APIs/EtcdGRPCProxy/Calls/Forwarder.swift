//  Forwards calls of clients to members.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import RuntimeCore

/// Sends the requests of the proxy's clients to members. Shared by all event loops.
struct Forwarder: Sendable {
    let connections: MemberConnections

    /// Sends a request, and passes the response to `body`, which must end the client's call. Errors
    /// end it as well.
    func request<Reply, Request: ClientRequest>(
        _ request: Request, for client: ServerCall<Reply>,
        then body: @escaping (Request.Response) -> Void
    ) {
        ForwardedCall(
            request.method, request, for: client, over: connections.channel(of: client.eventLoop)
        ) { (message) throws(GRPCStatus) in body(try Request.Response(received: message)) }
    }

    /// Sends a request, and then all responses to the client as fast as it accepts them.
    ///
    /// - Parameter change: changes a response.
    func relay<Reply: ProtobufMessage>(
        _ method: RemoteMethod, _ request: some ProtobufMessage, for client: ServerCall<Reply>,
        changing change: @escaping (inout Reply) -> Void
    ) {
        if method.shape != .unary { connections.checkLeader(for: client) }
        ForwardedCall(method, request, for: client, over: connections.channel(of: client.eventLoop))
        { (message) throws(GRPCStatus) in
            var response = try Reply(received: message)
            change(&response)
            if method.shape == .unary { client.respond(response) } else { client.send(response) }
        }
    }

    // MARK: Methods

    /// Methods that may wait without a limit, and therefore end when the proxy stops.
    private static let longRunning: [RemoteMethod] = [
        LockRequest.method, CampaignRequest.method, LeaderRequest.streamingMethod,
    ]

    /// The methods that may take a permission away from the proxy's own identity.
    private static let restricting: [RemoteMethod] = [
        AuthEnableRequest.method, AuthUserDeleteRequest.method, AuthUserRevokeRoleRequest.method,
        AuthRoleDeleteRequest.method, AuthRoleGrantPermissionRequest.method,
        AuthRoleRevokePermissionRequest.method,
    ]

    private static let ordinary: [RemoteMethod] = [
        MemberAddRequest.method, MemberRemoveRequest.method, MemberUpdateRequest.method,
        MemberPromoteRequest.method, LeaseGrantRequest.method, LeaseRevokeRequest.method,
        LeaseLeasesRequest.method, AlarmRequest.method, StatusRequest.method,
        DefragmentRequest.method, HashRequest.method, HashKVRequest.method,
        MoveLeaderRequest.method, DowngradeRequest.method, SnapshotRequest.method,
        AuthDisableRequest.method, AuthStatusRequest.method, AuthenticateRequest.method,
        AuthUserAddRequest.method, AuthUserGetRequest.method, AuthUserListRequest.method,
        AuthUserChangePasswordRequest.method, AuthUserGrantRoleRequest.method,
        AuthRoleAddRequest.method, AuthRoleGetRequest.method, AuthRoleListRequest.method,
        UnlockRequest.method, ProclaimRequest.method, LeaderRequest.method, ResignRequest.method,
        RevisionTimes.method, .healthCheck, .healthList,
    ]

    /// Returns the methods that list clients. Their keys would be those of all namespaces.
    func usageMethods(hasNamespace: Bool) -> [MethodDescriptor] {
        [UsageRequest.method, TopRequest.method, LeaseSearch.method].map { method in
            .serving(method) { (request: OpaqueMessage, call: ServerCall<OpaqueMessage>) in
                guard hasNamespace else { return self.relay(method, request, for: call) { _ in } }
                call.fail(
                    GRPCStatus(
                        .failedPrecondition,
                        "a proxy with a namespace lists no clients; ask a member"))
            }
        }
    }

    /// Returns the methods whose messages pass through the proxy unchanged, including fields that
    /// the proxy does not know. As in etcd, the namespace does not apply to locks and elections,
    /// because clients of different proxies must find the same ones.
    ///
    /// - Parameter permissionsChanged: called before the client receives the response of a method
    ///   that may have taken a permission away.
    func methods(permissionsChanged: @escaping @Sendable () -> Void) -> [MethodDescriptor] {
        (Self.longRunning + Self.restricting + Self.ordinary).map { method in
            let isLongRunning = Self.longRunning.contains(method)
            let restricts = Self.restricting.contains(method)
            return .serving(method) { (request: OpaqueMessage, call: ServerCall<OpaqueMessage>) in
                if isLongRunning { call.lastsUntilStop() }
                self.relay(method, request, for: call) { _ in
                    if restricts { permissionsChanged() }
                }
            }
        }
    }
}

extension MethodDescriptor {
    /// Returns the server's side of a method with a single request.
    static func serving<Request: ProtobufMessage, Response: ProtobufMessage>(
        _ method: RemoteMethod, body: @escaping @Sendable (Request, ServerCall<Response>) -> Void
    ) -> MethodDescriptor {
        method.shape == .unary
            ? .unary(method.service, method.name, body: body)
            : .serverStreaming(method.service, method.name, body: body)
    }
}
