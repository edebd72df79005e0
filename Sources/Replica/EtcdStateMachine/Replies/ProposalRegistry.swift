//  Finds the client that waits for a request.

import Synchronization

/// Reply addresses by request id. Event loops register them; the role that first knows the result
/// takes them. Later results for the same id are dropped.
package final class ProposalRegistry: Sendable {
    private let waiting = Mutex<[UInt64: ReplyAddress]>([:])

    package init() {}

    package var count: Int { waiting.withLock { $0.count } }

    package func register(_ id: UInt64, _ address: ReplyAddress) {
        waiting.withLock { waiting in
            let previous = waiting.updateValue(address, forKey: id)
            precondition(previous == nil, "request id used twice")
        }
    }

    package func contains(_ id: UInt64) -> Bool { waiting.withLock { $0[id] != nil } }

    package func take(_ id: UInt64) -> ReplyAddress? {
        waiting.withLock { $0.removeValue(forKey: id) }
    }

    /// Removes all addresses, for a stopping replica.
    package func takeAll() -> [ReplyAddress] {
        waiting.withLock { waiting in
            let all = waiting.sorted { $0.key < $1.key }.map(\.value)
            waiting.removeAll()
            return all
        }
    }
}
