//  The interface between the roles and their callers. Each reply has the token that the caller
//  chose. Replies are delivered in batches, with one wake-up per event loop.

package import EtcdBackend
package import EtcdMembership
package import EtcdV2Store
package import RuntimeCore

/// Where a reply is delivered: an event loop (or simulated client), and its token for the request.
package struct ReplyAddress: Sendable {
    package let port: any ReplyPort
    package let token: UInt64

    package init(port: any ReplyPort, token: UInt64) {
        self.port = port
        self.token = token
    }

    /// Delivers a single reply. The roles deliver theirs in batches instead.
    package func deliver(_ reply: Reply) {
        port.deliver([AddressedReply(token: token, reply: reply)])
    }
}

/// Receives the replies for one event loop. `deliver` is called on role threads and must not block.
package protocol ReplyPort: AnyObject, Sendable {
    /// A small, dense number by which batches are grouped without hashing.
    var number: Int { get }
    func deliver(_ replies: [AddressedReply])
}

package struct AddressedReply: Sendable {
    package let token: UInt64
    package let reply: Reply

    package init(token: UInt64, reply: Reply) {
        self.token = token
        self.reply = reply
    }
}

/// A reply from a role or a background thread to a waiting request. Large cases are `indirect`, so
/// that queues copy few bytes for each reply.
package enum Reply: Sendable {
    /// The result of a v2 write or quorum read, with Raft's index and term for the headers.
    indirect case v2(Result<V2Event, V2Error>, raftIndex: UInt64, raftTerm: UInt64)
    /// An event of a v2 watch. More may follow if the watch is a stream.
    indirect case v2Watch(V2Event)
    /// The server has ended a v2 watch, for example because the store was replaced.
    case v2WatchEnded
    /// A membership change has been applied. The value is the resulting members, sorted by ID.
    case members([Member])
    /// A read barrier has completed: local reads from now on are linearizable for the request.
    case barrier
    /// The result of a v3 request.
    case v3(Result<V3Result, ServerError>)
    /// The outbox of a watch stream has new deliveries.
    case watchReady
    /// The database as of the request; its pages stay pinned until the snapshot is released.
    /// `index` and `revision` are those of its last entry.
    case database(BackendSnapshot, index: UInt64, revision: Int64)
    /// Whether a password is correct.
    case passwordMatches(Bool)
    /// The hash of a password; `nil` if it cannot be hashed.
    case passwordHash(Bytes?)
    case failed(ServerError)
}
