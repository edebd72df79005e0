//  What a former leader tells its successor about leases (MVCCAndWatch.md, "Leases across
//  leaders"). etcd has no such messages.

/// Asks a former leader for the remaining TTLs of the leases at the end of a term that it has led.
package struct LeaseTimesRequest: ProtobufMessage {
    package static let messageName = "etcdswift.LeaseTimesRequest"

    package var term: UInt64 = 0

    package init() {}

    package init(term: UInt64) { self.term = term }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "term", &term)
    }
}

/// The remaining TTLs of the leases. The list is empty if the member does not know them.
package struct LeaseTimes: ProtobufMessage {
    package struct Remaining: ProtobufMessage {
        package static let messageName = "etcdswift.LeaseTimes.Remaining"

        package var lease: Int64 = 0
        /// The remaining TTL. It is negative if the TTL had ended and the lease was in a grace
        /// period.
        package var milliseconds: Int64 = 0

        package init() {}

        package init(lease: Int64, milliseconds: Int64) {
            self.lease = lease
            self.milliseconds = milliseconds
        }

        package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
            visitor.field(1, "lease", &lease)
            visitor.field(2, "milliseconds", &milliseconds)
        }
    }

    package static let messageName = "etcdswift.LeaseTimes"

    /// A Raft index that the sender had applied. The TTLs are valid only for leases granted up to
    /// this index, because a later entry may have granted a new lease with the same ID.
    package var appliedIndex: UInt64 = 0
    package var leases: [Remaining] = []

    package init() {}

    package init(appliedIndex: UInt64, leases: [Remaining]) {
        self.appliedIndex = appliedIndex
        self.leases = leases
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "applied_index", &appliedIndex)
        visitor.field(2, "leases", &leases)
    }
}
