//  The methods of the v3 API: their names, their responses, and which of them may be retried.

package import EtcdProto

/// A method of a gRPC service, as a client sees it.
package struct RemoteMethod: Sendable, Hashable {
    package enum Shape: Sendable {
        /// One request and one response.
        case unary
        /// One request and any number of responses.
        case serverStream
        /// Any number of requests and responses. The owner of such a call must be able to continue
        /// on a new call.
        case duplex
    }

    /// The full name of the gRPC service, such as `etcdserverpb.KV`.
    package let service: String
    package let name: String
    /// The HTTP/2 path of the method, such as `/etcdserverpb.KV/Range`.
    package let path: String
    package var shape: Shape
    /// Whether the call may be retried, because it does no harm if the cluster executes it twice.
    package var isRepeatable: Bool
    /// Whether the call needs a leader, so that a member without one would only make it wait.
    package var needsLeader: Bool
    /// Whether this is a duplex method that is called like a unary one. The client does not
    /// half-close such a call, because etcd's proxy would then cancel it. It ends the call at the
    /// first response instead.
    package var endsWithResponse = false

    package init(
        _ service: String, _ name: String, shape: Shape = .unary, isRepeatable: Bool = false,
        needsLeader: Bool = false
    ) {
        self.service = service
        self.name = name
        path = "/\(service)/\(name)"
        self.shape = shape
        self.isRepeatable = isRepeatable
        self.needsLeader = needsLeader
    }

    package static let watch = local(Service.watch, "Watch", .duplex)
    /// The stream of keep-alives for any number of leases.
    package static let keepAlive = read(Service.lease, "LeaseKeepAlive", .duplex)
    package static let healthCheck = local(Service.health, "Check")
    package static let healthList = local(Service.health, "List")
    package static let healthWatch = local(Service.health, "Watch", .serverStream)

    /// Returns a method that changes the cluster. It needs a leader and is not safe to retry.
    fileprivate static func write(_ service: String, _ name: String) -> Self {
        Self(service, name, needsLeader: true)
    }

    /// Returns a method that may be retried, and that needs a leader.
    fileprivate static func read(_ service: String, _ name: String, _ shape: Shape = .unary) -> Self
    {
        Self(service, name, shape: shape, isRepeatable: true, needsLeader: true)
    }

    /// Returns a method that may be retried, and that a member serves without a leader.
    fileprivate static func local(_ service: String, _ name: String, _ shape: Shape = .unary)
        -> Self
    {
        Self(service, name, shape: shape, isRepeatable: true)
    }

    fileprivate func with(isRepeatable: Bool = true, needsLeader: Bool = true) -> Self {
        var method = self
        method.isRepeatable = isRepeatable
        method.needsLeader = needsLeader
        return method
    }
}

/// The request of a method, which determines the type of its responses.
package protocol ClientRequest: ProtobufMessage {
    associatedtype Response: ProtobufMessage

    /// The method, with the properties that are safe for all its requests.
    static var method: RemoteMethod { get }
    /// The method, with the properties of this request.
    var method: RemoteMethod { get }
}

extension ClientRequest {
    package var method: RemoteMethod { Self.method }
}

private enum Service {
    static let kv = "etcdserverpb.KV"
    static let watch = "etcdserverpb.Watch"
    static let lease = "etcdserverpb.Lease"
    static let cluster = "etcdserverpb.Cluster"
    static let maintenance = "etcdserverpb.Maintenance"
    static let auth = "etcdserverpb.Auth"
    static let lock = "v3lockpb.Lock"
    static let election = "v3electionpb.Election"
    static let health = "grpc.health.v1.Health"
    static let history = "etcdswift.History"
    static let usage = "etcdswift.Usage"
}

// MARK: Keys

extension RangeRequest: ClientRequest {
    package typealias Response = RangeResponse
    package static let method = RemoteMethod.read(Service.kv, "Range")
    package var method: RemoteMethod { Self.method.with(needsLeader: !serializable) }

    /// `RangeStream` has the same request, and responds with `RangeStreamResponse`.
    package static let streamingMethod = RemoteMethod.read(Service.kv, "RangeStream", .serverStream)
    package var streamingMethod: RemoteMethod {
        Self.streamingMethod.with(needsLeader: !serializable)
    }
}

extension PutRequest: ClientRequest {
    package typealias Response = PutResponse
    package static let method = RemoteMethod.write(Service.kv, "Put")
}

extension DeleteRangeRequest: ClientRequest {
    package typealias Response = DeleteRangeResponse
    package static let method = RemoteMethod.write(Service.kv, "DeleteRange")
}

