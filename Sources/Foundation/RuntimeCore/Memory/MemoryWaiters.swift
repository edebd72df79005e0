//  The order in which waiting reservations get their memory.

import HeapModule

/// The waiting reservations of a `MemoryBudget`. Connections take turns: if one has queued 1 000
/// lists, the first list of another connection is served second.
struct MemoryWaiters: Sendable {
    struct Waiter: Sendable {
        let kind: MemoryBudget.Kind
        let bytes: Int
        let client: ObjectIdentifier
        /// Counts the memory, and notifies its owner. Call it without holding a lock.
        let grant: @Sendable () -> Void
    }

    private struct Place: Comparable {
        let round: Int
        let ticket: Int

        static func < (left: Place, right: Place) -> Bool {
            (left.round, left.ticket) < (right.round, right.ticket)
        }
    }

    private struct Queue {
        /// May include the places of cancelled waiters.
        var places = Heap<Place>()
        /// The round of the waiter that was served last.
        var round = 0
    }

    private var queues: [MemoryBudget.Kind: Queue] = [:]
    private var waiters: [Int: Waiter] = [:]
    private var countsByClient: [ObjectIdentifier: Int] = [:]
    private var lastTicket = 0

    /// Queues a waiter, and returns its ticket, which is positive.
    mutating func add(_ waiter: Waiter) -> Int {
        lastTicket += 1
        waiters[lastTicket] = waiter
        let count = countsByClient[waiter.client, default: 0] + 1
        countsByClient[waiter.client] = count
        var queue = queues.removeValue(forKey: waiter.kind) ?? Queue()
        queue.places.insert(Place(round: queue.round + count, ticket: lastTicket))
        if queue.places.count > 2 * waiters.count {
            queue.places = Heap(queue.places.unordered.filter { waiters[$0.ticket] != nil })
        }
        queues[waiter.kind] = queue
        return lastTicket
    }

    /// Removes a waiter. Returns `nil` if it no longer waits.
    mutating func remove(_ ticket: Int) -> Waiter? {
        guard let waiter = waiters.removeValue(forKey: ticket) else { return nil }
        let count = countsByClient[waiter.client, default: 0] - 1
        countsByClient[waiter.client] = count > 0 ? count : nil
        return waiter
    }

    /// Removes and returns the next waiter, if `fits` returns true for its bytes.
    mutating func takeFirst(of kind: MemoryBudget.Kind, if fits: (Int) -> Bool) -> Waiter? {
        while let place = queues[kind]?.places.min {
            if let first = waiters[place.ticket], !fits(first.bytes) { return nil }
            queues[kind]?.places.removeMin()
            guard let waiter = remove(place.ticket) else { continue }
            queues[kind]?.round = place.round
            return waiter
        }
        return nil
    }
}
