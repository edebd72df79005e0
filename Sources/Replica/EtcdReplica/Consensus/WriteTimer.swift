//  Measures how long a member takes to store entries.

import RuntimeCore

/// Measures the mean write latency of one member in consecutive periods. It times only one write at
/// a time, so that the cost does not grow with the load.
struct WriteTimer {
    /// The latency in the last period that had a measurement; `nil` before the first one.
    private(set) var milliseconds: UInt64?
    private var pending: (position: UInt64, since: Instant)?
    private var sum: UInt64 = 0
    private var count: UInt64 = 0

    /// Records the start of a write. Positions must not decrease.
    mutating func begin(_ position: UInt64, at now: Instant) {
        if pending == nil { pending = (position, now) }
    }

    /// Records the end of all writes up to a position.
    mutating func finish(upTo position: UInt64, at now: Instant) {
        guard let write = pending, write.position <= position else { return }
        sum += now.nanoseconds(since: write.since)
        count += 1
        pending = nil
    }

    /// Ends a period, and returns its mean latency in milliseconds, or the age of an unfinished
    /// write if that is longer. Returns `nil` if the period has no new measurement.
    mutating func endPeriod(at now: Instant) -> UInt64? {
        let waited = (pending.map { now.nanoseconds(since: $0.since) } ?? 0) / 1_000_000
        guard count > 0 || waited > (milliseconds ?? 0) else { return nil }
        milliseconds = max(waited, sum / max(count, 1) / 1_000_000)
        sum = 0
        count = 0
        return milliseconds
    }
}

/// Measures for how long a condition has held in consecutive periods, to tell a lasting condition
/// from a short spike. Periods without a measurement neither count nor interrupt the streak, so it
/// also works under a light load.
struct Streak {
    private static let periodsMin = 3

    private var since: Instant?
    private var periods = 0
    /// For how long the condition has held; 0 until it has held for `periodsMin` periods.
    private(set) var milliseconds: UInt64 = 0

    mutating func record(_ holds: Bool, at now: Instant) {
        guard holds else {
            self = Streak()
            return
        }
        let start = since ?? now
        since = start
        periods += 1
        if periods >= Self.periodsMin { milliseconds = now.nanoseconds(since: start) / 1_000_000 }
    }
}
