//  Forwards calls of clients to members.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import RuntimeCore

/// Shared by all event loops.
package struct Forwarder: Sendable {
    let connections: MemberConnections
    /// The longest request that is forwarded.
    private let requestBytesMax: Int

    package init(_ connections: MemberConnections, requestBytesMax: Int) {
        self.connections = connections
        self.requestBytesMax = requestBytesMax
    }

    /// Sends a request, and passes the response to `body`, which must end the client's call. Errors
    /// end it as well.
    func request<Reply, Response: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, for client: ServerCall<Reply>,
        isRepeatable: Bool = false, then body: @escaping (Response) -> Void
    ) {
        start(.init(path: path, isRepeatable: isRepeatable), request, client) {
            (message) throws(GRPCStatus) in body(try Response(received: message))
        }
    }

    /// Sends a request, and then all responses to the client as fast as it accepts them.
    ///
    /// - Parameter change: changes a response.
    func stream<Reply: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, for client: ServerCall<Reply>,
        changing change: @escaping (inout Reply) -> Void = { _ in }
    ) {
        start(.init(path: path, isStreaming: true, isRepeatable: true), request, client) {
            (message) throws(GRPCStatus) in
            var response = try Reply(received: message)
            change(&response)
            client.send(response)
        }
    }

    private func start<Reply>(
        _ method: ForwardedCall<Reply>.Method, _ request: some ProtobufMessage,
        _ client: ServerCall<Reply>, _ receive: @escaping (Bytes) throws(GRPCStatus) -> Void
    ) {
        let size = request.encodedSize
        guard size <= requestBytesMax else {
            return client.fail(
                GRPCStatus(
                    .resourceExhausted,
                    "trying to send message larger than max (\(size) vs. \(requestBytesMax))"))
        }
        ForwardedCall(
            method, request, for: client, over: connections.connection(of: client.eventLoop),
            receive: receive
        ).start()
    }

    // MARK: Methods

    /// Methods whose messages pass the proxy unchanged, with fields that it does not know.
    static let unchanged: [(service: String, methods: [String])] = [
        (
            "etcdserverpb.Cluster",
            ["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"]
        ),
        ("etcdserverpb.Lease", ["LeaseGrant", "LeaseRevoke", "LeaseLeases"]),
        (
            "etcdserverpb.Maintenance",
            ["Alarm", "Status", "Defragment", "Hash", "HashKV", "MoveLeader", "Downgrade"]
        ),
        (
            "etcdserverpb.Auth",
            [
                "AuthEnable", "AuthDisable", "AuthStatus", "Authenticate", "UserAdd", "UserGet",
                "UserList", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
                "RoleAdd", "RoleGet", "RoleList", "RoleDelete", "RoleGrantPermission",
                "RoleRevokePermission",
            ]
        ),
        // Without the namespace, as in etcd: clients of several proxies must find the same locks.
        ("v3lockpb.Lock", ["Lock", "Unlock"]),
        ("v3electionpb.Election", ["Campaign", "Proclaim", "Leader", "Resign"]),
        ("grpc.health.v1.Health", ["Check"]),
    ]

    /// The same for methods with a stream of responses.
    static let unchangedStreams = [
        ("etcdserverpb.Maintenance", "Snapshot"), ("v3electionpb.Election", "Observe"),
        ("grpc.health.v1.Health", "Watch"),
    ]

    /// Methods that may wait without a limit, and therefore end when the proxy stops.
    private static let endless: Set = ["Lock", "Campaign", "Observe", "Watch"]

    /// Methods after which the proxy's own identity may have lost a permission.
    private static let restricting: Set = [
        "AuthEnable", "UserDelete", "UserRevokeRole", "RoleDelete", "RoleGrantPermission",
        "RoleRevokePermission",
    ]

    /// - Parameter permissionsChanged: called before the client receives the response of a method
    ///   that may have taken a permission away.
    func methods(permissionsChanged: @escaping @Sendable () -> Void) -> [MethodDescriptor] {
        Forwarder.unchanged.flatMap { service, names in
            names.map { name in
                .unary(service, name) { (request: OpaqueMessage, call: ServerCall<OpaqueMessage>) in
                    if Forwarder.endless.contains(name) { call.lastsUntilStop() }
                    self.request(
                        "/\(service)/\(name)", request, for: call,
                        isRepeatable: MethodDescriptor.reads.contains(name)
                    ) { (response: OpaqueMessage) in
                        if Forwarder.restricting.contains(name) { permissionsChanged() }
                        call.respond(response)
                    }
                }
            }
        }
            + Forwarder.unchangedStreams.map { service, name in
                .serverStreaming(service, name) {
                    (request: OpaqueMessage, call: ServerCall<OpaqueMessage>) in
                    if Forwarder.endless.contains(name) { call.lastsUntilStop() }
                    self.stream("/\(service)/\(name)", request, for: call)
                }
            }
    }
}
