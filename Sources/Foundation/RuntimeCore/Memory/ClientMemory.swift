//  The part of the memory budget that one client connection holds.

import Synchronization

/// The account of one connection in a `MemoryBudget`. Thread-safe.
package final class ClientMemory: Sendable {
    package let budget: MemoryBudget
    private let client: String
    private let held = MemoryCounts()
    private let stalls = Atomic(false)
    private let executing = Atomic(0)
    private let onRoomForRequests = Locked<(@Sendable () -> Void)?>(nil)

    /// Creates an account that is never evicted. `MemoryBudget.open` creates those of connections.
    ///
    /// - Parameter client: the client's address, for reports.
    package init(client: String, budget: MemoryBudget = MemoryBudget()) {
        self.client = client
        self.budget = budget
    }

    /// The bytes that the connection holds, including those that it shares with others.
    package var bytes: Int { held.total }
    package func bytes(of kind: MemoryBudget.Kind) -> Int { held[kind] }
    var holding: MemoryBudget.Holding { MemoryBudget.Holding(client: client, bytes: bytes) }

    /// Whether the client has stopped sending its request or receiving its responses.
    package var isStalled: Bool {
        get { stalls.load(ordering: .sequentiallyConsistent) }
        set { stalls.store(newValue, ordering: .sequentiallyConsistent) }
    }

    /// Counts `bytes`, or releases them if they are negative. A `MemoryCharge` does both.
    ///
    /// - Parameter isShared: whether the budget counts this memory elsewhere, once for all
    ///   connections that share it.
    package func add(_ bytes: Int, _ kind: MemoryBudget.Kind, isShared: Bool = false) {
        if bytes == 0 { return }
        held.add(bytes, kind)
        if !isShared { budget.add(bytes, kind) }
    }

    /// Returns whether `bytes` may be allocated for this connection now.
    package func admits(_ bytes: Int, _ kind: MemoryBudget.Kind) -> Bool {
        budget.admits(bytes, kind, heldBytes: held.total)
    }

    /// Queues a reservation of a positive number of bytes, which `admits` has refused.
    ///
    /// - Parameter onGrant: called on any thread and under locks, so it must only schedule work.
    /// - Returns: a charge that is empty until then. Releasing it ends the wait.
    package func reserve(
        _ bytes: Int, _ kind: MemoryBudget.Kind, onGrant: @escaping @Sendable () -> Void
    ) -> MemoryCharge {
        let charge = MemoryCharge(0, kind, to: self)
        let waiter = MemoryWaiters.Waiter(kind: kind, bytes: bytes, client: ObjectIdentifier(self))
        {
            [weak charge] in
            guard let charge else { return }
            charge.resize(to: bytes)
            onGrant()
        }
        budget.wanted.add(bytes, kind)
        charge.ticket.store(
            budget.waiters.withLock { $0.add(waiter) }, ordering: .sequentiallyConsistent)
        budget.noteShortage(of: kind)
        // The memory may have been released since the refusal.
        budget.grantWaiting()
        return charge
    }

    // MARK: Fairness

    /// Counts the size of requests that are being executed. A negative number ends them. This count
    /// is apart from the budget: it keeps one connection from filling the queues of the replica.
    package func addExecuting(_ bytes: Int) {
        let (before, after) = executing.add(bytes, ordering: .sequentiallyConsistent)
        if before > Limits.clientRequestBytesMax, after <= Limits.clientRequestBytesMax {
            onRoomForRequests.withLock { $0.take() }?()
        }
    }

    package var executesTooMuch: Bool {
        executing.load(ordering: .sequentiallyConsistent) > Limits.clientRequestBytesMax
    }

    /// Calls `body` once, as soon as `executesTooMuch` is false: at once, or on the thread that
    /// ends a request. Replaces an earlier `body` that has not been called.
    package func whenRequestsFit(_ body: @escaping @Sendable () -> Void) {
        let mustWait = onRoomForRequests.withLock { waiter in
            waiter = executesTooMuch ? body : nil
            return waiter != nil
        }
        if !mustWait { body() }
    }
}

/// Memory that counts for a connection until this object is released. Thread-safe.
package final class MemoryCharge: Sendable {
    private let memory: ClientMemory
    private let kind: MemoryBudget.Kind
    private let isShared: Bool
    private let bytes = Atomic(0)
    /// The place among the waiters; 0 if the charge has never waited.
    fileprivate let ticket = Atomic(0)

    /// The parameters are those of `ClientMemory.add`.
    package init(
        _ bytes: Int, _ kind: MemoryBudget.Kind, to memory: ClientMemory, isShared: Bool = false
    ) {
        self.memory = memory
        self.kind = kind
        self.isShared = isShared
        resize(to: bytes)
    }

    deinit {
        let ticket = ticket.load(ordering: .sequentiallyConsistent)
        if ticket != 0, let waiter = memory.budget.waiters.withLock({ $0.remove(ticket) }) {
            memory.budget.wanted.add(-waiter.bytes, kind)
            // A smaller reservation may have waited behind this one.
            memory.budget.grantWaiting()
        }
        resize(to: 0)
    }

    package func resize(to count: Int) {
        let before = bytes.exchange(count, ordering: .sequentiallyConsistent)
        memory.add(count - before, kind, isShared: isShared)
    }
}
