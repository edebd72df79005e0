//  The memory that the stored data takes, and its limit (Memory.md, "Stored data").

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

    /// What an operator can do about a member whose memory is full.
    package static let cures =
        "delete keys and then compact, revoke leases, or restart the member with more memory; see "
        + "space.md"

    /// The bytes beyond which the member refuses further data.
    package let limit: Int
    private let shares: MemoryShares
    private let clients: MemoryBudget
    private let latest = Locked(Parts())
    private let total = Atomic(0)

    /// - Parameter clients: the budget that gives way to the stored data.
    init(limit: Int, of shares: MemoryShares, clients: MemoryBudget) {
        self.limit = limit
        self.shares = shares
        self.clients = clients
    }

    package var parts: Parts { latest.withLock { $0 } }
    package var usedBytes: Int { total.load(ordering: .sequentiallyConsistent) }

    package var isFull: Bool { usedBytes > limit }
    /// Whether the NOSPACE alarm may be disarmed. Without the margin of a tenth, the next writes
    /// would raise it again.
    package var hasRoom: Bool { usedBytes <= limit - limit / 10 }
    /// Whether there is no room for a second copy of the data, such as that of a snapshot.
    package var isHalfFull: Bool { usedBytes > limit / 2 }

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
            "The memory for stored data beyond which the NOSPACE alarm is raised.", Double(limit))
    }
}
