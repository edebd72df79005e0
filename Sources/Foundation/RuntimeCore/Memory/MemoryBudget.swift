//  The memory that all clients together may make a process hold (NetworkEdge.md, "The memory
//  budget").

import Synchronization

/// Counts the memory that is held for clients, and decides who may have more. Thread-safe.
///
/// The fuller the budget is, the more it restricts:
///
/// 1. Buffers that only save time become small (`isScarce`).
/// 2. At `limit`, large allocations wait (`admits`, `ClientMemory.reserve`).
/// 3. Connections are closed if they block the waiting ones, or if the memory that cannot wait has
///    reached twice the limit (`MemoryBudget+Eviction`).
///
/// Counting and admitting use only atomics. A lock is taken to wait, to end a wait, and to open or
/// close a connection.
package final class MemoryBudget: Sendable {
    /// What memory is used for. Memory of one kind may be held while waiting for a later kind, but
    /// not the other way round, so waiting cannot deadlock.
    package enum Kind: String, CaseIterable, Sendable {
        /// Connections, handshakes, streams, watchers and small requests. These never wait.
        case connections
        /// Large requests, from their first bytes to their response.
        case requests
        /// The copies of a request on its way through the Raft log.
        case execution
        /// Everything that is read for a client, and not sent yet.
        case responses
        /// Watch events, each counted once however many watchers receive it.
        case events
    }

    /// The most bytes of an allocation that counts as small.
    package static let smallBytes = 16 << 10
    /// The most bytes of a connection that counts as light.
    static let lightBytes = 256 << 10

    /// The smallest budget of a process, which still admits a request of etcd's default size.
    private static let limitMin = 4 << 20
    private static let noLimit = 1 << 56

    private let currentLimit: Atomic<Int>
    let used = MemoryCounts()
    /// The bytes that the waiting reservations ask for.
    let wanted = MemoryCounts()
    let waiters = Locked(MemoryWaiters())
    let holders = Locked(Holders())
    /// The memory that is about to be released: that of evicted connections, and of `handOver`.
    let leavingBytes = Atomic(0)
    private let wideWindows = Atomic(0)

    /// - Parameter limit: in bytes. By default, the budget is never used up.
    package init(limit: Int = .max) { currentLimit = Atomic(min(limit, Self.noLimit)) }

    /// Creates the budget of a process that stores nothing yet.
    package convenience init(_ shares: MemoryShares) {
        self.init()
        giveWay(toStored: 0, in: shares)
    }

    /// Adjusts the limit to the memory that stored data takes now, in bytes.
    package func giveWay(toStored bytes: Int, in shares: MemoryShares) {
        let next = min(max(shares.clientBudget(beside: bytes), Self.limitMin), Self.noLimit)
        if next > currentLimit.exchange(next, ordering: .sequentiallyConsistent) { grantWaiting() }
    }

    package var isLimited: Bool { limit < Self.noLimit }
    package var usedBytes: Int { used.total }
    package func usedBytes(of kind: Kind) -> Int { used[kind] }

    /// Whether so much is in use that connections are being closed.
    package var isOverdrawn: Bool { used.total > evictionBytes }
    /// Whether so much is in use that it is worth looking for connections that have stalled.
    package var isFilling: Bool { used.total > halfBytes }

    /// Counts `bytes`, or releases them if they are negative. It never waits or fails.
    package func add(_ bytes: Int, _ kind: Kind) {
        if bytes == 0 { return }
        used.add(bytes, kind)
        if bytes > 0 { evictIfOverdrawn() } else { grantWaiting() }
    }

    // MARK: Sizes

    /// The bytes in use at which large allocations begin to wait.
    package var limit: Int { currentLimit.load(ordering: .sequentiallyConsistent) }

    /// The bytes in use at which connections are closed.
    package var evictionBytes: Int { MemoryShares.budgetsBeforeEviction * limit }

    /// The most that one estimate reserves, because an estimate may be far too high.
    package var halfBytes: Int { limit / 2 }

    /// What one kind may use for buffers and caches, which only save time.
    package var buffersBytes: Int { limit / 4 }

    /// What each kind may always use, so that slow lists do not stop writes, for example.
    private var guaranteedBytes: Int { limit / 8 }

    /// The distance to `evictionBytes` that leaves room for the other connections.
    var marginBytes: Int { limit / 16 }

    /// The size of the largest single allocation, which is admitted only beside little else.
    package var allocationMax: Int { limit + halfBytes }

    /// Returns the size of the largest request that fits if it is alone. The connection of a larger
    /// one would be evicted.
    ///
    /// - Parameter copies: how often the request is held before it is executed.
    package func requestBytesMax(copies: Int) -> Int {
        (evictionBytes - marginBytes) / (copies + Limits.executionCopies)
    }

    /// Tells a client why its request exceeds `requestBytesMax`.
    package static let requestLimitText = "a larger request does not fit into the server's memory"

    // MARK: Admission

    /// Whether buffers of this kind should be small.
    package func isScarce(_ kind: Kind) -> Bool {
        used[kind] >= buffersBytes || used.total >= limit
    }

    /// The bytes that one stream may prepare ahead of its client.
    package func bufferBytes(for kind: Kind) -> Int { isScarce(kind) ? 32 << 10 : 256 << 10 }

    /// Returns whether an allocation exceeds what its kind may always use.
    package func isHuge(_ bytes: Int) -> Bool { bytes > guaranteedBytes }

    /// Whether there is room for one more allocation, which may end beyond the limit.
    package func hasRoom(for kind: Kind, bytes: Int = 0) -> Bool {
        used.total < min(limit, allocationMax - bytes) || used[kind] < guaranteedBytes
    }

    /// Returns whether `bytes` may be allocated now. Small allocations and light connections pass
    /// the waiting ones, and may exceed the limit to some extent.
    ///
    /// - Parameter heldBytes: what the connection holds already.
    package func admits(_ bytes: Int, _ kind: Kind, heldBytes: Int = 0) -> Bool {
        let isSmall = bytes <= Self.smallBytes
        let isLight = heldBytes + bytes <= Self.lightBytes
        if isSmall, isLight || used.total < evictionBytes - buffersBytes { return true }
        if isLight, used.total < limit + buffersBytes { return true }
        return wanted[kind] == 0 && hasRoom(for: kind, bytes: bytes)
    }

    /// Grants the waiting reservations for which there is room.
    func grantWaiting() {
        guard wanted.total > 0 else { return }
        for kind in Kind.allCases {
            while wanted[kind] > 0, hasRoom(for: kind),
                let waiter = waiters.withLock({ waiters in
                    waiters.takeFirst(of: kind) { hasRoom(for: kind, bytes: $0) }
                })
            {
                waiter.grant()
                wanted.add(-waiter.bytes, kind)
            }
        }
    }

    // MARK: Flow control

    /// The right to offer a wide flow-control window, which ends when this object is released.
    package final class WideWindow: Sendable {
        private let budget: MemoryBudget
        package let bytes: Int

        /// Fails if the wide windows would exceed what a kind may always use. They take no memory,
        /// but their senders may fill them at any time.
        ///
        /// - Parameter sizes: the useful sizes. Only the first half of the room is for more than
        ///   the smallest of them, and a window takes at most half of what is left there.
        package init?(_ sizes: ClosedRange<Int>, in budget: MemoryBudget) {
            self.budget = budget
            let room = budget.guaranteedBytes
            let left = room / 2 - budget.wideWindows.load(ordering: .sequentiallyConsistent)
            bytes = min(max(left / 2, sizes.lowerBound), sizes.upperBound)
            let total = budget.wideWindows.add(bytes, ordering: .sequentiallyConsistent).newValue
            if total > room { return nil }
        }

        deinit { budget.wideWindows.subtract(bytes, ordering: .sequentiallyConsistent) }
    }

    // MARK: Metrics

    package func write(into text: inout MetricsText) {
        text.family(
            "etcd_swift_client_memory_bytes", "The memory that is held for clients.", type: "gauge",
            Kind.allCases.map { ("kind=\"\($0.rawValue)\"", Double(used[$0])) })
        text.gauge(
            "etcd_swift_client_memory_budget_bytes",
            "The memory for clients beyond which large requests wait.", Double(limit))
        text.counter(
            "etcd_swift_client_memory_evictions_total",
            "The client connections that were closed to free memory or database pages.",
            UInt64(holders.withLock { $0.evictions }))
    }
}

/// A number of bytes for each kind of memory, and their sum. Thread-safe.
struct MemoryCounts: ~Copyable, Sendable {
    private let sum = Atomic(0)
    private let connections = Atomic(0)
    private let requests = Atomic(0)
    private let execution = Atomic(0)
    private let responses = Atomic(0)
    private let events = Atomic(0)

    var total: Int { sum.load(ordering: .sequentiallyConsistent) }

    subscript(kind: MemoryBudget.Kind) -> Int {
        withCount(of: kind) { $0.load(ordering: .sequentiallyConsistent) }
    }

    func add(_ bytes: Int, _ kind: MemoryBudget.Kind) {
        _ = withCount(of: kind) { $0.add(bytes, ordering: .sequentiallyConsistent).newValue }
        sum.add(bytes, ordering: .sequentiallyConsistent)
    }

    private func withCount(of kind: MemoryBudget.Kind, _ body: (borrowing Atomic<Int>) -> Int)
        -> Int
    {
        switch kind {
        case .connections: body(connections)
        case .requests: body(requests)
        case .execution: body(execution)
        case .responses: body(responses)
        case .events: body(events)
        }
    }
}