extension TxnRequest: ClientRequest {
    package typealias Response = TxnResponse
    package static let method = RemoteMethod.write(Service.kv, "Txn")

    package var method: RemoteMethod {
        let reads = (success + failure).compactMap { operation -> RangeRequest? in
            if case .range(let range)? = operation.request { range } else { nil }
        }
        guard reads.count == success.count + failure.count else { return Self.method }
        return Self.method.with(needsLeader: !reads.allSatisfy(\.serializable))
    }
}

extension CompactionRequest: ClientRequest {
    package typealias Response = CompactionResponse
    package static let method = RemoteMethod.write(Service.kv, "Compact")
}

// MARK: Leases

extension LeaseGrantRequest: ClientRequest {
    package typealias Response = LeaseGrantResponse
    package static let method = RemoteMethod.write(Service.lease, "LeaseGrant")
}

extension LeaseRevokeRequest: ClientRequest {
    package typealias Response = LeaseRevokeResponse
    package static let method = RemoteMethod.write(Service.lease, "LeaseRevoke")
}

/// A single keep-alive, sent as a unary call.
extension LeaseKeepAliveRequest: ClientRequest {
    package typealias Response = LeaseKeepAliveResponse
    package static let method = {
        var single = RemoteMethod.keepAlive
        single.shape = .unary
        single.endsWithResponse = true
        return single
    }()
}

extension LeaseTimeToLiveRequest: ClientRequest {
    package typealias Response = LeaseTimeToLiveResponse
    package static let method = RemoteMethod.read(Service.lease, "LeaseTimeToLive")
}

extension LeaseLeasesRequest: ClientRequest {
    package typealias Response = LeaseLeasesResponse
    package static let method = RemoteMethod.local(Service.lease, "LeaseLeases")
}

// MARK: Members

extension MemberAddRequest: ClientRequest {
    package typealias Response = MemberAddResponse
    package static let method = RemoteMethod.write(Service.cluster, "MemberAdd")
}

extension MemberRemoveRequest: ClientRequest {
    package typealias Response = MemberRemoveResponse
    package static let method = RemoteMethod.write(Service.cluster, "MemberRemove")
}

extension MemberUpdateRequest: ClientRequest {
    package typealias Response = MemberUpdateResponse
    package static let method = RemoteMethod.write(Service.cluster, "MemberUpdate")
}

extension MemberPromoteRequest: ClientRequest {
    package typealias Response = MemberPromoteResponse
    package static let method = RemoteMethod.write(Service.cluster, "MemberPromote")
}

extension MemberListRequest: ClientRequest {
    package typealias Response = MemberListResponse
    package static let method = RemoteMethod.read(Service.cluster, "MemberList")
    package var method: RemoteMethod { Self.method.with(needsLeader: linearizable) }
}

// MARK: Maintenance

extension AlarmRequest: ClientRequest {
    package typealias Response = AlarmResponse
    package static let method = RemoteMethod.write(Service.maintenance, "Alarm")
    package var method: RemoteMethod { Self.method.with(isRepeatable: action == .get) }
}

extension StatusRequest: ClientRequest {
    package typealias Response = StatusResponse
    package static let method = RemoteMethod.local(Service.maintenance, "Status")
}

extension HashRequest: ClientRequest {
    package typealias Response = HashResponse
    package static let method = RemoteMethod.local(Service.maintenance, "Hash")
}

extension HashKVRequest: ClientRequest {
    package typealias Response = HashKVResponse
    package static let method = RemoteMethod.local(Service.maintenance, "HashKV")
}

extension SnapshotRequest: ClientRequest {
    package typealias Response = SnapshotResponse
    package static let method = RemoteMethod.local(Service.maintenance, "Snapshot", .serverStream)
}

extension DefragmentRequest: ClientRequest {
    package typealias Response = DefragmentResponse
    package static let method = RemoteMethod(Service.maintenance, "Defragment")
}

extension MoveLeaderRequest: ClientRequest {
    package typealias Response = MoveLeaderResponse
    package static let method = RemoteMethod.write(Service.maintenance, "MoveLeader")
}

extension DowngradeRequest: ClientRequest {
    package typealias Response = DowngradeResponse
    package static let method = RemoteMethod.write(Service.maintenance, "Downgrade")
}

// MARK: Users and roles

extension AuthenticateRequest: ClientRequest {
    package typealias Response = AuthenticateResponse
    package static let method = RemoteMethod.read(Service.auth, "Authenticate")
}

extension AuthStatusRequest: ClientRequest {
    package typealias Response = AuthStatusResponse
    package static let method = RemoteMethod.read(Service.auth, "AuthStatus")
}

