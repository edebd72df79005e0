//  The Date header of responses, formatted at most once per second and event loop.

import EtcdNet
import Glibc

/// Caches the Date header of the current second. Use on one event loop only.
struct DateCache {
    private var second: Int64 = .min
    private var rendered: [UInt8] = []

    /// Returns the value of the Date header for the current second, in `HTTPDate.length` bytes.
    mutating func current() -> [UInt8] {
        let now = Self.currentSecond()
        if now != second {
            second = now
            rendered = Array(HTTPDate.text(unixSeconds: now).utf8)
        }
        return rendered
    }

    /// The current second, from a clock that needs no system call.
    private static func currentSecond() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME_COARSE, &time)
        return Int64(time.tv_sec)
    }
}
