//  Passes the database of a snapshot from the apply role to the peer transport.

package import EtcdBackend
package import Raft
import RuntimeCore

/// The read-only views of the database that wait to be sent to followers. The apply role pins a
/// view, and the transport takes it when it sends the snapshot message. Thread-safe.
package final class SnapshotDatabases: Sendable {
    private struct Pinned {
        let database: BackendSnapshot
        let since: Instant
    }

    /// A pinned database is released after this time if the transport has not taken it, which
    /// happens when consensus never sends the snapshot message.
    private static let unclaimedMilliseconds: UInt64 = 30_000

    private let pinned = Locked<[MemberID: Pinned]>([:])

    package init() {}

    func put(_ database: BackendSnapshot, for peer: MemberID, now: Instant) {
        pinned.withLock { $0[peer] = Pinned(database: database, since: now) }
    }

    /// Removes and returns the database that belongs to the snapshot message for `peer`.
    package func take(for peer: MemberID) -> BackendSnapshot? {
        pinned.withLock { $0.removeValue(forKey: peer)?.database }
    }

    func dropUnclaimed(now: Instant) {
        pinned.withLock { pinned in
            let oldest = SnapshotDatabases.unclaimedMilliseconds
            pinned = pinned.filter { $0.value.since.advanced(byMilliseconds: oldest) > now }
        }
    }
}
