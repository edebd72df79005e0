//  The last resort of the memory budget: chooses the connections to close, and reports the largest
//  holders.

import Synchronization

extension MemoryBudget {
    /// Why a connection was closed.
    package enum EvictionReason: String, Sendable {
        case overdrawn = "clients hold twice the memory budget"
        case stalled = "the client makes no progress, and others wait for its memory"
        case oldPages = "unfinished responses keep too many old pages in the database file"
    }

    /// A connection, and the bytes that it holds.
    package struct Holding: Sendable, Equatable {
        package let client: String
        package let bytes: Int
    }

    /// What an operator should know.
    package enum Report: Sendable, Equatable {
        /// Requests or watchers have had to wait. These connections hold the most memory.
        case shortage(largest: [Holding])
        case evictions(count: Int, EvictionReason, first: Holding)
    }

    struct Holder: Sendable {
        let memory: ClientMemory
        /// Numbers the connections in the order in which they were opened.
        let number: Int
        let close: @Sendable () -> Void
    }

    /// The open connections.
    struct Holders: Sendable {
        var open: [ObjectIdentifier: Holder] = [:]
        /// The bytes of each connection that was evicted, until it has closed.
        var evicted: [ObjectIdentifier: Int] = [:]
        /// The connections that keep old pages of the database, by ascending numbers.
        var pins: [Int: ObjectIdentifier] = [:]
        var lastNumber = 0
        var evictions = 0
        /// The kinds that have been short since the last review.
        var shortages: Set<Kind> = []
        var unreported: (count: Int, reason: EvictionReason, first: Holding)?
        var nextReview = Instant(nanoseconds: 0)
        var nextShortageReport = Instant(nanoseconds: 0)
    }

    /// Connections whose memory differs by less than this count as equally large.
    private static let sizeStep = 64 << 10
    private static let reviewMilliseconds: UInt64 = 500
    private static let shortageReportMilliseconds: UInt64 = 10_000
    private static let reportedHolders = 5

    /// Creates the account of a connection, which must be passed to `closed` at its end.
    ///
    /// - Parameter close: called at most once, on any thread and under locks. It must only schedule
    ///   the closing of the connection.
    package func open(client: String, close: @escaping @Sendable () -> Void) -> ClientMemory {
        let memory = ClientMemory(client: client, budget: self)
        holders.withLock { holders in
            holders.lastNumber += 1
            holders.open[ObjectIdentifier(memory)] = Holder(
                memory: memory, number: holders.lastNumber, close: close)
        }
        return memory
    }

    package func closed(_ memory: ClientMemory) {
        let id = ObjectIdentifier(memory)
        let (_, bytes) = holders.withLock {
            ($0.open.removeValue(forKey: id), $0.evicted.removeValue(forKey: id))
        }
        leavingBytes.subtract(bytes ?? 0, ordering: .sequentiallyConsistent)
    }

    /// Runs `body`, which counts memory anew and then releases its reservation of `bytes`. Nobody
    /// is evicted because the memory counts twice in between. The opposite order would give the
    /// memory to a waiter.
    package func handOver(_ bytes: Int, _ body: () -> Void) {
        leavingBytes.add(bytes, ordering: .sequentiallyConsistent)
        body()
        leavingBytes.subtract(bytes, ordering: .sequentiallyConsistent)
    }

    /// Notes that work has been postponed for lack of memory.
    package func noteShortage(of kind: Kind) {
        holders.withLock { _ = $0.shortages.insert(kind) }
    }

