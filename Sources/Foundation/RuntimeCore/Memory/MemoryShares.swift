//  The one place that divides the memory of a process (Memory.md).

/// The shares of a process's memory for clients, the Raft log, stored data, and the work on that
/// data. All sizes are in bytes.
///
/// The program takes a fixed size, and the rest is divided into 32 units. For example, with 256 MiB
/// a unit has 7.5 MiB, and stored data may take 120 MiB. The page cache has no share. It uses
/// whatever is free, and the kernel takes it back when the process needs it.
package struct MemoryShares: Sendable, Hashable {
    /// The shares of a process without a limit. Only those with a maximum of their own are small.
    package static let unlimited = MemoryShares(memoryBytes: .max)

    /// The stacks, caches and tables of an idle member.
    private static let programBytes = 16 << 20
    private static let unitCount = 32
    /// The units that stored data and clients have together.
    private static let commonUnits = 24
    /// Clients are evicted when they hold this many times their budget.
    static let budgetsBeforeEviction = 2
    /// The followers that may be behind while a cluster of five members still works.
    private static let laggingFollowers = 2

    /// The limit of the control group, or the memory of the machine.
    package let memoryBytes: Int
    private let unit: Int

    package init(memoryBytes: Int) {
        self.memoryBytes = memoryBytes
        let program = min(Self.programBytes, memoryBytes / 2)
        unit = (memoryBytes - program) / Self.unitCount
        let raftLog = logCacheBytes + unappliedBytes + Self.laggingFollowers * inflightBytes
        // A commit copies the write buffer.
        let work = 2 * writeBufferBytes + maintenanceBytes + permissionCacheBytes + v2HistoryBytes
        for stored in [0, storedBytes] {
            let clients = (Self.budgetsBeforeEviction + 1) * clientBudget(beside: stored)
            precondition(
                program + stored + clients + raftLog + work <= memoryBytes,
                "The shares must not add up to more than the memory.")
        }
    }

    /// Returns the most memory that the allocator takes for `bytes`. It rounds each size up, by at
    /// most a quarter.
    package static func allocatedBytes(for bytes: Int) -> Int { bytes + bytes / 4 }

    // MARK: Stored data and clients

    /// The key index, leases, users and v2 keys (`StoredMemory`). With less than half, a member
    /// would refuse v2 keys that etcd holds in the same memory.
    package var storedBytes: Int { 16 * unit }

    /// Returns the budget of the clients (`MemoryBudget`), which gives way to stored data. It falls
    /// from a quarter of the memory to a twelfth.
    ///
    /// Clients may hold twice their budget. The same size once more bounds the entries that wait to
    /// be committed, which come from the clients of all members, and the writes that wait for a
    /// defragmentation.
    package func clientBudget(beside stored: Int) -> Int {
        (Self.commonUnits * unit - min(stored, storedBytes)) / (Self.budgetsBeforeEviction + 1)
    }

    /// The number of TLS handshakes, of about 50 KiB each, that take a tenth of the memory. They
    /// count against the clients' budget.
    package var handshakes: Int { memoryBytes / (512 << 10) }

    // MARK: The Raft log

    /// The applied entries that stay in memory, and the entries that a start keeps of the WAL.
    package var logCacheBytes: Int { min(Limits.logCacheBytes, unit) }

    /// The committed entries that wait for the disk or the apply role. Beyond this size, a member
    /// accepts no further entries.
    package var unappliedBytes: Int { min(Limits.backlogBytesMax, 2 * unit - logCacheBytes) }

    /// The entries in flight to one follower. They take memory of their own only if the follower is
    /// behind, because they are then read from the WAL.
    package var inflightBytes: Int { min(Limits.inflightBytesMax, unit) }

    // MARK: Work on the stored data

    /// The writes that wait for the next commit of the database. Beyond this size they go to the
    /// file, even in the middle of an entry.
    package var writeBufferBytes: Int { min(Limits.writeBufferBytesMax, unit) }

    /// The list of revisions in one round of a compaction, or one transaction of a defragmentation.
    package var maintenanceBytes: Int { unit / 2 }

    /// The merged permissions of the users that have sent requests.
    package var permissionCacheBytes: Int { unit / 2 }

    /// The events for v2 watchers that start in the past, which keep overwritten values in memory.
    package var v2HistoryBytes: Int { min(Limits.v2HistoryBytesMax, unit) }

    // MARK: The page cache

    /// The size of the largest database that is expected to stay in the page cache.
    package var cachedDatabaseBytes: Int { memoryBytes / 4 * 3 }
}
