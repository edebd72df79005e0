//  Measures whether a follower gains on its leader.

import RuntimeCore

/// Compares what a follower receives with what the clients write, in periods of 15 seconds.
struct CatchUpTrend {
    /// The leader's counters at one moment.
    struct Sample {
        let at: Instant
        let receivedBytes: Int
        let writtenBytes: Int
        /// The entries that the follower lacks.
        let entries: Int
    }

    static let periodMilliseconds: UInt64 = 15_000

    private var start: Sample?
    /// Whether the follower has checked or restored a snapshot in this period. It accepts few
    /// entries then, so the period says nothing about its speed.
    private var hasRestored = false
    /// The result of the last period; `nil` if there is none.
    private(set) var rates: FollowerLag.Rates?
    /// The number of consecutive periods in which the follower has not gained.
    private(set) var losingPeriods = 0

    /// Whether the follower has gained in the last period.
    var gains: Bool { rates != nil && losingPeriods == 0 }

    /// Records a tick, and returns whether it has ended a period.
    mutating func take(_ sample: Sample, step: FollowerLag.Step) -> Bool {
        hasRestored = hasRestored || step == .restore
        let first = start ?? sample
        let milliseconds = sample.at.nanoseconds(since: first.at) / 1_000_000
        start = first
        guard milliseconds >= Self.periodMilliseconds else { return false }
        start = sample
        rates = nil
        if exchange(&hasRestored, with: false) { return true }
        let received = sample.receivedBytes - first.receivedBytes
        let written = sample.writtenBytes - first.writtenBytes
        rates = FollowerLag.Rates(
            received: received * 1_000 / Int(milliseconds),
            written: written * 1_000 / Int(milliseconds))
        // Either measure suffices, because old and new entries may have very different sizes. Each
        // new snapshot lowers the number of entries, although nothing has arrived yet.
        let hasGained = received > written || step == .entries && sample.entries < first.entries
        losingPeriods = hasGained ? 0 : losingPeriods + 1
        return true
    }
}
