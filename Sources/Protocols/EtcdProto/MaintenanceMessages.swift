//  The Maintenance service's messages (Protocol/grpc-v3.md 2 and 10).

package import RuntimeCore

/// Requests alarms, or raises or clears one.
package struct AlarmRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.AlarmRequest"

    /// What to do with alarms.
    package struct AlarmAction: OpenEnum {
        package static let enumName = "etcdserverpb.AlarmRequest.AlarmAction"
        package static let get = Self(rawValue: 0)
        package static let activate = Self(rawValue: 1)
        package static let deactivate = Self(rawValue: 2)
        package static let names = ["GET", "ACTIVATE", "DEACTIVATE"]

        package let rawValue: Int32
        package init(rawValue: Int32) { self.rawValue = rawValue }
    }

    package var action = AlarmAction.get
    package var memberID: UInt64 = 0
    package var alarm = AlarmType.none
    /// Whether the cause of a NOSPACE alarm is the member's memory. Only etcd-swift sets this
    /// field, in its own Raft entries. etcd ignores it.
    package var lacksMemory = false

    package init() {}

    package init(action: AlarmAction = .get, memberID: UInt64 = 0, alarm: AlarmType = .none) {
        self.action = action
        self.memberID = memberID
        self.alarm = alarm
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "action", &action)
        visitor.field(2, "memberID", &memberID)
        visitor.field(3, "alarm", &alarm)
        visitor.field(1001, "lacks_memory", &lacksMemory)
    }
}

/// The alarms to which the request applies.
package struct AlarmResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.AlarmResponse"

    package var header: ResponseHeader?
    package var alarms: [AlarmMember] = []

    package init() {}

    package init(header: ResponseHeader? = nil, alarms: [AlarmMember] = []) {
        self.header = header
        self.alarms = alarms
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "alarms", &alarms)
    }
}

/// Requests the status of a member.
package struct StatusRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.StatusRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// The status of a member.
package struct StatusResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.StatusResponse"

    package var header: ResponseHeader?
    package var version = ""
    package var dbSize: Int64 = 0
    package var leader: UInt64 = 0
    package var raftIndex: UInt64 = 0
    package var raftTerm: UInt64 = 0
    package var raftAppliedIndex: UInt64 = 0
    package var errors: [String] = []
    package var dbSizeInUse: Int64 = 0
    package var isLearner = false
    package var storageVersion = ""
    package var dbSizeQuota: Int64 = 0
    package var downgradeInfo: DowngradeInfo?

    package init() {}

    package init(
        header: ResponseHeader? = nil, version: String = "", dbSize: Int64 = 0,
        leader: UInt64 = 0, raftIndex: UInt64 = 0, raftTerm: UInt64 = 0,
        raftAppliedIndex: UInt64 = 0, errors: [String] = [], dbSizeInUse: Int64 = 0,
        isLearner: Bool = false, storageVersion: String = "", dbSizeQuota: Int64 = 0,
        downgradeInfo: DowngradeInfo? = nil
    ) {
        self.header = header
        self.version = version
        self.dbSize = dbSize
        self.leader = leader
        self.raftIndex = raftIndex
        self.raftTerm = raftTerm
        self.raftAppliedIndex = raftAppliedIndex
        self.errors = errors
        self.dbSizeInUse = dbSizeInUse
        self.isLearner = isLearner
        self.storageVersion = storageVersion
        self.dbSizeQuota = dbSizeQuota
        self.downgradeInfo = downgradeInfo
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "version", &version)
        visitor.field(3, "dbSize", &dbSize)
        visitor.field(4, "leader", &leader)
        visitor.field(5, "raftIndex", &raftIndex)
        visitor.field(6, "raftTerm", &raftTerm)
        visitor.field(7, "raftAppliedIndex", &raftAppliedIndex)
        visitor.field(8, "errors", &errors)
        visitor.field(9, "dbSizeInUse", &dbSizeInUse)
        visitor.field(10, "isLearner", &isLearner)
        visitor.field(11, "storageVersion", &storageVersion)
        visitor.field(12, "dbSizeQuota", &dbSizeQuota)
        visitor.field(13, "downgradeInfo", &downgradeInfo)
    }
}

/// Whether the cluster is being downgraded, and to which version.
package struct DowngradeInfo: ProtobufMessage {
    package static let messageName = "etcdserverpb.DowngradeInfo"

    package var enabled = false
    package var targetVersion = ""

    package init() {}

    package init(enabled: Bool = false, targetVersion: String = "") {
        self.enabled = enabled
        self.targetVersion = targetVersion
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "enabled", &enabled)
        visitor.field(2, "targetVersion", &targetVersion)
    }
}

/// Defragments the member's database.
package struct DefragmentRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.DefragmentRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// Confirms that the database was defragmented.
package struct DefragmentResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.DefragmentResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Requests a hash of the whole database.
package struct HashRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.HashRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// The hash of the whole database.
package struct HashResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.HashResponse"

    package var header: ResponseHeader?
    package var hash: UInt32 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "hash", &hash)
    }
}

