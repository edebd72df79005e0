//  The revocations of leases that a leader has appended and not applied yet.

import EtcdProto
import Raft
import RuntimeCore

/// The lease revocations that the leader has appended, but not applied yet.
///
/// If the leader's disk lags, followers may already have applied such a revocation. A keep-alive
/// for one of these leases must wait until the leader has caught up; other keep-alives need not.
/// The consensus role writes, and any thread may read.
final class PendingRevocations: Sendable {
    /// For each lease ID, the Raft log indexes of its first and its last pending revocation.
    private let indexes = Locked<[Int64: (first: LogIndex, last: LogIndex)]>([:])

    /// Whether the entries after `applied` and up to `committed` may revoke the lease.
    func contain(_ lease: Int64, after applied: LogIndex, upTo committed: LogIndex) -> Bool {
        guard applied < committed, let known = indexes.withLock({ $0[lease] }) else { return false }
        return known.first <= committed && applied < known.last
    }

    /// Entries may be added repeatedly, and in any order.
    func add(among entries: [Entry]) {
        for entry in entries where entry.kind == .normal {
            guard let lease = EntryPayload.revokedLease(in: entry.data) else { continue }
            indexes.withLock {
                let known = $0[lease] ?? (entry.index, entry.index)
                $0[lease] = (min(known.first, entry.index), max(known.last, entry.index))
            }
        }
    }

    func remove(upTo applied: LogIndex) {
        indexes.withLock { if !$0.isEmpty { $0 = $0.filter { $0.value.last > applied } } }
    }
}
