//  The messages of the Usage service, which etcd does not have (Usage.md).

package import RuntimeCore

/// Selects the clients and keys of a `UsageReport`.
package struct UsageRequest: ProtobufMessage {
    package static let messageName = "etcdswift.UsageRequest"

    /// Keeps the clients that watch or renew a key with this prefix; empty for all clients.
    package var prefix = Bytes.empty
    /// Keeps the clients of the v2 API.
    package var isV2Only = false
    /// The most rows of each list; 0 for all.
    package var limit: Int64 = 0
    /// Keeps the clients that have a lease, and nothing else.
    package var isLeasesOnly = false
    /// With `isLeasesOnly`, keeps only this lease, unless it is 0.
    package var lease: Int64 = 0
    /// Keeps the keys, and no clients.
    package var isKeysOnly = false
    /// Between members: the member that asks, and the number by which it confirms that.
    package var asker: UInt64 = 0
    package var nonce: UInt64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "prefix", &prefix)
        visitor.field(2, "v2", &isV2Only)
        visitor.field(3, "limit", &limit)
        visitor.field(4, "leases_only", &isLeasesOnly)
        visitor.field(5, "lease", &lease)
        visitor.field(6, "asker", &asker)
        visitor.field(7, "nonce", &nonce)
        visitor.field(8, "keys_only", &isKeysOnly)
    }
}

/// Asks for the busiest keys and clients.
package struct TopRequest: ProtobufMessage {
    package static let messageName = "etcdswift.TopRequest"

    /// The rows by which each list is led in each of its measures; 0 for ten.
    package var limit: Int64 = 0
    /// Whether to measure the largest keys and prefixes, too.
    package var wantsSizes = false
    /// Whether to leave out the keys and the clients, so that no other member is asked.
    package var isSizesOnly = false

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "limit", &limit)
        visitor.field(2, "sizes", &wantsSizes)
        visitor.field(3, "sizes_only", &isSizesOnly)
    }
}

/// The requests and bytes of about the last minute.
package struct Load: ProtobufMessage {
    package static let messageName = "etcdswift.Load"

    package var requests: Int64 = 0
    /// The size of the requests and their responses.
    package var bytes: Int64 = 0
    /// The time that the counts cover.
    package var milliseconds: Int64 = 0
    /// The time since the last request or response.
    package var idleMilliseconds: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "requests", &requests)
        visitor.field(2, "bytes", &bytes)
        visitor.field(3, "ms", &milliseconds)
        visitor.field(4, "idle_ms", &idleMilliseconds)
    }

    package var requestsPerSecond: Double { Double(requests) / seconds }
    package var bytesPerSecond: Double { Double(bytes) / seconds }
    private var seconds: Double { Double(max(1_000, milliseconds)) / 1_000 }

    /// Adds a load that has ended at the same time.
    package mutating func add(_ other: Load) {
        let isFirst = milliseconds == 0
        requests &+= other.requests
        bytes &+= other.bytes
        milliseconds = max(milliseconds, other.milliseconds)
        if isFirst || other.idleMilliseconds < idleMilliseconds {
            idleMilliseconds = other.idleMilliseconds
        }
    }
}

/// A key of either API, or a range of keys.
package struct UsedKeys: ProtobufMessage {
    package static let messageName = "etcdswift.UsedKeys"

    package var key = Bytes.empty
    /// As in the v3 API. A recursive v2 request has the end of its directory's content.
    package var rangeEnd = Bytes.empty
    package var isV2 = false
    /// Whether `key` is only the beginning of a long key.
    package var isCut = false

    package init() {}

    package init(_ key: Bytes, rangeEnd: Bytes = .empty, isV2: Bool = false) {
        self.key = key
        self.rangeEnd = rangeEnd
        self.isV2 = isV2
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "key", &key)
        visitor.field(2, "range_end", &rangeEnd)
        visitor.field(3, "v2", &isV2)
        visitor.field(4, "cut", &isCut)
    }
}

