//  The log entry by which a leader keeps the time of leases for its successors (MVCCAndWatch.md,
//  "Leases across leaders").

import RuntimeCore

/// A leader's record of the lease clock, and of the leases whose ends change.
///
/// All times are nanoseconds since the lessor of the entry's term became the primary. In the log,
/// the record is part of a read without a key, which no client can send and members of etcd ignore.
package struct LeaseTimeRecord: ProtobufMessage {
    /// The latest end of one lease.
    package struct End: ProtobufMessage {
        package static let messageName = "etcdswift.LeaseEnd"

        package var lease: Int64 = 0
        /// 0 if the lease has been renewed, and has no recorded end any more.
        package var time: UInt64 = 0

        package init() {}

        package init(lease: Int64, time: UInt64) { (self.lease, self.time) = (lease, time) }

        package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
            visitor.field(1, "lease", &lease)
            visitor.field(2, "time", &time)
        }
    }

    package static let messageName = "etcdswift.LeaseTimeRecord"
    private static let prefix = Array("lease time ".utf8)

    /// When the record was made. It increases with each record of a term.
    package var time: UInt64 = 0
    /// Whether all members discard the recorded ends, because the leader may not know them.
    package var resets = false
    /// Above 0 in the record that opens a term: how long the former leader may still renew leases.
    /// Every lease without a recorded end then gets one.
    package var overlap: UInt64 = 0
    package var ends: [End] = []

    package init() {}

    /// Returns `nil` for other reads.
    package init?(_ range: RangeRequest) {
        guard range.key.isEmpty, case let bytes = range.rangeEnd.array,
            bytes.starts(with: Self.prefix)
        else { return nil }
        try? self.init(decoding: Bytes(Array(bytes.dropFirst(Self.prefix.count))))
    }

    package var request: InternalRaftRequest.Kind {
        var bytes = Self.prefix
        encode(into: &bytes)
        return .range(RangeRequest(key: .empty, rangeEnd: Bytes(bytes)))
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "time", &time)
        visitor.field(2, "resets", &resets)
        visitor.field(3, "overlap", &overlap)
        visitor.field(4, "ends", &ends)
    }
}