/// Requests a hash of the key space at a revision; 0 means the current one.
package struct HashKVRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.HashKVRequest"

    package var revision: Int64 = 0
    /// The Raft index of the comparison for which a peer asks; 0 for none. It is used only between
    /// members, and is not part of the protobuf message.
    package var comparison: UInt64 = 0

    package init() {}

    package init(revision: Int64 = 0, comparison: UInt64 = 0) {
        self.revision = revision
        self.comparison = comparison
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "revision", &revision)
    }
}

/// The hash of the key space.
package struct HashKVResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.HashKVResponse"

    package var header: ResponseHeader?
    package var hash: UInt32 = 0
    package var compactRevision: Int64 = 0
    package var hashRevision: Int64 = 0
    /// Another hash that a member with the same data may report; not part of the message. etcd's
    /// hash of a revision that deletes the last keys changes when that revision is compacted.
    package var equivalentHash: UInt32?
    /// Whether the database was received from another member, and no comparison has confirmed it
    /// since. It is used only between members, and is not part of the protobuf message.
    package var isOfCopy = false
    /// The hashes of the state that has no revisions, such as leases and users, by name, as of the
    /// requested comparison. They are not part of the protobuf message.
    package var parts: [String: UInt32] = [:]

    package init() {}

    package init(
        header: ResponseHeader? = nil, hash: UInt32 = 0, compactRevision: Int64 = 0,
        hashRevision: Int64 = 0
    ) {
        self.header = header
        self.hash = hash
        self.compactRevision = compactRevision
        self.hashRevision = hashRevision
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "hash", &hash)
        visitor.field(3, "compact_revision", &compactRevision)
        visitor.field(4, "hash_revision", &hashRevision)
    }
}

/// Requests a snapshot of the database.
package struct SnapshotRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.SnapshotRequest"

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {}
}

/// A chunk of the database; the last one contains its SHA-256 digest.
package struct SnapshotResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.SnapshotResponse"

    package var header: ResponseHeader?
    package var remainingBytes: UInt64 = 0
    package var blob = Bytes.empty
    package var version = ""

    package init() {}

    package init(
        header: ResponseHeader? = nil, remainingBytes: UInt64 = 0, blob: Bytes = .empty,
        version: String = ""
    ) {
        self.header = header
        self.remainingBytes = remainingBytes
        self.blob = blob
        self.version = version
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "remaining_bytes", &remainingBytes)
        visitor.field(3, "blob", &blob)
        visitor.field(4, "version", &version)
    }
}

/// Transfers the leadership to another member.
package struct MoveLeaderRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.MoveLeaderRequest"

    package var targetID: UInt64 = 0

    package init() {}

    package init(targetID: UInt64 = 0) {
        self.targetID = targetID
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "targetID", &targetID)
    }
}

/// Confirms that the leadership was transferred.
package struct MoveLeaderResponse: HeaderOnlyResponse {
    package static let messageName = "etcdserverpb.MoveLeaderResponse"
    package var header: ResponseHeader?
    package init() {}
}

/// Validates, enables or cancels a downgrade of the cluster.
package struct DowngradeRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.DowngradeRequest"

    /// What to do with a downgrade.
    package struct DowngradeAction: OpenEnum {
        package static let enumName = "etcdserverpb.DowngradeRequest.DowngradeAction"
        package static let validate = Self(rawValue: 0)
        package static let enable = Self(rawValue: 1)
        package static let cancel = Self(rawValue: 2)
        package static let names = ["VALIDATE", "ENABLE", "CANCEL"]

        package let rawValue: Int32
        package init(rawValue: Int32) { self.rawValue = rawValue }
    }

    package var action = DowngradeAction.validate
    package var version = ""

    package init() {}

    package init(action: DowngradeAction = .validate, version: String = "") {
        self.action = action
        self.version = version
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "action", &action)
        visitor.field(2, "version", &version)
    }
}

/// The current cluster version.
package struct DowngradeResponse: ProtobufMessage {
    package static let messageName = "etcdserverpb.DowngradeResponse"

    package var header: ResponseHeader?
    package var version = ""

    package init() {}

    package init(header: ResponseHeader? = nil, version: String = "") {
        self.header = header
        self.version = version
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "header", &header)
        visitor.field(2, "version", &version)
    }
}

/// The form of a downgrade request in the Raft log.
package struct DowngradeInfoSetRequest: ProtobufMessage {
    package static let messageName = "membershippb.DowngradeInfoSetRequest"

    package var enabled = false
    package var ver = ""

    package init() {}

    package init(enabled: Bool = false, ver: String = "") {
        self.enabled = enabled
        self.ver = ver
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "enabled", &enabled)
        visitor.field(2, "ver", &ver)
    }
}

/// A request that only etcd's test tools write into a WAL. Clients never send it.
package struct DowngradeVersionTestRequest: ProtobufMessage {
    package static let messageName = "etcdserverpb.DowngradeVersionTestRequest"

    package var ver = ""

    package init() {}

    package init(ver: String = "") {
        self.ver = ver
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "ver", &ver)
    }
}