/// The last grant or keep-alive of a lease, or the last write of a v2 key with a TTL.
package struct Renewal: ProtobufMessage {
    package static let messageName = "etcdswift.Renewal"

    /// 0 for a v2 key.
    package var lease: Int64 = 0
    /// The v2 key, or a few keys of the lease, first those of locks.
    package var keys: [UsedKeys] = []
    package var ageMilliseconds: Int64 = 0
    /// Whether the lease was only granted, and has had no keep-alive.
    package var isGrant = false
    /// The number of the lease's keys that `keys` leaves out.
    package var omittedKeys: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "lease", &lease)
        visitor.field(2, "keys", &keys)
        visitor.field(3, "age_ms", &ageMilliseconds)
        visitor.field(4, "grant", &isGrant)
        visitor.field(5, "omitted_keys", &omittedKeys)
    }

    /// Returns the name of the lock or election to which a key may belong. Such a key ends with the
    /// ID of its lease.
    package func lockName(of key: Bytes) -> Bytes? {
        let end = Bytes("/" + String(lease, radix: 16))
        guard lease != 0, key.count >= end.count, key.dropFirst(key.count - end.count) == end
        else { return nil }
        return key.prefix(key.count - end.count + 1)
    }
}

/// Who a client is, and which member it uses.
package struct ClientName: ProtobufMessage {
    package static let messageName = "etcdswift.ClientName"

    package var member = ""
    /// With a port for an open connection, and without one for the closed connections of a host.
    package var address = ""
    package var user = ""
    /// `grpc`, `gateway`, `v2` or `console`.
    package var api = ""
    package var agent = ""

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "member", &member)
        visitor.field(2, "address", &address)
        visitor.field(3, "user", &user)
        visitor.field(4, "api", &api)
        visitor.field(5, "agent", &agent)
    }
}

/// An open connection, or the recently closed connections of one host, user and user agent.
package struct ClientUsage: ProtobufMessage {
    package static let messageName = "etcdswift.ClientUsage"

    package var name: ClientName?
    package var isConnected = false
    package var ageMilliseconds: Int64 = 0
    package var load: Load?
    package var watchCount: Int64 = 0
    /// A few of the watched keys, the most frequent first.
    package var watches: [UsedKeys] = []
    /// The keys of a watch whose events the client does not read in time.
    package var slowWatch: UsedKeys?
    package var leaseCount: Int64 = 0
    /// All renewals between members, and only a few for clients.
    package var leases: [Renewal] = []
    /// The number of closed connections.
    package var closedCount: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "name", &name)
        visitor.field(2, "connected", &isConnected)
        visitor.field(3, "age_ms", &ageMilliseconds)
        visitor.field(4, "load", &load)
        visitor.field(5, "watch_count", &watchCount)
        visitor.field(6, "watches", &watches)
        visitor.field(7, "slow_watch", &slowWatch)
        visitor.field(8, "lease_count", &leaseCount)
        visitor.field(9, "leases", &leases)
        visitor.field(10, "closed_count", &closedCount)
    }
}

/// The approximate load on a key or a range.
package struct KeyUsage: ProtobufMessage {
    package static let messageName = "etcdswift.KeyUsage"

    package var keys: UsedKeys?
    package var load: Load?
    /// How many of the requests were writes.
    package var writes: Int64 = 0
    /// One of its clients. It is the busiest one if that causes most of the load.
    package var client: ClientName?
    /// About how many hosts have used the keys. The estimate is rather too high.
    package var hosts: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "keys", &keys)
        visitor.field(2, "load", &load)
        visitor.field(3, "writes", &writes)
        visitor.field(4, "client", &client)
        visitor.field(5, "hosts", &hosts)
    }
}

