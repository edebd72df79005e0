//  The system's clocks and entropy source, which the simulator replaces.

import Glibc
package import RuntimeCore

/// The operating system's clocks, `CLOCK_MONOTONIC` and `CLOCK_REALTIME`.
package struct SystemClock: Clock {
    package init() {}

    package func now() -> ClockReading {
        ClockReading(
            monotonic: Instant(nanoseconds: UInt64(nanoseconds(CLOCK_MONOTONIC))),
            wall: WallTime(unixNanoseconds: nanoseconds(CLOCK_REALTIME)))
    }

    package func monotonic() -> Instant {
        Instant(nanoseconds: UInt64(nanoseconds(CLOCK_MONOTONIC)))
    }

    private func nanoseconds(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}

extension CivilDate {
    /// Converts a time to a date in the time zone of this process.
    package init(local time: WallTime) {
        var seconds = time_t(CivilDate(time).unixSeconds)
        var parts = tm()
        localtime_r(&seconds, &parts)
        self.init(time, offset: parts.tm_gmtoff)
    }
}

package enum SystemEntropy {
    /// 64 random bits from the kernel, to seed a `RandomSource`.
    package static func seed() -> UInt64 {
        var generator = SystemRandomNumberGenerator()
        return generator.next()
    }
}