extension AuthEnableRequest: ClientRequest {
    package typealias Response = AuthEnableResponse
    package static let method = RemoteMethod.write(Service.auth, "AuthEnable")
}

extension AuthDisableRequest: ClientRequest {
    package typealias Response = AuthDisableResponse
    package static let method = RemoteMethod.write(Service.auth, "AuthDisable")
}

extension AuthUserGetRequest: ClientRequest {
    package typealias Response = AuthUserGetResponse
    package static let method = RemoteMethod.read(Service.auth, "UserGet")
}

extension AuthUserListRequest: ClientRequest {
    package typealias Response = AuthUserListResponse
    package static let method = RemoteMethod.read(Service.auth, "UserList")
}

extension AuthRoleGetRequest: ClientRequest {
    package typealias Response = AuthRoleGetResponse
    package static let method = RemoteMethod.read(Service.auth, "RoleGet")
}

extension AuthRoleListRequest: ClientRequest {
    package typealias Response = AuthRoleListResponse
    package static let method = RemoteMethod.read(Service.auth, "RoleList")
}

extension AuthUserAddRequest: ClientRequest {
    package typealias Response = AuthUserAddResponse
    package static let method = RemoteMethod.write(Service.auth, "UserAdd")
}

extension AuthUserDeleteRequest: ClientRequest {
    package typealias Response = AuthUserDeleteResponse
    package static let method = RemoteMethod.write(Service.auth, "UserDelete")
}

extension AuthUserChangePasswordRequest: ClientRequest {
    package typealias Response = AuthUserChangePasswordResponse
    package static let method = RemoteMethod.write(Service.auth, "UserChangePassword")
}

extension AuthUserGrantRoleRequest: ClientRequest {
    package typealias Response = AuthUserGrantRoleResponse
    package static let method = RemoteMethod.write(Service.auth, "UserGrantRole")
}

extension AuthUserRevokeRoleRequest: ClientRequest {
    package typealias Response = AuthUserRevokeRoleResponse
    package static let method = RemoteMethod.write(Service.auth, "UserRevokeRole")
}

extension AuthRoleAddRequest: ClientRequest {
    package typealias Response = AuthRoleAddResponse
    package static let method = RemoteMethod.write(Service.auth, "RoleAdd")
}

extension AuthRoleDeleteRequest: ClientRequest {
    package typealias Response = AuthRoleDeleteResponse
    package static let method = RemoteMethod.write(Service.auth, "RoleDelete")
}

extension AuthRoleGrantPermissionRequest: ClientRequest {
    package typealias Response = AuthRoleGrantPermissionResponse
    package static let method = RemoteMethod.write(Service.auth, "RoleGrantPermission")
}

extension AuthRoleRevokePermissionRequest: ClientRequest {
    package typealias Response = AuthRoleRevokePermissionResponse
    package static let method = RemoteMethod.write(Service.auth, "RoleRevokePermission")
}

// MARK: Locks and elections on the server

extension LockRequest: ClientRequest {
    package typealias Response = LockResponse
    package static let method = RemoteMethod.write(Service.lock, "Lock")
}

extension UnlockRequest: ClientRequest {
    package typealias Response = UnlockResponse
    package static let method = RemoteMethod.write(Service.lock, "Unlock")
}

extension CampaignRequest: ClientRequest {
    package typealias Response = CampaignResponse
    package static let method = RemoteMethod.write(Service.election, "Campaign")
}

extension ProclaimRequest: ClientRequest {
    package typealias Response = ProclaimResponse
    package static let method = RemoteMethod.write(Service.election, "Proclaim")
}

extension ResignRequest: ClientRequest {
    package typealias Response = ResignResponse
    package static let method = RemoteMethod.write(Service.election, "Resign")
}

extension LeaderRequest: ClientRequest {
    package typealias Response = LeaderResponse
    package static let method = RemoteMethod.read(Service.election, "Leader")
    package static let streamingMethod = RemoteMethod.read(
        Service.election, "Observe", .serverStream)
}

// MARK: Methods that etcd does not have

extension RevisionTimes: ClientRequest {
    package typealias Response = RevisionTimes
    package static let method = RemoteMethod.local(Service.history, "Times")
}

extension UsageRequest: ClientRequest {
    package typealias Response = UsageReport
    package static let method = RemoteMethod.local(Service.usage, "Clients")
}

extension TopRequest: ClientRequest {
    package typealias Response = UsageReport
    package static let method = RemoteMethod.local(Service.usage, "Top")
}

extension LeaseSearch: ClientRequest {
    package typealias Response = OwnedLeases
    package static let method = RemoteMethod.local(Service.usage, "Leases")
}
