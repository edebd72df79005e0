//  Groups replies so that each event loop is woken once per batch.

/// Collects replies per port in the order they were made.
package struct ReplyBatches {
    private var batches: [(port: any ReplyPort, replies: [AddressedReply])] = []

    package init() {}

    var isEmpty: Bool { batches.isEmpty }

    package mutating func add(_ address: ReplyAddress, _ reply: Reply) {
        add(address.port, AddressedReply(token: address.token, reply: reply))
    }

    package mutating func add(_ port: any ReplyPort, _ reply: AddressedReply) {
        // There are only a few ports, so a linear search is faster than hashing.
        for position in batches.indices where batches[position].port === port {
            batches[position].replies.append(reply)
            return
        }
        batches.append((port, [reply]))
    }

    /// Passes on the replies of each port, and forgets them.
    package mutating func flush(_ body: (any ReplyPort, [AddressedReply]) -> Void) {
        for batch in batches { body(batch.port, batch.replies) }
        batches.removeAll(keepingCapacity: true)
    }
}
