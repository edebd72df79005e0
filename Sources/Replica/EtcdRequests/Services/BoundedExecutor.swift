//  Limits and runs long work of clients outside the roles and event loops.

import DequeModule
package import RuntimeCore

/// One thread pool for each kind of long work, so that no kind waits for another.
package struct BlockingWorkPools: Sendable {
    let passwords: any BackgroundPool
    let scans: any BackgroundPool
    let reads: any BackgroundPool
    let coldReads: any BackgroundPool

    package init(
        passwords: any BackgroundPool, scans: any BackgroundPool, reads: any BackgroundPool,
        coldReads: any BackgroundPool
    ) {
        self.passwords = passwords
        self.scans = scans
        self.reads = reads
        self.coldReads = coldReads
    }
}

/// Runs work on a thread pool, and limits how much work may be waiting or running. Clients with
/// waiting work are served in round-robin order. Shared by all event loops.
package final class BoundedExecutor: Sendable {
    private typealias Work = @Sendable () -> Void

    private struct Queues {
        var byClient: [String: Deque<Work>] = [:]
        /// Clients with waiting work; the first is served next.
        var order: Deque<String> = []
        /// The number of waiting and running work items.
        var count = 0

        mutating func next() -> Work? {
            guard let client = order.popFirst() else { return nil }
            let work = byClient[client]?.popFirst()
            if byClient[client]?.isEmpty ?? true {
                byClient[client] = nil
            } else {
                order.append(client)
            }
            return work
        }
    }

    private let pool: any BackgroundPool
    private let limit: Int
    private let queues = Locked(Queues())

    /// Creates an executor.
    ///
    /// - Parameter limit: the maximum number of waiting and running work items.
    package init(on pool: any BackgroundPool, limit: Int) {
        self.pool = pool
        self.limit = limit
    }

    /// Queues `work`. Returns false, without calling `work`, if the limit is reached.
    ///
    /// - Parameter client: the client that requests the work. One client can use at most half of
    ///   the capacity that other clients leave free; `nil` for work without that restriction.
    package func submit(for client: String? = nil, _ work: @escaping @Sendable () -> Void) -> Bool {
        let isAccepted = queues.withLock { queues in
            let name = client ?? ""
            let own = client == nil ? 0 : queues.byClient[name]?.count ?? 0
            guard queues.count + own < limit else { return false }
            queues.count += 1
            if queues.byClient[name] == nil { queues.order.append(name) }
            queues.byClient[name, default: []].append(work)
            return true
        }
        if isAccepted { pool.submit { self.runNext() } }
        return isAccepted
    }

    private func runNext() {
        let work = queues.withLock { $0.next() }
        work?()
        queues.withLock { $0.count -= 1 }
    }
}
