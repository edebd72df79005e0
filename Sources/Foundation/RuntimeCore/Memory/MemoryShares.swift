//  The one place that divides the memory of a process (Memory.md).

/// The shares of a process's memory for clients, the Raft log, stored data, and the work on that
/// data. All sizes are in bytes.
///
/// The program takes a fixed size, and the rest is divided into 32 units. For example, with 256 MiB
/// a unit has 7.5 MiB, and stored data may take 120 MiB. The page cache has no share. It uses
/// whatever is free, and the kernel takes it back when the process needs it.
package struct MemoryShares: Sendable, Hashable {
    /// The features that hold memory only if they are on. Their shares then come out of the budget
    /// of the clients; no other size depends on them.
    package struct Features: OptionSet, Sendable, Hashable {
        package static let backups = Features(rawValue: 1)
        package static let archive = Features(rawValue: 2)
        package static let audit = Features(rawValue: 4)
        package static let tracing = Features(rawValue: 8)
        package static let metricsPorts = Features(rawValue: 16)
        package static let all: Features = [.backups, .archive, .audit, .tracing, .metricsPorts]

        package let rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }
    }

    /// The shares of a process without a limit. Only those with a maximum of their own are small.
    package static let unlimited = MemoryShares(memoryBytes: .max)

    private static let unitCount = 32
    /// The most units that stored data and clients have together.
    private static let commonUnits = 24
    /// Clients are evicted when they hold this many times their budget.
    static let budgetsBeforeEviction = 2

    /// The limit of the control group, or the memory of the machine.
    package let memoryBytes: Int
    private let features: Features
    /// A sixteenth of the program's size: 1 MiB, unless the memory is tiny.
    private let programPart: Int
    private let unit: Int
    /// The sum of the shares in units that do not depend on the stored data.
    private var constantBytes = 0

    package init(memoryBytes: Int, features: Features = []) {
        self.memoryBytes = memoryBytes
        self.features = features
        programPart = min(1 << 20, memoryBytes / 32)
        unit = (memoryBytes - 16 * programPart) / Self.unitCount
        let raftLog =
            logCacheBytes + unappliedBytes + inflightBytes + followersBytes + walWriteBytes
        // A commit copies the write buffer.
        let work = 2 * writeBufferBytes + maintenanceBytes + spareBufferBytes
        let records =
            permissionCacheBytes + tokenBytes + v2HistoryBytes + timelineBytes + usageBytes
        let optional: [(feature: Features, bytes: Int)] = [
            (.backups, backupBytes), (.audit, auditBytes), (.tracing, spanBytes),
            (.metricsPorts, metricsBytes),
        ]
        constantBytes = optional.reduce(raftLog + work + records) {
            $0 + (features.contains($1.feature) ? $1.bytes : 0)
        }
        for stored in [0, storedBytes] {
            precondition(
                totalBytes(beside: stored) <= memoryBytes && clientBudget(beside: stored) >= unit,
                "The shares must fit into the memory, and leave some to the clients."
            )
        }
    }

    /// Returns the sum of all shares while the stored data takes `stored` bytes.
    package func totalBytes(beside stored: Int) -> Int {
        let program = idleBytes + fileBufferBytes + transferBytes + logQueueBytes
        let clients = (Self.budgetsBeforeEviction + 1) * clientBudget(beside: stored)
        return program + constantBytes + archiveBytes(beside: stored) + stored + clients
    }

    /// Returns the most memory that the allocator takes for `bytes`. It rounds each size up, by at
    /// most a quarter.
    package static func allocatedBytes(for bytes: Int) -> Int { bytes + bytes / 4 }

    // MARK: The program

    /// The stacks and tables of an idle member, the allocator's caches, and the small caches of
    /// passwords and signed tokens.
    private var idleBytes: Int { 8 * programPart }

    /// The parts in which threads read and write files: one each for the scrub or a hash, for the
    /// entries of followers, for the check of a received database, and for the next WAL segment.
    private var fileBufferBytes: Int { 4 * programPart }

    /// The parts of snapshots: a third for a snapshot file, and a third each for two snapshots that
    /// are sent or received. A further snapshot takes its follower's part of `followersBytes`.
    package var transferBytes: Int { 3 * programPart }

    /// The log messages that wait for their destination.
    package var logQueueBytes: Int { programPart }

    // MARK: Stored data and clients

    /// The key index, leases, users and v2 keys (`StoredMemory`). With less than half, a member
    /// would refuse v2 keys that etcd holds in the same memory.
    package var storedBytes: Int { 16 * unit }

    /// Returns the budget of the clients (`MemoryBudget`), which gives way to stored data. Without
    /// features, it falls from about a quarter of the memory to a twelfth.
    ///
    /// Clients may hold twice their budget. The same size once more bounds the entries that wait to
    /// be committed, which come from the clients of all members, and the writes that wait for a
    /// defragmentation.
    package func clientBudget(beside stored: Int) -> Int {
        let left = Self.unitCount * unit - constantBytes - archiveBytes(beside: stored)
        return (min(left, Self.commonUnits * unit) - min(stored, storedBytes))
            / (Self.budgetsBeforeEviction + 1)
    }

    /// The number of TLS handshakes, of about 50 KiB each, that take a tenth of the memory. They
    /// count against the clients' budget.
    package var handshakes: Int { memoryBytes / (512 << 10) }

    /// The output buffers that the event loops keep for the next responses.
    package var spareBufferBytes: Int { min(Limits.spareBufferBytesMax, unit / 8) }

    // MARK: The Raft log

    /// The applied entries that stay in memory, and the entries that a start keeps of the WAL.
    package var logCacheBytes: Int { min(Limits.logCacheBytes, unit) }

    /// The committed entries that wait for the disk or the apply role. Beyond this size, a member
    /// accepts no further entries.
    package var unappliedBytes: Int { min(Limits.backlogBytesMax, 2 * unit - logCacheBytes) }

    /// The most entries in flight to one follower. So many applied entries also stay in memory
    /// until the next tick, for the followers that are a little late.
    package var inflightBytes: Int { min(Limits.inflightBytesMax, unit) }

    /// The entries in flight to all followers together. Each has an equal part, because all of them
    /// may be behind at once, and then get copies from the WAL.
    package var followersBytes: Int { 2 * unit - inflightBytes }

    /// The size of one append message, which the stream to each follower copies.
    package var appendMessageBytes: Int {
        min(Limits.appendMessageBytesMax, inflightBytes, max(Limits.batchBytesMin, unit / 8))
    }

    /// The entries that are combined into one write to the WAL.
    package var walWriteBytes: Int { min(Limits.walGroupBytesMax, unit / 4) }

    // MARK: Work on the stored data

    /// The writes that wait for the next commit of the database. Beyond this size they go to the
    /// file, even in the middle of an entry.
    package var writeBufferBytes: Int { min(Limits.writeBufferBytesMax, unit) }

    /// The list of revisions in one round of a compaction, one transaction of a defragmentation, or
    /// one step of saving the key index.
    package var maintenanceBytes: Int { unit / 2 }

    /// The merged permissions of the users that have sent requests.
    package var permissionCacheBytes: Int { unit / 4 }

    /// The simple tokens.
    package var tokenBytes: Int { unit / 4 }

    /// The events for v2 watchers that start in the past, which keep overwritten values in memory.
    package var v2HistoryBytes: Int { min(Limits.v2HistoryBytesMax, unit) }

    /// The times of the revisions that have no stamp.
    package var timelineBytes: Int { min(Limits.timelineBytesMax, unit / 8) }

    /// The busiest keys, the closed connections, and who renews each lease.
    package var usageBytes: Int { min(Limits.usageBytesMax, unit / 4) }

    // MARK: Features

    /// The parts of a backup while it is written or read back. With 128 MiB, this just holds the
    /// smallest part that S3 accepts.
    package var backupBytes: Int { min(4 * Limits.backupPartBytesMax, unit / 2 * 3) }

    /// Returns the size of the entries that may wait for the archive. They may also use a part of
    /// the room that the stored data leaves, because a gap costs more than a waiting request.
    package func archiveBufferBytes(beside stored: Int) -> Int {
        min(Limits.archiveBufferBytesMax, unit + max(0, storedBytes - stored) / 3)
    }

    /// Adds the allocator's rounding, and the copies of the segment that is being uploaded.
    private func archiveBytes(beside stored: Int) -> Int {
        features.contains(.archive) ? archiveBufferBytes(beside: stored) / 2 * 3 : 0
    }

    /// The audit records that wait for their file.
    package var auditBytes: Int { min(Limits.auditBytesMax, unit / 4) }

    /// The spans that wait for the collector of traces, and the request that sends them.
    package var spanBytes: Int { min(Limits.spanBytesMax, unit / 8) }

    /// All connections to the metrics ports.
    package var metricsBytes: Int { min(Limits.metricsBytesMax, unit / 8 * 3) }

    // MARK: The page cache

    /// The size of the largest database that is expected to stay in the page cache.
    package var cachedDatabaseBytes: Int { memoryBytes / 4 * 3 }
}
