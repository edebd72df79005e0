//  Passes the database of a snapshot from the apply role to the peer transport.

package import EtcdBackend
package import Raft
import RuntimeCore

/// The read-only views of the database that wait to be sent to followers. The apply role pins a
/// view, and the transport takes it when it sends the snapshot message. Thread-safe.
package final class SnapshotDatabases: Sendable {
    private struct Pinned {
        let database: BackendSnapshot
        let peer: MemberID
        /// The index of the snapshot. A later one may be made before its message has been sent.
        let index: LogIndex
        let since: Instant
    }

    /// The progress of the transfers to one follower.
    struct Transfer {
        /// The bytes of all transfers since startup.
        var sentBytes = 0
        /// Whether the newest transfer has sent its last byte. The follower then checks the file.
        var isComplete = false
    }

    /// A pinned database is released after this time if the transport has not taken it, which
    /// happens when consensus never sends the snapshot message.
    private static let unclaimedMilliseconds: UInt64 = 30_000

    private let pinned = Locked<[Pinned]>([])
    private let transfers = Locked<[MemberID: Transfer]>([:])

    package init() {}

    func put(_ database: BackendSnapshot, at index: LogIndex, for peer: MemberID, now: Instant) {
        pinned.withLock {
            $0.append(Pinned(database: database, peer: peer, index: index, since: now))
        }
        transfers.withLock { $0[peer]?.isComplete = false }
    }

    /// Removes and returns the database that belongs to a snapshot message. Releases the
    /// earlier ones of its receiver.
    package func take(for message: Message) -> BackendSnapshot? {
        guard let index = message.snapshot?.metadata.index else { return nil }
        return pinned.withLock { pinned in
            defer { pinned.removeAll { $0.peer == message.to && $0.index <= index } }
            return pinned.last { $0.peer == message.to && $0.index == index }?.database
        }
    }

    /// Records that the transport has sent `count` more bytes of a database to `peer`.
    package func noteSent(_ count: Int, to peer: MemberID, isComplete: Bool) {
        transfers.withLock {
            let before = $0[peer]?.sentBytes ?? 0
            $0[peer] = Transfer(sentBytes: before + count, isComplete: isComplete)
        }
    }

    func transfer(to peer: MemberID) -> Transfer { transfers.withLock { $0[peer] } ?? Transfer() }

    func dropUnclaimed(now: Instant) {
        pinned.withLock { pinned in
            let oldest = SnapshotDatabases.unclaimedMilliseconds
            pinned = pinned.filter { $0.since.advanced(byMilliseconds: oldest) > now }
        }
    }
}
