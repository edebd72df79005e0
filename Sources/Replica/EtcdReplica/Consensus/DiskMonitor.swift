//  Measures the disk of this member (Threads.md, "A slow disk").

import RuntimeCore

/// Measures the latency of this member's WAL writes, and tells whether a slow disk has recovered.
struct DiskMonitor {
    /// Writes that take less than this are never a reason for a leadership transfer.
    static let slowMilliseconds: UInt64 = 30
    /// A disk counts as much slower than another member's if its writes take this many times as
    /// long. Equal disks can differ by a factor of two, because a write may wait for the previous
    /// fsync.
    static let slowFactor: UInt64 = 3
    /// How long a disk must stay slow, or fast again, before the change counts.
    static let lastingMilliseconds: UInt64 = 5_000
    /// The latency below which a disk counts as recovered, after it has made its member give up
    /// leadership. The disk also counts as recovered when its writes stay below a third of their
    /// former latency, or stay below `slowMilliseconds` for `probationMilliseconds`.
    private static let recoveredMilliseconds: UInt64 = 20
    private static let probationMilliseconds: UInt64 = 60_000
    /// A disk whose writes keep taking this long is reported as slow, even if the disks of the
    /// other members are no faster.
    private static let reportedMilliseconds: UInt64 = 100
    /// A disk is no longer reported as slow after this time without a write, because it may have
    /// recovered.
    private static let reportLifeMilliseconds: UInt64 = 60_000

    var writes = WriteTimer()
    /// When this member transferred its leadership because of its disk, and the write latency at
    /// that time; `nil` after the disk has recovered.
    private(set) var transfer: (at: Instant, milliseconds: UInt64)?
    private var slowWrites = Streak()
    private var recoveredWrites = Streak()
    /// The time at which the last measurement becomes too old to report.
    private var measuredUntil = Instant(nanoseconds: 0)
    private var probationEnd = Instant(nanoseconds: 0)

    /// Returns the write latency if the disk is persistently slow; otherwise 0.
    func slowMilliseconds(at now: Instant) -> UInt64 {
        let isSlow = slowWrites.milliseconds >= Self.lastingMilliseconds || transfer != nil
        return isSlow && now < measuredUntil ? writes.milliseconds ?? 0 : 0
    }

    /// Records that this member gives up its leadership because of its disk.
    mutating func gaveWay(at now: Instant) {
        transfer = (now, writes.milliseconds ?? 0)
        recoveredWrites = Streak()
        probationEnd = now.advanced(byMilliseconds: Self.probationMilliseconds)
    }

    /// Ends a measurement period, and returns its write latency in milliseconds; `nil` if the
    /// period has no new measurement.
    mutating func endPeriod(at now: Instant) -> UInt64? {
        guard let time = writes.endPeriod(at: now) else { return nil }
        measuredUntil = now.advanced(byMilliseconds: Self.reportLifeMilliseconds)
        slowWrites.record(time >= Self.reportedMilliseconds, at: now)
        checkRecovery(time, now)
        return time
    }

    /// Clears `transfer` if the disk has recovered. The threshold for recovery is lower than that
    /// for being slow. Otherwise a preferred member whose latency is near the threshold would keep
    /// taking the leadership and giving it up again.
    private mutating func checkRecovery(_ time: UInt64, _ now: Instant) {
        guard let before = transfer?.milliseconds else { return }
        let isMuchQuicker = time < max(Self.recoveredMilliseconds, before / Self.slowFactor)
        recoveredWrites.record(isMuchQuicker, at: now)
        if !isMuchQuicker, time >= Self.slowMilliseconds {
            probationEnd = now.advanced(byMilliseconds: Self.probationMilliseconds)
        }
        if recoveredWrites.milliseconds >= Self.lastingMilliseconds || now >= probationEnd {
            transfer = nil
        }
    }
}
