//  Databases to be sent to followers: the apply role pins one, and the transport takes it when it
//  sends the snapshot message.

package import EtcdBackend
package import Raft
import RuntimeCore

package final class SnapshotDatabases: Sendable {
    private struct Pinned {
        let database: BackendSnapshot
        let since: Instant
    }

    /// Time after which a database is released whose snapshot message consensus never sent.
    private static let unclaimedMilliseconds: UInt64 = 30_000

    private let pinned = Locked<[MemberID: Pinned]>([:])

    package init() {}

    func put(_ database: BackendSnapshot, for peer: MemberID, now: Instant) {
        pinned.withLock { $0[peer] = Pinned(database: database, since: now) }
    }

    /// The database that belongs to the snapshot message for `peer`.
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
