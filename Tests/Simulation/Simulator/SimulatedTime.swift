//  Virtual time: advances from event to event. Each member has its own offset and drift.

import HeapModule
import RuntimeCore
import Synchronization

/// The virtual time, in nanoseconds.
final class VirtualTime: Sendable {
    /// Far from zero, so that a member's clock can be behind.
    static let origin: UInt64 = 1_000_000_000_000

    private let nanoseconds = Atomic<UInt64>(VirtualTime.origin)

    var now: UInt64 { nanoseconds.load(ordering: .sequentiallyConsistent) }

    func advance(to later: UInt64) {
        precondition(later >= now)
        nanoseconds.store(later, ordering: .sequentiallyConsistent)
    }
}

/// One member's clocks. The wall clock starts at a fixed date, so that runs repeat exactly.
final class SimulatedClock: Clock {
    /// 2026-01-01T00:00:00Z
    static let epoch: Int64 = 1_767_225_600_000_000_000

    private let time: VirtualTime
    private let wallOffset: Atomic<Int64>
    /// The nanoseconds that the monotonic clock counts in a microsecond of the run.
    private let rate: UInt64

    /// - Parameter driftPerMille: how much too fast the monotonic clock runs, or too slow if
    ///   negative.
    init(time: VirtualTime, wallOffset: Int64, driftPerMille: Int) {
        self.time = time
        self.wallOffset = Atomic(wallOffset)
        rate = UInt64(1_000 + driftPerMille)
    }

    func jump(by nanoseconds: Int64) {
        wallOffset.wrappingAdd(nanoseconds, ordering: .sequentiallyConsistent)
    }

    func now() -> ClockReading {
        ClockReading(
            monotonic: Instant(nanoseconds: time.now * rate / 1_000),
            wall: WallTime(
                unixNanoseconds: SimulatedClock.epoch + Int64(time.now - VirtualTime.origin)
                    + wallOffset.load(ordering: .sequentiallyConsistent)))
    }

    /// The virtual time at which the monotonic clock reaches an instant.
    func time(of instant: Instant) -> UInt64 {
        (min(instant.nanoseconds, .max / 2_000) * 1_000 + rate - 1) / rate
    }
}

/// Events by time; those with equal times in the order in which they were planned.
struct Agenda<Event> {
    private struct Item: Comparable {
        let time: UInt64
        let order: UInt64
        let event: Event

        static func < (left: Item, right: Item) -> Bool {
            (left.time, left.order) < (right.time, right.order)
        }

        static func == (left: Item, right: Item) -> Bool {
            left.time == right.time && left.order == right.order
        }
    }

    private var items = Heap<Item>()
    private var planned: UInt64 = 0

    var nextTime: UInt64? { items.min?.time }
    var isEmpty: Bool { items.isEmpty }

    mutating func plan(_ event: Event, at time: UInt64) {
        planned += 1
        items.insert(Item(time: time, order: planned, event: event))
    }

    /// The next event that is due at `now`.
    mutating func due(_ now: UInt64) -> Event? {
        guard let first = items.min, first.time <= now else { return nil }
        return items.removeMin().event
    }
}
