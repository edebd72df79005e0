//  A queue of lease deadlines.

import HeapModule
import RuntimeCore

/// A priority queue of (time, lease) entries, earliest first.
///
/// An entry only says when to check the lease. A keep-alive leaves the entry in place, and
/// therefore costs nothing here: when the entry is due, it is inserted again with the lease's new
/// deadline. An entry is stale if its lease was removed, or has got an earlier entry. `purge`
/// bounds the number of stale entries.
struct DeadlineQueue {
    struct Entry: Comparable {
        let due: Instant
        let lease: Int64

        static func < (left: Entry, right: Entry) -> Bool {
            left.due != right.due ? left.due < right.due : left.lease < right.lease
        }
    }

    private var heap: Heap<Entry> = []

    var count: Int { heap.count }
    var next: Entry? { heap.min }

    mutating func insert(_ lease: Int64, due: Instant) {
        heap.insert(Entry(due: due, lease: lease))
    }

    mutating func removeNext() { heap.removeMin() }

    mutating func removeAll() { heap = [] }

    mutating func replaceAll(by entries: [Entry]) { heap = Heap(entries) }

    /// Removes stale entries if more than half of the queue may be stale; `live` is the number of
    /// leases.
    mutating func purge(live: Int, isLive: (Entry) -> Bool) {
        if heap.count > 2 * live + 64 { heap = Heap(heap.unordered.filter(isLive)) }
    }
}