    /// Evicts the connections that block others, and returns what has happened since the last
    /// review. Call it at least once a second, from any number of threads.
    ///
    /// - Parameter keepsTooManyPages: whether readers keep too many old pages of the database.
    package func review(now: Instant, keepsTooManyPages: Bool) -> [Report] {
        evictIfOverdrawn()
        return holders.withLock { holders in
            guard now >= holders.nextReview else { return [] }
            holders.nextReview = now.advanced(byMilliseconds: Self.reviewMilliseconds)
            var reports: [Report] = []
            let short = Kind.allCases.filter { wanted[$0] > 0 || holders.shortages.contains($0) }
            holders.shortages = []
            if !short.isEmpty, now >= holders.nextShortageReport {
                holders.nextShortageReport = now.advanced(
                    byMilliseconds: Self.shortageReportMilliseconds)
                let all = holders.open.values.map(\.memory.holding).sorted { $0.bytes > $1.bytes }
                reports.append(.shortage(largest: Array(all.prefix(Self.reportedHolders))))
            }
            for kind in short where wanted[kind] > 0 || !hasRoom(for: kind) {
                evictStalled(of: kind, &holders)
            }
            if keepsTooManyPages, let oldest = holders.pins.min(by: { $0.key < $1.key }),
                let holder = holders.open[oldest.value]
            {
                evict(holder, .oldPages, &holders)
            }
            if let (count, reason, first) = holders.unreported.take() {
                reports.append(.evictions(count: count, reason, first: first))
            }
            return reports
        }
    }

    /// The bytes that will be in use once the evicted connections have closed.
    private var remainingBytes: Int {
        used.total - leavingBytes.load(ordering: .sequentiallyConsistent)
    }

    /// Evicts as many stalled connections as the waiters for `kind` need, the largest first. It
    /// evicts none if most of that memory belongs to clients that will release it by themselves.
    private func evictStalled(of kind: Kind, _ holders: inout Holders) {
        let stalled = holders.open.values.filter(\.memory.isStalled)
            .map { (holder: $0, bytes: $0.memory.bytes(of: kind)) }
            .filter { $0.bytes > Self.smallBytes }
        guard stalled.reduce(0, { $0 + $1.bytes }) >= used[kind] / 2 else { return }
        var missing = remainingBytes + wanted[kind] - limit
        for (holder, bytes) in stalled.sorted(by: { $0.bytes > $1.bytes }) where missing >= 0 {
            missing -= bytes
            evict(holder, .stalled, &holders)
        }
    }

    /// Evicts connections while twice the limit is exceeded: the stalled ones first, and then the
    /// largest ones. Of the ordinary connections the newest go first, so that a flood of them does
    /// not displace established clients.
    func evictIfOverdrawn() {
        guard remainingBytes > evictionBytes else { return }
        holders.withLock { holders in
            guard remainingBytes > evictionBytes else { return }
            let ranked = holders.open.values.map { holder in
                let size = holder.memory.bytes / Self.sizeStep
                let order = size == 0 ? holder.number : -holder.number
                return (holder: holder, rank: (holder.memory.isStalled ? 1 : 0, size, order))
            }
            let ordinaryBytes = ranked.reduce(0) {
                $0 + ($1.rank.1 == 0 ? $1.holder.memory.bytes : 0)
            }
            // Frees a little more than needed, so that the next allocation does not sort again.
            var excess = remainingBytes - evictionBytes + marginBytes
            for (holder, rank) in ranked.sorted(by: { $0.rank > $1.rank }) where excess > 0 {
                guard rank.1 > 0 || ordinaryBytes > limit else { continue }
                excess -= holder.memory.bytes
                evict(holder, .overdrawn, &holders)
            }
        }
    }

    private func evict(_ holder: Holder, _ reason: EvictionReason, _ holders: inout Holders) {
        let holding = holder.memory.holding
        holders.open[ObjectIdentifier(holder.memory)] = nil
        holders.evicted[ObjectIdentifier(holder.memory)] = holding.bytes
        leavingBytes.add(holding.bytes, ordering: .sequentiallyConsistent)
        holders.evictions += 1
        holders.unreported = holders.unreported ?? (0, reason, holding)
        holders.unreported?.count += 1
        holder.close()
    }
}

/// Records, until it is released, that a response to a client refers to pages of the database.
package final class DatabasePin: Sendable {
    private let memory: ClientMemory
    private let number: Int

    package init(for memory: ClientMemory) {
        self.memory = memory
        number = memory.budget.holders.withLock { holders in
            holders.lastNumber += 1
            holders.pins[holders.lastNumber] = ObjectIdentifier(memory)
            return holders.lastNumber
        }
    }

    deinit { memory.budget.holders.withLock { $0.pins[number] = nil } }
}
