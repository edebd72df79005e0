//  Finds the client that waits for a request.

import RuntimeCore

/// A table from request IDs to the addresses of the clients that wait for a reply. Event loops
/// register the addresses, and the role that first knows the result takes them. Later results for
/// the same ID are dropped.
package final class ProposalRegistry: Sendable {
    private let waiting = Locked<[UInt64: (address: ReplyAddress, isProposal: Bool)]>([:])

    package init() {}

    package var count: Int { waiting.withLock { $0.count } }

    /// The number of requests that wait for a Raft entry. This takes time in proportion to all
    /// waiting requests.
    package var proposalCount: Int { waiting.withLock { $0.values.count { $0.isProposal } } }

    /// Registers the address for the reply to `id`, which must not be registered yet.
    ///
    /// - Parameter isProposal: false for a read, which adds no entry to the Raft log.
    package func register(_ id: UInt64, _ address: ReplyAddress, isProposal: Bool = true) {
        waiting.withLock { waiting in
            let previous = waiting.updateValue((address, isProposal), forKey: id)
            precondition(previous == nil, "request id used twice")
        }
    }

    package func containsProposal(_ id: UInt64) -> Bool {
        waiting.withLock { $0[id]?.isProposal == true }
    }

    package func take(_ id: UInt64) -> ReplyAddress? {
        waiting.withLock { $0.removeValue(forKey: id)?.address }
    }

    /// Removes all addresses, for a stopping replica.
    package func takeAll() -> [ReplyAddress] {
        waiting.withLock { waiting in
            let all = waiting.sorted { $0.key < $1.key }.map(\.value.address)
            waiting.removeAll()
            return all
        }
    }
}
