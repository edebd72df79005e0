//  Time and randomness, injected as values so that production and simulation run the same code.

/// A reading of a monotonic clock, in nanoseconds. Only differences are meaningful.
@usableFromInline
package struct Instant: Comparable, Hashable, Sendable {
    @usableFromInline package let nanoseconds: UInt64

    package init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

    @inlinable package static func < (left: Instant, right: Instant) -> Bool {
        left.nanoseconds < right.nanoseconds
    }

    package func advanced(byNanoseconds interval: UInt64) -> Instant {
        Instant(nanoseconds: nanoseconds &+ interval)
    }

    package func advanced(byMilliseconds interval: UInt64) -> Instant {
        advanced(byNanoseconds: interval * 1_000_000)
    }

    /// Nanoseconds since `earlier`; 0 if `earlier` is later.
    package func nanoseconds(since earlier: Instant) -> UInt64 {
        nanoseconds > earlier.nanoseconds ? nanoseconds - earlier.nanoseconds : 0
    }
}

/// Wall-clock time in nanoseconds since 1970-01-01T00:00:00Z. May jump in either direction.
package struct WallTime: Comparable, Hashable, Sendable {
    package let unixNanoseconds: Int64

    package init(unixNanoseconds: Int64) { self.unixNanoseconds = unixNanoseconds }

    package var unixMilliseconds: Int64 { unixNanoseconds / 1_000_000 }

    package static func < (left: WallTime, right: WallTime) -> Bool {
        left.unixNanoseconds < right.unixNanoseconds
    }

    package func advanced(bySeconds seconds: Int64) -> WallTime {
        let (nanoseconds, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let (sum, overflowed) = unixNanoseconds.addingReportingOverflow(nanoseconds)
        if overflow || overflowed { return WallTime(unixNanoseconds: seconds < 0 ? .min : .max) }
        return WallTime(unixNanoseconds: sum)
    }
}

/// A reading of both the monotonic clock and the wall clock. A `Role` receives one reading each
/// time it runs.
package struct ClockReading: Sendable, Hashable {
    package let monotonic: Instant
    package let wall: WallTime

    package init(monotonic: Instant, wall: WallTime) {
        self.monotonic = monotonic
        self.wall = wall
    }
}

/// A seedable generator (xoshiro256**), the only source of randomness in deterministic code.
///
/// Production seeds it from the operating system once, simulation from the seed of the run.
/// `split()` returns an independent generator, so that drawing more numbers in one place does not
/// change those of another.
package struct RandomSource: RandomNumberGenerator, Sendable {
    private var state: (UInt64, UInt64, UInt64, UInt64)

    package init(seed: UInt64) {
        var mixer = seed
        func next() -> UInt64 {
            mixer &+= 0x9E37_79B9_7F4A_7C15
            var value = mixer
            value = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
            value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
            return value ^ (value >> 31)
        }
        state = (next(), next(), next(), next())
    }

    package mutating func next() -> UInt64 {
        func rotated(_ value: UInt64, by amount: UInt64) -> UInt64 {
            (value << amount) | (value >> (64 - amount))
        }
        let result = rotated(state.1 &* 5, by: 7) &* 9
        let shifted = state.1 << 17
        state.2 ^= state.0
        state.3 ^= state.1
        state.1 ^= state.2
        state.0 ^= state.3
        state.2 ^= shifted
        state.3 = rotated(state.3, by: 45)
        return result
    }

    /// Returns a random number in `0..<bound`; `bound` must be positive.
    package mutating func below(_ bound: Int) -> Int {
        precondition(bound > 0)
        return Int(next(upperBound: UInt64(bound)))
    }

    /// Returns true with a probability of 1 in `denominator`.
    package mutating func oneIn(_ denominator: Int) -> Bool { below(denominator) == 0 }

    package mutating func split() -> RandomSource { RandomSource(seed: next()) }
}

/// The clocks that event loops and role threads read. Roles receive a `ClockReading` instead.
package protocol Clock: Sendable {
    func now() -> ClockReading
    /// Reads the monotonic clock alone, to measure intervals.
    func monotonic() -> Instant
}

extension Clock {
    package func monotonic() -> Instant { now().monotonic }
}
