//  The Lease service's messages, and those with which members forward lease requests to the leader
//  (Protocol/grpc-v3.md 2, Protocol/peer-and-disk.md 3.2).

package import RuntimeCore

/// Creates a lease. If the ID is 0, the server chooses one.
package struct LeaseGrantRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseGrantRequest"

    package var ttl: Int64 = 0
    package var id: Int64 = 0

    package init() {}

    package init(ttl: Int64 = 0, id: Int64 = 0) {
        self.ttl = ttl
        self.id = id
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "TTL", &ttl)
        visitor.field(2, "ID", &id)
    }
}

/// The new lease with its actual TTL.
package struct LeaseGrantResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseGrantResponse"

    package var header: ResponseHeader?
    package var id: Int64 = 0
    package var ttl: Int64 = 0
    package var error = ""

    package init() {}

    package init(header: ResponseHeader? = nil, id: Int64 = 0, ttl: Int64 = 0, error: String = "") {
        self.header = header
        self.id = id
        self.ttl = ttl
        self.error = error
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "ID", &id)
        visitor.field(3, "TTL", &ttl)
        visitor.field(4, "error", &error)
    }
}

/// Revokes a lease and deletes its keys.
package struct LeaseRevokeRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseRevokeRequest"

    package var id: Int64 = 0

    package init() {}

    package init(id: Int64 = 0) {
        self.id = id
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
    }
}

/// Confirms that the lease is revoked.
package struct LeaseRevokeResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.LeaseRevokeResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// The remaining TTL of a lease, as reported by the leader.
package struct LeaseCheckpoint: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseCheckpoint"

    package var id: Int64 = 0
    package var remainingTTL: Int64 = 0

    package init() {}

    package init(id: Int64 = 0, remainingTTL: Int64 = 0) {
        self.id = id
        self.remainingTTL = remainingTTL
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
        visitor.field(2, "remaining_TTL", &remainingTTL)
    }
}

/// A batch of checkpoints, proposed by the leader.
package struct LeaseCheckpointRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseCheckpointRequest"

    package var checkpoints: [LeaseCheckpoint] = []

    package init() {}

    package init(checkpoints: [LeaseCheckpoint] = []) {
        self.checkpoints = checkpoints
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "checkpoints", &checkpoints)
    }
}

/// Confirms that checkpoints were applied.
package struct LeaseCheckpointResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.LeaseCheckpointResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// A keep-alive: renews a lease for its full TTL.
package struct LeaseKeepAliveRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseKeepAliveRequest"

    package var id: Int64 = 0

    package init() {}

    package init(id: Int64 = 0) {
        self.id = id
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
    }
}

/// The TTL of a renewed lease; 0 if the lease does not exist.
package struct LeaseKeepAliveResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseKeepAliveResponse"

    package var header: ResponseHeader?
    package var id: Int64 = 0
    package var ttl: Int64 = 0

    package init() {}

    package init(header: ResponseHeader? = nil, id: Int64 = 0, ttl: Int64 = 0) {
        self.header = header
        self.id = id
        self.ttl = ttl
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "ID", &id)
        visitor.field(3, "TTL", &ttl)
    }
}

/// Requests the remaining TTL of a lease, and with `keys` the keys attached to it.
package struct LeaseTimeToLiveRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseTimeToLiveRequest"

    package var id: Int64 = 0
    package var keys = false

    package init() {}

    package init(id: Int64 = 0, keys: Bool = false) {
        self.id = id
        self.keys = keys
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
        visitor.field(2, "keys", &keys)
    }
}

/// The remaining TTL of a lease; -1 if the lease does not exist.
package struct LeaseTimeToLiveResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseTimeToLiveResponse"

    package var header: ResponseHeader?
    package var id: Int64 = 0
    package var ttl: Int64 = 0
    package var grantedTTL: Int64 = 0
    package var keys: [Bytes] = []

    package init() {}

    package init(
        header: ResponseHeader? = nil, id: Int64 = 0, ttl: Int64 = 0,
        grantedTTL: Int64 = 0, keys: [Bytes] = []
    ) {
        self.header = header
        self.id = id
        self.ttl = ttl
        self.grantedTTL = grantedTTL
        self.keys = keys
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "ID", &id)
        visitor.field(3, "TTL", &ttl)
        visitor.field(4, "grantedTTL", &grantedTTL)
        visitor.field(5, "keys", &keys)
    }
}

/// Requests all leases.
package struct LeaseLeasesRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseLeasesRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// A lease in a list.
package struct LeaseStatus: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseStatus"

    package var id: Int64 = 0

    package init() {}

    package init(id: Int64 = 0) {
        self.id = id
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ID", &id)
    }
}

/// All leases.
package struct LeaseLeasesResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.LeaseLeasesResponse"

    package var header: ResponseHeader?
    package var leases: [LeaseStatus] = []

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "leases", &leases)
    }
}

/// A lease request that a member forwards to the leader.
package struct LeaseInternalRequest: ProtobufMessage {
    package static let messageName = "leasepb.LeaseInternalRequest"

    package var request: LeaseTimeToLiveRequest?

    package init() {}

    package init(request: LeaseTimeToLiveRequest? = nil) {
        self.request = request
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "LeaseTimeToLiveRequest", &request)
    }
}

/// The leader's response to a forwarded request.
package struct LeaseInternalResponse: ProtobufMessage {
    package static let messageName = "leasepb.LeaseInternalResponse"

    package var response: LeaseTimeToLiveResponse?

    package init() {}

    package init(response: LeaseTimeToLiveResponse? = nil) {
        self.response = response
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "LeaseTimeToLiveResponse", &response)
    }
}
