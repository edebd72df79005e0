//  Groups replies so that each event loop is woken once per batch.

/// Collects replies per port in the order they were made.
package struct ReplyBatches {
    private var batches: [(port: any ReplyPort, replies: [AddressedReply])] = []
    /// Identifies the ports of `batches`, so that a search changes no shared reference count.
    private var portIDs: [ObjectIdentifier] = []

    package init() {}

    package mutating func add(_ address: ReplyAddress, _ reply: Reply) {
        add(address.port, AddressedReply(token: address.token, reply: reply))
    }

    package mutating func add(_ port: any ReplyPort, _ reply: AddressedReply) {
        if let position = portIDs.firstIndex(of: ObjectIdentifier(port)) {
            batches[position].replies.append(reply)
        } else {
            portIDs.append(ObjectIdentifier(port))
            batches.append((port, [reply]))
        }
    }

    /// Passes on the replies of each port, and forgets them.
    package mutating func flush(_ body: (any ReplyPort, [AddressedReply]) -> Void) {
        for batch in batches { body(batch.port, batch.replies) }
        batches.removeAll(keepingCapacity: true)
        portIDs.removeAll(keepingCapacity: true)
    }
}
