//  Automatic compaction (Protocol/operations.md 5.2): by age, by number of revisions, or when space
//  is needed; on the leader only.

import RuntimeCore

/// Decides when to compact, and up to which revision. Has no side effects.
package struct AutoCompactor {
    package enum Mode: Sendable, Hashable {
        case off
        /// Keeps revisions that are younger than this.
        case periodic(milliseconds: UInt64)
        /// Keeps this number of revisions.
        case revision(Int64)
        /// Compacts only when the database needs space, and even then keeps the revisions that are
        /// younger than this. etcd has no such mode.
        case quota(milliseconds: UInt64)
    }

    private static let revisionPeriodMilliseconds: UInt64 = 300_000
    private static let hourMilliseconds: UInt64 = 3_600_000
    private static let samplesPerInterval: UInt64 = 10

    private let mode: Mode
    private var nextCheck: Instant?
    /// Revisions at past checks, oldest first, for one period.
    private var samples: [Int64] = []
    private var lastCompacted: Int64 = 0
    private var nextCompaction: Instant?

    init(mode: Mode) { self.mode = mode }

    /// The revision to compact now; `nil` if no compaction is due.
    ///
    /// - Parameter needsSpace: evaluated in mode `quota` only.
    mutating func check(
        now: Instant, isLeader: Bool, currentRevision: Int64, needsSpace: @autoclosure () -> Bool
    ) -> Int64? {
        switch mode {
        case .off: return nil
        case .revision(let retained):
            guard isDue(now, every: AutoCompactor.revisionPeriodMilliseconds), isLeader else {
                return nil
            }
            let target = currentRevision - retained
            return target > lastCompacted && target > 0 ? target : nil
        case .periodic(let period):
            let interval = min(period, AutoCompactor.hourMilliseconds)
            guard sample(now, currentRevision, for: period), isLeader else { return nil }
            if let nextCompaction, now < nextCompaction { return nil }
            guard let target = oldRevision(period) else { return nil }
            nextCompaction = now.advanced(byMilliseconds: interval)
            return target
        case .quota(let period):
            _ = sample(now, currentRevision, for: period)
            guard isLeader, let target = oldRevision(period), needsSpace() else { return nil }
            // The proposal is not applied yet, or was lost.
            if let nextCompaction, now < nextCompaction { return nil }
            nextCompaction = now.advanced(byMilliseconds: AutoCompactor.step(period))
            return target
        }
    }

    /// The interval between samples.
    private static func step(_ period: UInt64) -> UInt64 {
        max(1, min(period, hourMilliseconds) / samplesPerInterval)
    }

    /// Records the current revision if a sample is due. Followers take samples as well, so that a
    /// new leader knows the revision of one period ago.
    ///
    /// - Returns: whether a sample was due.
    private mutating func sample(_ now: Instant, _ revision: Int64, for period: UInt64) -> Bool {
        guard isDue(now, every: AutoCompactor.step(period)) else { return false }
        samples.append(revision)
        let excess = samples.count - AutoCompactor.samples(period)
        if excess > 0 { samples.removeFirst(excess) }
        return true
    }

    /// Returns how many samples must be kept so that the oldest is at least one period old.
    private static func samples(_ period: UInt64) -> Int {
        Int((period + step(period) - 1) / step(period)) + 1
    }

    /// The revision of one period ago, if it is known and has not been compacted.
    private func oldRevision(_ period: UInt64) -> Int64? {
        guard samples.count == AutoCompactor.samples(period), let revision = samples.first,
            revision > lastCompacted
        else { return nil }
        return revision
    }

    /// Records a compaction. Call it after every compaction, including those that clients
    /// requested.
    mutating func compacted(to revision: Int64) { lastCompacted = max(lastCompacted, revision) }

    private mutating func isDue(_ now: Instant, every milliseconds: UInt64) -> Bool {
        guard let next = nextCheck else {
            nextCheck = now.advanced(byMilliseconds: milliseconds)
            return false
        }
        guard now >= next else { return false }
        nextCheck = now.advanced(byMilliseconds: milliseconds)
        return true
    }
}
