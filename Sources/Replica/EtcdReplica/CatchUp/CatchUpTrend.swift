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
    private var skipsPeriod = false
    /// The result of the last period; `nil` if there is none.
    private(set) var rates: FollowerLag.Rates?
    /// The number of consecutive periods in which the follower has not gained.
    private(set) var losingPeriods = 0

    /// Lets the present period end without a result.
    mutating func skipPeriod() { skipsPeriod = true }

    /// Records a tick, and returns whether it has ended a period.
    ///
    /// - Parameter comparesEntries: false during a snapshot, which lowers the number of missing
    ///   entries before anything has arrived.
    mutating func take(_ sample: Sample, comparesEntries: Bool) -> Bool {
        let first = start ?? sample
        let milliseconds = sample.at.nanoseconds(since: first.at) / 1_000_000
        start = first
        guard milliseconds >= Self.periodMilliseconds else { return false }
        start = sample
        rates = nil
        if exchange(&skipsPeriod, with: false) { return true }
        let received = sample.receivedBytes - first.receivedBytes
        let written = sample.writtenBytes - first.writtenBytes
        // Either measure suffices, because old and new entries may have very different sizes.
        let gains = received > written || comparesEntries && sample.entries < first.entries
        rates = FollowerLag.Rates(
            received: received * 1_000 / Int(milliseconds),
            written: written * 1_000 / Int(milliseconds), gains: gains)
        losingPeriods = gains ? 0 : losingPeriods + 1
        return true
    }
}
