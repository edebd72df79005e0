//  A gRPC client of a single member.

import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport

@testable import EtcdGRPC

/// A member without peers.
struct NoRelay: QueryRelay {
    func send(_ query: PeerQuery, on eventLoop: any EventLoop) -> EventLoopFuture<PeerResponse> {
        eventLoop.makeFailedFuture(ServerError.noLeader)
    }
}

/// Requests are processed when the test runs the member.
final class ServiceFixture {
    let member: LoneMember
    let client: GRPCTestClient
    let health = HealthService()
    private var nextStream = 1

    /// - Parameters:
    ///   - background: encodes long responses.
    ///   - reads: executes reads outside the event loop.
    ///   - memoryBytes: the memory of the machine.
    init(
        serverVersion: SemanticVersion = .etcd37, background: any BackgroundPool = ImmediatePool(),
        reads: any BackgroundPool = ImmediatePool(), memoryBytes: Int = .max
    ) throws {
        member = try LoneMember(
            serverVersion: serverVersion, background: reads, memoryBytes: memoryBytes)
        let handler = member.handler
        client = try GRPCTestClient(
            KVService(handler: handler).methods
                + WatchService(handler: handler).methods
                + LeaseService(handler: handler, relay: NoRelay()).methods
                + AuthService.methods(handler) + health.methods
                + MaintenanceService.methods(handler, background: ImmediatePool()),
            memberStatus: handler, dispatchers: member.dispatchers, loop: member.loop,
            maxRequestBytes: 1 << 20, background: background)
    }

    /// Adds the users `root` and `u`, who can read the key `a`, with the password `p`, and enables
    /// auth.
    func enableAuth() throws {
        for name in ["root", "u"] {
            let request = AuthUserAddRequest(name: name, password: "p")
            _ = try auth("UserAdd", request, as: AuthUserAddResponse.self)
        }
        _ = try auth("RoleAdd", AuthRoleAddRequest(name: "r"), as: AuthRoleAddResponse.self)
        for (user, role) in [("root", "root"), ("u", "r")] {
            let request = AuthUserGrantRoleRequest(user: user, role: role)
            _ = try auth("UserGrantRole", request, as: AuthUserGrantRoleResponse.self)
        }
        let permission = Permission(permType: .read, key: Bytes("a"))
        _ = try auth(
            "RoleGrantPermission",
            AuthRoleGrantPermissionRequest(name: "r", perm: permission),
            as: AuthRoleGrantPermissionResponse.self)
        _ = try auth("AuthEnable", AuthEnableRequest(), as: AuthEnableResponse.self)
    }

    func auth<Response: ProtobufMessage>(
        _ method: String, _ request: some ProtobufMessage, as type: Response.Type
    ) throws -> Response? {
        try call("/etcdserverpb.Auth/\(method)", request, as: type).first
    }

    func authenticate(_ name: String) throws -> String? {
        try auth(
            "Authenticate", AuthenticateRequest(name: name, password: "p"),
            as: AuthenticateResponse.self)?.token
    }

    /// Sends a complete call with a token.
    func begin(_ path: String, _ request: some ProtobufMessage, token: String) throws -> Int {
        let stream = newStream()
        try client.open(path, stream: stream, fields: [("token", token)])
        try send(request, stream: stream, ends: true)
        return stream
    }

    func newStream() -> Int {
        defer { nextStream += 2 }
        return nextStream
    }

    static func bytes(_ message: some ProtobufMessage) -> [UInt8] {
        var output: [UInt8] = []
        message.encode(into: &output)
        return output
    }

    /// Sends one request of an open stream.
    func send(_ message: some ProtobufMessage, stream: Int, ends: Bool = false) throws {
        try client.data(
            GRPCTestClient.framed(Self.bytes(message)), stream: stream, ends: ends)
    }

    /// Sends a complete call without running the member.
    func begin(_ path: String, _ request: some ProtobufMessage) throws -> Int {
        let stream = newStream()
        try client.open(path, stream: stream)
        try send(request, stream: stream, ends: true)
        return stream
    }

    /// Returns the responses of a call.
    func call<Response: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, as type: Response.Type = Response.self
    ) throws -> [Response] {
        let stream = try begin(path, request)
        member.run()
        return try client.take(Response.self, stream: stream)
    }

    /// Returns the status of a failed call.
    func failure(_ path: String, _ request: some ProtobufMessage) throws -> String {
        _ = try begin(path, request)
        member.run()
        let status = try client.responses().last ?? ""
        return status.firstRange(of: "grpc-status").map { String(status[$0.lowerBound...]) }
            ?? status
    }

    func put(_ key: String, _ value: String = "v", lease: Int64 = 0) throws -> PutResponse? {
        let request = PutRequest(key: Bytes(key), value: Bytes(value), lease: lease)
        return try call("/etcdserverpb.KV/Put", request, as: PutResponse.self).first
    }
}