/// A member whose clients are missing from a report.
package struct SilentMember: ProtobufMessage {
    package static let messageName = "etcdswift.SilentMember"

    package var member = ""
    package var reason = ""

    package init() {}

    package init(_ member: String, reason: String) {
        self.member = member
        self.reason = reason
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "member", &member)
        visitor.field(2, "reason", &reason)
    }
}

/// What the clients of one event loop, one member or all members do.
package struct UsageReport: ProtobufMessage {
    package static let messageName = "etcdswift.UsageReport"

    package var clients: [ClientUsage] = []
    /// The number of clients before the limit was applied.
    package var clientCount: Int64 = 0
    package var keys: [KeyUsage] = []
    package var silent: [SilentMember] = []
    /// Whether a member has recently forgotten closed connections or renewals, for lack of memory.
    package var hasForgotten = false
    package var sizes: KeySizes?
    /// The time since the last start of a member; 0 if it is not known.
    package var uptimeMilliseconds: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "clients", &clients)
        visitor.field(2, "client_count", &clientCount)
        visitor.field(3, "keys", &keys)
        visitor.field(4, "silent", &silent)
        visitor.field(5, "forgotten", &hasForgotten)
        visitor.field(6, "sizes", &sizes)
        visitor.field(7, "uptime_ms", &uptimeMilliseconds)
    }
}

/// The size of a key and its value, or of all keys and values with a prefix.
package struct KeySize: ProtobufMessage {
    package static let messageName = "etcdswift.KeySize"

    package var keys: UsedKeys?
    package var bytes: Int64 = 0
    package var count: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "keys", &keys)
        visitor.field(2, "bytes", &bytes)
        visitor.field(3, "count", &count)
    }
}

/// The largest keys and prefixes, without their past revisions.
package struct KeySizes: ProtobufMessage {
    package static let messageName = "etcdswift.KeySizes"

    package var keys: [KeySize] = []
    package var prefixes: [KeySize] = []
    package var measuredCount: Int64 = 0
    /// Whether keys remain to be measured. The next request continues with them.
    package var isPartial = false

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "keys", &keys)
        visitor.field(2, "prefixes", &prefixes)
        visitor.field(3, "measured", &measuredCount)
        visitor.field(4, "partial", &isPartial)
    }
}

/// Selects leases, in the order of their IDs.
package struct LeaseSearch: ProtobufMessage {
    package static let messageName = "etcdswift.LeaseSearch"

    /// Keeps the leases with this text in their hexadecimal ID, a key, or the name of their owner.
    package var filter = Bytes.empty
    /// The most leases; 0 for a hundred.
    package var limit: Int64 = 0
    /// The last lease of the previous page; 0 for the first page.
    package var after: Int64 = 0
    /// Keeps only this lease, unless it is 0.
    package var id: Int64 = 0

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "filter", &filter)
        visitor.field(2, "limit", &limit)
        visitor.field(3, "after", &after)
        visitor.field(4, "ID", &id)
    }
}

/// The leases that a `LeaseSearch` has found.
package struct OwnedLeases: ProtobufMessage {
    package struct Lease: ProtobufMessage {
        package static let messageName = "etcdswift.OwnedLeases.Lease"

        package var id: Int64 = 0
        /// The client that has last granted or renewed it. Only root gets it.
        package var owner: ClientName?
        package var renewal: Renewal?

        package init() {}

        package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
            visitor.field(1, "ID", &id)
            visitor.field(2, "owner", &owner)
            visitor.field(3, "renewal", &renewal)
        }
    }

    package static let messageName = "etcdswift.OwnedLeases"

    package var leases: [Lease] = []
    /// The number of matching leases on all pages.
    package var count: Int64 = 0
    package var silent: [SilentMember] = []
    /// Whether the caller may see owners.
    package var hasOwners = false

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "leases", &leases)
        visitor.field(2, "count", &count)
        visitor.field(3, "silent", &silent)
        visitor.field(4, "has_owners", &hasOwners)
    }
}
