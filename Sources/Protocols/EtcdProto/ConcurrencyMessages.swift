//  The Lock and Election services' messages (Protocol/grpc-v3.md 2 and 14).

package import RuntimeCore

/// Acquires a lock. The response follows when the lock is held.
package struct LockRequest: ProtobufMessage {
    package static let messageName = "v3lockpb.LockRequest"

    package var name = Bytes.empty
    package var lease: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "lease", &lease)
    }
}

/// The key that holds the lock.
package struct LockResponse: ProtobufMessage {
    package static let messageName = "v3lockpb.LockResponse"

    package var header: ResponseHeader?
    package var key = Bytes.empty

    package init() {}

    package init(header: ResponseHeader? = nil, key: Bytes = .empty) {
        self.header = header
        self.key = key
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "key", &key)
    }
}

/// Releases a lock.
package struct UnlockRequest: ProtobufMessage {
    package static let messageName = "v3lockpb.UnlockRequest"

    package var key = Bytes.empty

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "key", &key)
    }
}

/// Confirms that the lock was released.
package struct UnlockResponse: HeaderOnlyResponse {
    package static let messageName = "v3lockpb.UnlockResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// The key and revision that identify the leader of an election.
package struct LeaderKey: ProtobufMessage {
    package static let messageName = "v3electionpb.LeaderKey"

    package var name = Bytes.empty
    package var key = Bytes.empty
    package var rev: Int64 = 0
    package var lease: Int64 = 0

    package init() {}

    package init(name: Bytes = .empty, key: Bytes = .empty, rev: Int64 = 0, lease: Int64 = 0) {
        self.name = name
        self.key = key
        self.rev = rev
        self.lease = lease
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "key", &key)
        visitor.field(3, "rev", &rev)
        visitor.field(4, "lease", &lease)
    }
}

/// Campaigns in an election. The response follows when the election is won.
package struct CampaignRequest: ProtobufMessage {
    package static let messageName = "v3electionpb.CampaignRequest"

    package var name = Bytes.empty
    package var lease: Int64 = 0
    package var value = Bytes.empty

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "lease", &lease)
        visitor.field(3, "value", &value)
    }
}

/// The key of the new leader.
package struct CampaignResponse: ProtobufMessage {
    package static let messageName = "v3electionpb.CampaignResponse"

    package var header: ResponseHeader?
    package var leader: LeaderKey?

    package init() {}

    package init(header: ResponseHeader? = nil, leader: LeaderKey? = nil) {
        self.header = header
        self.leader = leader
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "leader", &leader)
    }
}

/// Changes the leader's value.
package struct ProclaimRequest: ProtobufMessage {
    package static let messageName = "v3electionpb.ProclaimRequest"

    package var leader: LeaderKey?
    package var value = Bytes.empty

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "leader", &leader)
        visitor.field(2, "value", &value)
    }
}

/// Confirms that the value was changed.
package struct ProclaimResponse: HeaderOnlyResponse {
    package static let messageName = "v3electionpb.ProclaimResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Requests the leader of an election.
package struct LeaderRequest: ProtobufMessage {
    package static let messageName = "v3electionpb.LeaderRequest"

    package var name = Bytes.empty

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
    }
}

/// The leader's key.
package struct LeaderResponse: ProtobufMessage {
    package static let messageName = "v3electionpb.LeaderResponse"

    package var header: ResponseHeader?
    package var kv: KeyValue?

    package init() {}

    package init(header: ResponseHeader? = nil, kv: KeyValue? = nil) {
        self.header = header
        self.kv = kv
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "kv", &kv)
    }
}

/// Resigns the leadership.
package struct ResignRequest: ProtobufMessage {
    package static let messageName = "v3electionpb.ResignRequest"

    package var leader: LeaderKey?

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "leader", &leader)
    }
}

/// Confirms the resignation.
package struct ResignResponse: HeaderOnlyResponse {
    package static let messageName = "v3electionpb.ResignResponse"
    package var header: ResponseHeader?
    package init() {}
}
