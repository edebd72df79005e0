//  The lessor's state of one lease.

import RuntimeCore

/// A lease: its TTL, its keys, and its deadline. Only the primary knows the deadline; that is the
/// lessor of the leader.
///
/// It is a class, so that the empty slots of the lessor's table stay small.
final class Lease {
    /// The memory of a lease: this object, its slot in the table, its entries in the queues, and
    /// the lists that a new leader makes of all leases.
    static let memoryBytes = 320

    /// Returns the memory of an attached key: its copy, and its slot in a set that is growing.
    static func memoryBytes(ofKey key: Bytes) -> Int {
        160 + MemoryShares.allocatedBytes(for: key.count)
    }

    /// The granted TTL in seconds.
    let ttl: Int64
    /// Seconds left at the last checkpoint; 0 if the full TTL applies.
    var remainingTTL: Int64
    /// The index of the Raft entry that granted the lease. For a lease that was read from the
    /// database, it is the applied index of the database, which may be higher.
    let grantIndex: UInt64
    var keys: Set<Bytes> = []

    // The properties below are meaningful only on the primary. A former primary keeps them, so that
    // it can hand the remaining times to its successor.

    /// When the lease expires unless a keep-alive renews it.
    var deadline = Instant.never
    var renewedAt = Instant.never
    /// When to propose the revocation again; `nil` until it has been proposed. Once it has been
    /// proposed, the lease cannot be renewed.
    var revocationRetry: Instant?
    /// Whether a checkpoint of the remaining TTL has been proposed but not applied yet.
    var hasProposedCheckpoint = false
    /// Whether the deadline comes from a restart of the TTL at a change of leader, and no client
    /// has been told of it. Only such a deadline may be shortened to the remaining TTL that the
    /// previous leader reports.
    var isRestarted = false
    /// The grace period that a leadership transfer has added to the deadline. No client was
    /// promised this time, so it is not handed to the next leader.
    var graceMilliseconds: UInt32 = 0
    /// The times of this lease's valid entries in the lessor's expiry and checkpoint queues.
    /// Entries with other times are stale.
    var expiryEntry = Instant.never
    var checkpointEntry = Instant.never

    init(ttl: Int64, remainingTTL: Int64, grantIndex: UInt64) {
        self.ttl = ttl
        self.remainingTTL = remainingTTL
        self.grantIndex = grantIndex
    }

    /// When the primary has to propose the revocation.
    var expiryDue: Instant { revocationRetry ?? deadline }

    /// Whether a checkpoint with less than the full TTL has been applied or proposed.
    var isCheckpointed: Bool { remainingTTL > 0 || hasProposedCheckpoint }

    /// The TTL in seconds with which the lease continues after a change of leader.
    var startingTTL: Int64 { remainingTTL > 0 ? remainingTTL : ttl }
}

extension Instant {
    /// Later than any deadline.
    static let never = Instant(nanoseconds: .max)

    /// Returns this instant plus `seconds`. Returns `never` instead of overflowing, since TTLs in a
    /// database may have any value.
    func advanced(bySeconds seconds: Int64) -> Instant {
        let (interval, isHuge) = UInt64(max(0, seconds)).multipliedReportingOverflow(
            by: 1_000_000_000)
        let (sum, isLate) = nanoseconds.addingReportingOverflow(interval)
        return isHuge || isLate ? .never : Instant(nanoseconds: sum)
    }
}
