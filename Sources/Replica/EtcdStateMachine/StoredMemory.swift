//  The memory that the stored data takes, and its limit (Memory.md, "Stored data").

package import Raft
import RuntimeCore
import Synchronization

/// The memory of the key index, the leases, the users and the v2 keys. The apply role measures it,
/// and any thread may read it.
///
/// Each size includes the room that deleting the data needs. The sizes differ between members, so
/// applying an entry must not depend on them.
package final class StoredMemory: Sendable {
    /// The bytes of each kind of data.
    package struct Parts: Sendable, Hashable {
        var keys = 0
        var leases = 0
        var users = 0
        var v2Keys = 0

        /// The sizes with their names in metrics and in the log.
        package var named: [(kind: String, bytes: Int)] {
            [("keys", keys), ("leases", leases), ("users", users), ("v2_keys", v2Keys)]
        }
    }

    /// The stored data of one member, and its limit.
    package struct Use: Sendable, Hashable {
        /// Stands for a member that has not reported its use, so that only it ends its alarm.
        package static let unknown = Use(bytes: .max, limit: 0)

        package let bytes: Int
        package let limit: Int

        package init(bytes: Int, limit: Int) {
            self.bytes = bytes
            self.limit = limit
        }

        /// Returns whether this member's alarm may end, given the limit of the quorum. A margin
        /// keeps the next writes from raising it again. A much smaller member needs none, because
        /// the members that set the quorum's limit have alarms of their own.
        package func hasRoom(inQuorum quorum: Int) -> Bool {
            bytes <= (limit <= withMargin(quorum) ? quorum : withMargin(max(limit, quorum)))
        }
    }

    /// What this member knows of the memory of its cluster. The limit of a quorum is the most data
    /// for which a quorum of the voters is up and has room.
    package struct Quorum: Sendable {
        /// The limit if all voters count that are not known to be down. Only beyond it does this
        /// member refuse data.
        package let assumedLimit: Int
        /// The limit if only the voters count that are known to be up. It ends alarms.
        package let confirmedLimit: Int
        /// The peers that are up and run etcd-swift.
        package let peers: [MemberID: Use]

        package init(assumedLimit: Int, confirmedLimit: Int, peers: [MemberID: Use]) {
            self.assumedLimit = assumedLimit
            self.confirmedLimit = confirmedLimit
            self.peers = peers
        }
    }

    /// What an operator can do about a member whose memory is full.
    package static let cures =
        "delete keys and then compact, revoke leases, or restart the member with more memory; see "
        + "space.md"
    /// What an operator can do if no quorum has room.
    package static let alarmCures = "start any voter that is down; otherwise \(cures)"

    /// The bytes beyond which the member is full.
    package let limit: Int
    private let shares: MemoryShares
    private let clients: MemoryBudget
    private let latest = Locked(Parts())
    private let total = Atomic(0)
    private let latestQuorum = Locked<Quorum?>(nil)
    /// The last `Quorum.assumedLimit`; -1 before the first.
    private let quorumLimit = Atomic(-1)

    /// - Parameter clients: the budget that gives way to the stored data.
    init(limit: Int, of shares: MemoryShares, clients: MemoryBudget) {
        self.limit = limit
        self.shares = shares
        self.clients = clients
    }

    package var parts: Parts { latest.withLock { $0 } }
    package var usedBytes: Int { total.load(ordering: .sequentiallyConsistent) }

    package var isFull: Bool { usedBytes > limit }
    /// Whether the voters with room are no quorum. Until the consensus role knows the quorum, a
    /// full member refuses data. One with room allows for the difference between the counts, so
    /// that the full ones raise the alarm, but does not wait for it: a burst could kill them first.
    package var refusesData: Bool {
        isFull
            ? usedBytes > quorumLimit.load(ordering: .sequentiallyConsistent)
            : Self.withMargin(usedBytes) > effectiveLimit
    }
    /// This member's limit, or that of the quorum if it is lower.
    private var effectiveLimit: Int {
        let quorum = quorumLimit.load(ordering: .sequentiallyConsistent)
        return quorum > 0 ? min(limit, quorum) : limit
    }
    /// Whether the data fills half of this member's limit or the quorum's.
    package var needsCompaction: Bool { usedBytes > effectiveLimit / 2 }
    package var hasQuorumLimit: Bool { quorumLimit.load(ordering: .sequentiallyConsistent) >= 0 }
    /// `nil` while this member has no leader, or replays its WAL.
    package var quorum: Quorum? { latestQuorum.withLock { $0 } }
    /// Whether there is no room for a second copy of the data, such as that of a snapshot.
    package var isHalfFull: Bool { usedBytes > limit / 2 }

    /// The most bytes of uncommitted entries for a quorum that is smaller than this member. They
    /// are all applied before an alarm, so its members must have the room.
    package var uncommittedBytesMax: Int {
        let quorum = effectiveLimit
        return quorum < limit ? max(0, quorum - usedBytes) / 2 + quorum / 8 : .max
    }

    /// Returns the bytes that leave a tenth of `limit` free.
    package static func withMargin(_ limit: Int) -> Int { limit - limit / 10 }

    /// Sets `quorum`. Only the consensus role calls this. `nil` does not change `refusesData`.
    package func publish(_ quorum: Quorum?) {
        // Whoever sees the quorum must see its limit, or a full member would raise the alarm.
        if let quorum { quorumLimit.store(quorum.assumedLimit, ordering: .sequentiallyConsistent) }
        latestQuorum.withLock { $0 = quorum }
    }

    func publish(_ parts: Parts) {
        guard latest.withLock({ exchange(&$0, with: parts) }) != parts else { return }
        let bytes = parts.keys + parts.leases + parts.users + parts.v2Keys
        total.store(bytes, ordering: .sequentiallyConsistent)
        clients.giveWay(toStored: bytes, in: shares)
    }

    func write(into text: inout MetricsText) {
        text.family(
            "etcd_swift_stored_memory_bytes", "The memory that the stored data takes.",
            type: "gauge", parts.named.map { ("kind=\"\($0.kind)\"", Double($0.bytes)) })
        text.gauge(
            "etcd_swift_stored_memory_limit_bytes",
            "The memory for stored data beyond which the member is full.", Double(limit))
    }
}
