//  The author and the time of a change, in a Raft entry and in the database. etcd has neither.

/// Who has made a revision.
package struct Author: ProtobufMessage {
    package static let messageName = "etcdswift.Author"

    /// Empty without authentication.
    package var user = ""
    /// The client's host, without a port.
    package var address = ""
    /// Whether the leader has revoked a lease that had expired.
    package var isExpiry = false

    package init() {}

    package init(user: String = "", address: String = "", isExpiry: Bool = false) {
        self.user = user
        self.address = address
        self.isExpiry = isExpiry
    }

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "user", &user)
        visitor.field(2, "address", &address)
        visitor.field(3, "expired", &isExpiry)
    }
}

/// What the member that proposes a change knows about it.
package struct Stamp: Sendable, Hashable {
    /// That member's time, in milliseconds since 1970.
    package var time: Int64
    package var author: Author

    package init(time: Int64, author: Author) {
        self.time = time
        self.author = author
    }
}

extension RequestHeader {
    /// `nil` if the entry comes from etcd. The user in its header proves nothing, because etcd
    /// revokes expired leases as root.
    package var stamp: Stamp? {
        guard time > 0 else { return nil }
        return Stamp(
            time: time,
            author: isExpiry ? Author(isExpiry: true) : Author(user: username, address: address))
    }
}

/// The stamps of some consecutive revisions: a record of the bucket `authors`.
package struct StampBlock: ProtobufMessage {
    package struct Change: ProtobufMessage {
        package static let messageName = "etcdswift.StampBlock.Change"

        /// The revision, counted from the start of the block.
        package var position: UInt32 = 0
        /// The milliseconds since the block's `time`.
        package var delay: Int64 = 0
        /// An index into the block's `authors`.
        package var author: UInt32 = 0

        package init() {}

        package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
            visitor.field(1, "position", &position)
            visitor.field(2, "delay", &delay)
            visitor.field(3, "author", &author)
        }
    }

    package static let messageName = "etcdswift.StampBlock"

    /// The key of the record; it is not encoded.
    package var number: Int64 = 0
    package var time: Int64 = 0
    package var authors: [Author] = []
    package var changes: [Change] = []

    package init() {}

    package mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "time", &time)
        visitor.field(2, "authors", &authors)
        visitor.field(3, "changes", &changes)
    }
}
