//  Measures the disk of this member (Threads.md, "A slow disk").

import RuntimeCore

/// Times the writes of the log, and tells whether a disk that was slow has recovered.
struct DiskMonitor {
    /// Writes that take less are never a reason for a transfer.
    static let slowMilliseconds: UInt64 = 30
    /// How many times as long as another's a write must take to be much slower. Among equal disks
    /// the factor can reach two, by the wait for the previous sync.
    static let slowFactor: UInt64 = 3
    /// For so long a disk must have been slow, or quick again.
    static let lastingMilliseconds: UInt64 = 5_000
    /// A member that has given way has recovered when its writes stay below this time, or below
    /// `slowMilliseconds` for `probationMilliseconds`. A third of their former time suffices, too.
    private static let recoveredMilliseconds: UInt64 = 20
    private static let probationMilliseconds: UInt64 = 60_000
    /// A disk whose writes keep taking this long is reported, whatever the others do.
    private static let reportedMilliseconds: UInt64 = 100
    /// The report ends after this time without a write, because the disk may have recovered.
    private static let reportLifeMilliseconds: UInt64 = 60_000

    var writes = WriteTimer()
    /// When this member transferred its leadership because of its writes, and their time then;
    /// `nil` after they have become much quicker.
    private(set) var transfer: (at: Instant, milliseconds: UInt64)?
    private var slowWrites = Streak()
    private var recoveredWrites = Streak()
    /// Until when the last measurement describes the disk.
    private var measuredUntil = Instant(nanoseconds: 0)
    private var probationEnd = Instant(nanoseconds: 0)

    /// How long writes take while they stay slow; otherwise 0.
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

    /// Ends a period, and returns the time of its writes; `nil` if it has shown nothing new.
    mutating func endPeriod(at now: Instant) -> UInt64? {
        guard let time = writes.endPeriod(at: now) else { return nil }
        measuredUntil = now.advanced(byMilliseconds: Self.reportLifeMilliseconds)
        slowWrites.record(time >= Self.reportedMilliseconds, at: now)
        checkRecovery(time, now)
        return time
    }

    /// Recovering takes more than not being slow, or else a preferred member whose writes are near
    /// the limit would keep taking the leadership and transferring it again.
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
