//  The lessor's state of one lease.

import RuntimeCore

/// A lease: its TTL, its keys, and on the primary its deadline.
struct Lease {
    /// Later than any reading of the lease clock.
    static let noEnd = UInt64.max

    /// Seconds, as granted.
    let ttl: Int64
    /// Seconds left at the last checkpoint; 0 if the full TTL applies.
    var remainingTTL: Int64
    /// The reading of the lease clock beyond which no leader has promised this lease.
    var end = Lease.noEnd
    var keys: Set<Bytes> = []

    // The properties below are meaningful on the primary only.

    /// When the lease expires unless it is renewed.
    var deadline = Instant.never
    var renewedAt = Instant.never
    /// When to propose the revocation again. `nil` until it has been proposed; from then on the
    /// lease cannot be renewed.
    var revocationRetry: Instant?
    /// A checkpoint has been proposed but not applied yet.
    var hasProposedCheckpoint = false
    /// Whether the primary has noticed that the lease is overdue.
    var isOverdue = false
    /// Whether the lease was overdue at its last renewal, and so will probably be again.
    var isRenewedLate = false
    /// The times of this lease's valid entries in the two queues; its other entries are stale.
    var expiryEntry = Instant.never
    var checkpointEntry = Instant.never

    /// When the primary has to record an end, or to propose the revocation.
    var expiryDue: Instant { revocationRetry ?? (isOverdue ? deadline : min(deadline, overdueAt)) }

    // A lease without renewals ends 39/20 of its TTL after the last one. Or it goes unnoticed for
    // 11/20, and gets 4/3 from the next leader. The rest is for what the lease clock loses.

    /// When the lease has missed a renewal, even if its client renews it only twice in a TTL.
    var overdueAt: Instant { renewedAt.advanced(bySaturated: ttlNanoseconds / 20 * 11) }

    /// The end to record. It leaves room for a renewal until shortly before the deadline, because a
    /// client that renews its leases one after the other cannot wait for the log with each.
    var latestEnd: Instant {
        let lastRenewal = renewedAt.advanced(bySaturated: ttlNanoseconds / 20 * 19)
        return max(deadline, lastRenewal.advanced(bySeconds: ttl))
    }

    /// The nanoseconds that the opening of a term leaves to this lease. They exceed the TTL by the
    /// usual interval of renewals, so that the next renewal need not wait for the log.
    var openingTime: UInt64 { ttlNanoseconds.addingSaturated(ttlNanoseconds / 3) }

    var ttlNanoseconds: UInt64 {
        Instant(nanoseconds: 0).advanced(bySeconds: ttl).nanoseconds
    }

    /// Records a grant, a renewal or a promotion.
    mutating func restart(at now: Instant) {
        renewedAt = now
        isOverdue = false
    }

    /// Whether a checkpoint with less than the full TTL has been applied or proposed.
    var isCheckpointed: Bool { remainingTTL > 0 || hasProposedCheckpoint }

    /// The seconds that a new primary grants.
    var startingTTL: Int64 { remainingTTL > 0 ? remainingTTL : ttl }
}

extension Instant {
    /// Later than any deadline.
    static let never = Instant(nanoseconds: .max)

    func advanced(bySaturated interval: UInt64) -> Instant {
        Instant(nanoseconds: nanoseconds.addingSaturated(interval))
    }

    /// Returns `never` instead of overflowing, since TTLs in a database may have any value.
    func advanced(bySeconds seconds: Int64) -> Instant {
        let (interval, isHuge) = UInt64(max(0, seconds)).multipliedReportingOverflow(
            by: 1_000_000_000)
        let (sum, isLate) = nanoseconds.addingReportingOverflow(interval)
        return isHuge || isLate ? .never : Instant(nanoseconds: sum)
    }
}
