//  A lessor with its own database, and times in seconds.

import EtcdBackend
import EtcdProto
import RuntimeCore
import RuntimePosix
import TestSupport

@testable import EtcdLease

/// Seconds after the start of the tests.
func at(_ seconds: Double) -> Instant {
    Instant(nanoseconds: 1_000_000_000_000).advanced(
        byNanoseconds: UInt64(seconds * 1_000_000_000))
}

/// A lessor, its database, and shorthands for operations of the Raft log.
final class LeaseFixture {
    private let directory = TemporaryDirectory()
    let backend: Backend
    private(set) var lessor: Lessor
    private var term: UInt64 = 0
    private let settings: Lessor.Settings

    init(minimum: Int64 = 2, checkpoints: Bool = false) throws {
        backend = try Backend.open(
            path: directory.path + "/db", in: PosixFileSystem(), buckets: Lessor.buckets,
            settings: Backend.Settings())
        settings = Lessor.Settings(minimumTTLSeconds: minimum, checkpoints: checkpoints)
        lessor = Lessor(settings: settings)
    }

    @discardableResult
    func grant(_ id: Int64, _ ttl: Int64, at now: Instant = at(0), index: UInt64 = 1)
        throws(LeaseError) -> Int64
    {
        try lessor.grant(id: id, ttl: ttl, index: index, to: backend, now: now)
    }

    func remove(_ id: Int64) { lessor.remove(id, from: backend) }

    func checkpoint(_ id: Int64, _ remaining: Int64, persists: Bool = true) {
        lessor.checkpoint(
            id: id, remainingTTL: remaining, backend: backend, persists: persists)
    }

    /// Begins a term in which this member is the leader.
    func promote(extendMilliseconds: UInt64, now: Instant) {
        term += 1
        lessor.promote(term: term, extendMilliseconds: extendMilliseconds, now: now)
    }

    /// Recovers the lessor from its database.
    func restart(index: UInt64 = 1) throws {
        lessor = Lessor(settings: settings)
        try lessor.recover(from: backend, index: index)
    }

    /// The rows of the bucket as text.
    var rows: [String] {
        var rows: [String] = []
        backend.scan(Lessor.bucket, from: .empty, to: nil) { key, value in
            let record = try? LeaseRecord(decoding: Bytes(Array(value)))
            let id = key.count == 8 ? Int64(bigEndian: key.loadUnaligned(as: Int64.self)) : 0
            rows.append(
                "\(id): " + (record.map { "\($0.id) \($0.ttl) \($0.remainingTTL)" } ?? "?"))
            return true
        }
        return rows
    }
}

extension Lessor {
    /// The number of entries in the queues, including obsolete ones.
    var queuedEntries: Int {
        state.withLock { $0.expiries.count + $0.checkpoints.count }
    }

    /// Renews a lease in the term of the last promotion.
    func renew(_ id: Int64, now: Instant) -> KeepAliveOutcome {
        renew(id, term: promotion?.term ?? 0, now: now)
    }

    func inherit(_ times: LeaseTimes, term: UInt64, now: Instant) {
        inherit(times, term: term, graceMilliseconds: 3_000, now: now)
    }

    func ttl(_ id: Int64, at now: Instant) -> Int64? {
        timeToLive(id, withKeys: false, now: now)?.ttl
    }

    func expired(at now: Instant, max: Int = 500) -> [Int64] { takeExpired(now: now, max: max) }
}
