//  The lessor's state of one lease.

import RuntimeCore

/// A lease: its TTL, its keys, and on the primary its deadline.
struct Lease {
    /// Seconds, as granted.
    let ttl: Int64
    /// Seconds left at the last checkpoint; 0 if the full TTL applies.
    var remainingTTL: Int64
    /// The index of the entry that has granted the lease, or a later one.
    let grantIndex: UInt64
    var keys: Set<Bytes> = []

    // The properties below are meaningful on the primary, and on a former one for its successor.

    /// When the lease expires unless it is renewed.
    var deadline = Instant.never
    var renewedAt = Instant.never
    /// When to propose the revocation again. `nil` until it has been proposed; from then on the
    /// lease cannot be renewed.
    var revocationRetry: Instant?
    /// A checkpoint has been proposed but not applied yet.
    var hasProposedCheckpoint = false
    /// Whether the deadline is a guess: a promotion has restarted the TTL, and no client knows it.
    var isRestarted = false
    /// The part of the time until the deadline that a transfer has added, and nobody was promised.
    var graceMilliseconds: UInt32 = 0
    /// The times of this lease's valid entries in the two queues; its other entries are stale.
    var expiryEntry = Instant.never
    var checkpointEntry = Instant.never

    /// When the primary has to propose the revocation.
    var expiryDue: Instant { revocationRetry ?? deadline }

    /// Whether a checkpoint with less than the full TTL has been applied or proposed.
    var isCheckpointed: Bool { remainingTTL > 0 || hasProposedCheckpoint }

    /// The seconds that a new primary grants.
    var startingTTL: Int64 { remainingTTL > 0 ? remainingTTL : ttl }
}

extension Instant {
    /// Later than any deadline.
    static let never = Instant(nanoseconds: .max)

    /// Returns `never` instead of overflowing, since TTLs in a database may have any value.
    func advanced(bySeconds seconds: Int64) -> Instant {
        let (interval, isHuge) = UInt64(max(0, seconds)).multipliedReportingOverflow(
            by: 1_000_000_000)
        let (sum, isLate) = nanoseconds.addingReportingOverflow(interval)
        return isHuge || isLate ? .never : Instant(nanoseconds: sum)
    }
}
