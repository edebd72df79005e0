//  A clock that tests advance.

package import RuntimeCore
import Synchronization

/// A clock that stands still until a test advances it. Usable from any thread.
package final class ManualClock: Clock {
    /// The first reading: 1000 seconds after boot, on 2023-11-14T22:13:20Z.
    package static let start = ClockReading(
        monotonic: Instant(nanoseconds: 1_000_000_000_000),
        wall: WallTime(unixNanoseconds: 1_700_000_000_000_000_000))

    private let elapsed: Atomic<UInt64>
    private let doubles: Bool

    /// - Parameter doubles: whether the time since `start` doubles after each reading, beginning
    ///   with 1 ns, so that no two intervals are equal.
    package init(doubles: Bool = false) {
        elapsed = Atomic(doubles ? 1 : 0)
        self.doubles = doubles
    }

    package func advance(milliseconds: UInt64) {
        elapsed.wrappingAdd(milliseconds * 1_000_000, ordering: .sequentiallyConsistent)
    }

    package func now() -> ClockReading {
        let nanoseconds = elapsed.load(ordering: .sequentiallyConsistent)
        if doubles { elapsed.store(nanoseconds * 2, ordering: .sequentiallyConsistent) }
        return ManualClock.start.advanced(byNanoseconds: nanoseconds)
    }
}

extension ClockReading {
    package func advanced(byNanoseconds interval: UInt64) -> ClockReading {
        ClockReading(
            monotonic: monotonic.advanced(byNanoseconds: interval),
            wall: WallTime(unixNanoseconds: wall.unixNanoseconds + Int64(interval)))
    }

    package func advanced(byMilliseconds interval: UInt64) -> ClockReading {
        advanced(byNanoseconds: interval * 1_000_000)
    }
}
