//  Leases: entries of the Raft log grant and revoke them, and the leader renews and expires them.

package import EtcdBackend
import EtcdProto
package import RuntimeCore

/// The owner of all leases of this member.
///
/// `grant`, `remove`, `checkpoint`, `attach` and `detach` apply entries of the Raft log. The apply
/// thread calls them, and their results are the same on every member and do not depend on time.
///
/// Only the *primary* decides about expiry. That is the lessor of the leader, between `promote` and
/// `demote`. On the primary, any thread may renew a lease. `takeExpired` returns the leases whose
/// revocation the caller should propose, and keeps returning them until they are revoked. All
/// instants are of one monotonic clock.
///
/// A lease never expires before its TTL has passed since its grant or its last keep-alive on any
/// primary. Keep-alives change only memory, so a new primary restarts all TTLs, unless its
/// predecessor hands the remaining TTLs over (`Lessor+Transfer`).
package final class Lessor: Sendable {
    /// Settings that differ between clusters.
    package struct Settings: Sendable {
        /// The minimum TTL. Shorter TTLs are raised to it, because a lease must outlive an
        /// election.
        package var minimumTTLSeconds: Int64
        /// Whether the primary proposes checkpoints of long leases, so that a new primary continues
        /// with the remaining TTL instead of the full one.
        package var checkpoints: Bool

        package init(minimumTTLSeconds: Int64, checkpoints: Bool = false) {
            self.minimumTTLSeconds = minimumTTLSeconds
            self.checkpoints = checkpoints
        }
    }

    /// The longest TTL; nanoseconds would overflow beyond it (etcd's value).
    package static let ttlSecondsMax: Int64 = 9_000_000_000
    /// Time after which an unfinished revocation is proposed again (etcd's value).
    static let retrySeconds: Int64 = 3
    /// The interval between checkpoints of a lease's remaining TTL (etcd's value). Leases with a
    /// shorter TTL get no checkpoints.
    static let checkpointSeconds: Int64 = 300
    /// Leases that may expire in one second after a change of leader (etcd's value), so that their
    /// revocations leave room for other proposals.
    static let expiriesPerSecondMax = 750
    /// The maximum number of queue entries that one call inspects, which bounds how long the lock
    /// is held.
    static let entriesPerCallMax = 8_192

    package static let bucket = Bucket(name: Bytes("lease"), number: 2)
    package static let buckets = [bucket]

    let settings: Settings
    let state = Locked(State())

    struct State {
        var leases: [Int64: Lease] = [:]
        /// The memory of all attached keys.
        var keyBytes = 0
        var isPrimary = false
        /// The term and the time at which this member last became the primary. The deadlines of the
        /// leases belong to that term.
        var promotion: (term: UInt64, at: Instant)?
        /// When this member last looked for expired leases as the primary.
        var lastCheck: Instant?
        /// On the primary: one valid entry for each lease, not later than its `expiryDue`.
        var expiries = DeadlineQueue()
        /// On the primary: one valid entry for each lease that may need a checkpoint.
        var checkpoints = DeadlineQueue()
    }

    package init(settings: Settings) { self.settings = settings }

    // MARK: reads, from any thread

    package func contains(_ id: Int64) -> Bool { state.withLock { $0.leases[id] != nil } }

    package var count: Int { state.withLock { $0.leases.count } }

    /// About how much memory the leases and their keys take.
    package var memoryBytes: Int {
        state.withLock { $0.leases.count * Lease.memoryBytes + $0.keyBytes }
    }

    package var isPrimary: Bool { state.withLock { $0.isPrimary } }

    /// The term and the time at which this member last became the primary; `nil` if that has not
    /// happened since `recover`.
    package var promotion: (term: UInt64, at: Instant)? { state.withLock { $0.promotion } }

    /// The keys attached to a lease, sorted.
    package func keys(of id: Int64) throws(LeaseError) -> [Bytes] {
        guard let keys = state.withLock({ $0.leases[id]?.keys }) else { throw .notFound }
        return keys.radixSorted()
    }

    /// The keys attached to a lease, unordered; empty if it does not exist.
    package func unorderedKeys(of id: Int64) -> Set<Bytes> {
        state.withLock { $0.leases[id]?.keys } ?? []
    }

    /// Returns the status of a lease, or `nil` if it does not exist. Once the primary has reported
    /// a remaining TTL, a leadership transfer no longer shortens it.
    package func timeToLive(_ id: Int64, withKeys: Bool, now: Instant) -> LeaseView? {
        let found = state.withLock { state -> (ttl: Int64, granted: Int64, keys: Set<Bytes>)? in
            guard let lease = state.leases[id] else { return nil }
            if state.isPrimary { lease.isRestarted = false }
            let left = Int64(lease.deadline.nanoseconds(since: now) / 1_000_000_000)
            return (state.isPrimary ? left : lease.ttl, lease.ttl, withKeys ? lease.keys : [])
        }
        return found.map { LeaseView(ttl: $0.ttl, grantedTTL: $0.granted, keys: Array($0.keys)) }
    }

    /// Returns the IDs of all leases. On the primary they are sorted by deadline, earliest first.
    package func leases() -> [Int64] {
        let all = state.withLock { state in
            state.leases.map { (state.isPrimary ? $0.value.deadline : .never, $0.key) }
        }
        return all.sorted { $0 < $1 }.map(\.1)
    }

    // MARK: changes by Raft entries, on the apply thread

    /// Creates a lease and returns its TTL. If the client has requested the ID 0, the caller must
    /// have chosen another ID.
    ///
    /// - Parameter index: the index of the Raft entry that grants the lease.
    package func grant(
        id: Int64, ttl: Int64, index: UInt64, to backend: Backend, now: Instant
    ) throws(LeaseError) -> Int64 {
        if id == 0 { throw .notFound }
        if ttl > Self.ttlSecondsMax { throw .ttlTooLarge }
        let effective = max(ttl, settings.minimumTTLSeconds)
        let isNew = state.withLock { state in
            if state.leases[id] != nil { return false }
            state.leases[id] = Lease(ttl: effective, remainingTTL: 0, grantIndex: index)
            if state.isPrimary {
                state.start(id, now: now, checkpoints: settings.checkpoints)
            }
            return true
        }
        if !isNew { throw .exists }
        store(LeaseRecord(id: id, ttl: effective), in: backend)
        return effective
    }

    /// Removes a lease whose keys have already been deleted. Ignores an unknown one.
    package func remove(_ id: Int64, from backend: Backend) {
        let wasThere = state.withLock { state in
            guard let lease = state.leases.removeValue(forKey: id) else { return false }
            for key in lease.keys { state.keyBytes -= Lease.memoryBytes(ofKey: key) }
            state.purge()
            return true
        }
        if wasThere { backend.delete(Self.bucket, key: Self.key(of: id)) }
    }

    /// Attaches a key to a lease. This and `detach` ignore an unknown lease.
    package func attach(_ key: Bytes, to id: Int64) {
        state.withLock { state in
            guard state.leases[id]?.keys.insert(key).inserted == true else { return }
            state.keyBytes += Lease.memoryBytes(ofKey: key)
        }
    }

    package func detach(_ key: Bytes, from id: Int64) {
        state.withLock { state in
            guard let lease = state.leases[id], lease.keys.remove(key) != nil else { return }
            state.keyBytes -= Lease.memoryBytes(ofKey: key)
            if Self.isSparse(count: lease.keys.count, capacity: lease.keys.capacity) {
                lease.keys = Set(lease.keys.lazy.map { $0 })
            }
        }
    }

    /// Returns whether a hash table should be built anew, because it never shrinks by itself.
    static func isSparse(count: Int, capacity: Int) -> Bool { capacity > 4 * count + 8 }

    /// Stores the remaining TTL of a lease; 0 means the full TTL.
    package func checkpoint(
        id: Int64, remainingTTL: Int64, backend: Backend, persists: Bool
    ) {
        let record = state.withLock { state -> LeaseRecord? in
            guard let lease = state.leases[id] else { return nil }
            lease.remainingTTL = max(0, min(remainingTTL, lease.ttl))
            lease.hasProposedCheckpoint = false
            return LeaseRecord(id: id, ttl: lease.ttl, remainingTTL: lease.remainingTTL)
        }
        if let record, persists { store(record, in: backend) }
    }

    /// Replaces all leases by those of the database. They do not expire before this member is
    /// promoted. The caller attaches their keys afterwards.
    ///
    /// - Parameter index: the applied index of the database.
    package func recover(from backend: Backend, index: UInt64) throws(LeaseError) {
        // The leases are replaced one by one, because there may be no memory for two sets of them.
        // Readers meanwhile still find each lease that is in both.
        var ids: [Int64] = state.withLock { state in
            state = State(leases: state.leases)
            return Array(state.leases.keys)
        }
        ids.removeAll { backend.get(Self.bucket, key: Self.key(of: $0)) != nil }
        state.withLock { [ids] state in
            for id in ids { state.leases[id] = nil }
            state.purge()
        }
        var problem: LeaseError?
        backend.scan(Self.bucket, from: .empty, to: nil) { key, value in
            guard let record = Self.record(key, value) else {
                problem = .corrupt(
                    "a lease of \(value.count) bytes under a key of \(key.count) bytes")
                return false
            }
            state.withLock { state in
                state.leases[record.id] = Lease(
                    ttl: max(record.ttl, settings.minimumTTLSeconds),
                    remainingTTL: max(0, record.remainingTTL), grantIndex: index)
            }
            return true
        }
        if let problem { throw problem }
    }

    // MARK: records

    private func store(_ record: LeaseRecord, in backend: Backend) {
        precondition(
            record.id != 0 && record.ttl <= Self.ttlSecondsMax,
            "The record of a lease must be one that the next start accepts.")
        var value: [UInt8] = []
        record.encode(into: &value)
        backend.put(Self.bucket, key: Self.key(of: record.id), value: Bytes(value))
    }

    static func key(of id: Int64) -> Bytes {
        Bytes(withUnsafeBytes(of: id.bigEndian) { Array($0) })
    }

    private static func record(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> LeaseRecord? {
        guard key.count == 8, let record = try? LeaseRecord(decoding: Bytes(Array(value))),
            record.id == Int64(bigEndian: key.loadUnaligned(as: Int64.self)), record.id != 0,
            record.ttl <= ttlSecondsMax
        else { return nil }
        return record
    }
}
