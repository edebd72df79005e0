//  The recorded ends of leases, which outlast leaders (MVCCAndWatch.md, "Leases across leaders").

package import EtcdBackend
package import EtcdProto
package import RuntimeCore
import Synchronization

extension Lessor {
    private static let endsPerRecordMax = 5_000
    /// So many renewals between two batches need not wait for the next one. More entries would
    /// crowd out the writes of clients.
    static let singleRecordsMax = 100

    /// The clock as of the last entry; `nil` if this member may have missed a record.
    package var clock: LeaseClock? { state.withLock { $0.clock } }

    // MARK: changes by log entries, on the apply thread

    /// Takes the first entry of a term. Ignores further calls for the same term.
    package func beginTerm(_ term: UInt64, backend: Backend) {
        changeEnds(in: backend) { state, changed in state.beginTerm(term, &changed) }
    }

    /// Applies the record of an entry of `term`.
    package func apply(_ record: LeaseTimeRecord, term: UInt64, backend: Backend) {
        changeEnds(in: backend) { state, changed in
            state.beginTerm(term, &changed)
            state.apply(record, term: term, &changed)
        }
    }

    /// Runs `body`, and stores the new ends that it has listed by lease.
    private func changeEnds(
        in backend: Backend, _ body: (inout State, inout [Int64: UInt64]) -> Void
    ) {
        var changed: [Int64: UInt64] = [:]
        state.withLock { body(&$0, &changed) }
        for (id, end) in changed.sorted(by: { $0.key < $1.key }) {
            // The other fields stay as they are, because not every checkpoint is stored.
            guard let value = backend.get(Self.bucket, key: Self.key(of: id)),
                var record = try? LeaseRecord(decoding: value)
            else { continue }
            record.end = end == Lease.noEnd ? 0 : end
            store(record, in: backend)
        }
    }

    // MARK: records to propose

    /// Returns the record that this member appends with its first entry if it wins the term; `nil`
    /// without leases.
    ///
    /// - Parameter overlapMilliseconds: how long the former leader may still renew leases.
    package func openingRecord(term: UInt64, overlapMilliseconds: UInt64) -> LeaseTimeRecord? {
        state.withLock { state in
            if state.leases.isEmpty { return nil }
            state.openedTerm = term
            var record = LeaseTimeRecord()
            record.resets = state.clock == nil
            record.overlap = max(1, overlapMilliseconds * 1_000_000)
            return record
        }
    }

    /// Returns the record that is due, if this member is primary. Call it after `takeExpired`,
    /// which finds the overdue leases.
    package func takeRecord(now: Instant) -> LeaseTimeRecord? {
        state.withLock { state in
            state.repeatLostEnds(now: now)
            guard let primary = state.primary else { return nil }
            let changed = primary.changed.sorted().prefix(Self.endsPerRecordMax)
            state.primary?.changed.subtract(changed)
            state.primary?.singleRecords = 0
            let ends = changed.compactMap { state.endToRecord(of: $0, now: now) }
            let time = now.nanoseconds(since: primary.since)
            if state.endCount == 0 { state.primary?.shortestTTL = .max }
            let isTimeDue = time >= primary.recorded + primary.recordInterval
            let needsTime = state.clock != nil && state.endCount > 0
            guard !ends.isEmpty || (needsTime && isTimeDue) else { return nil }
            return state.makeRecord(ends, now: now)
        }
    }
}

extension Lessor.Primary {
    /// The nanoseconds between two records of the time, which the clock loses if this leader fails:
    /// a second at most, or else a small part of both the term and the TTLs.
    fileprivate var recordInterval: UInt64 {
        max(min(recorded / 16, 1_000_000_000), min(recorded, shortestTTL) / 64)
    }
}

extension Lessor.State {
    /// Whether the primary may promise that the lease lasts until `instant`, because no successor
    /// would end it earlier.
    func logAllows(_ id: Int64, _ lease: Lease, until instant: Instant) -> Bool {
        // The opening record may still be on its way, with an end for this lease.
        guard let primary, clock?.isKept == true || primary.term != openedTerm else { return false }
        let time = instant.nanoseconds(since: primary.since)
        // Without a clock, the first record of this term removes all ends, or else the next term.
        return clock?.reading(at: time) ?? 0 <= lease.end
            && time <= primary.proposed[id]?.end ?? .max
    }

    /// Whether an end of the lease has been applied or proposed.
    func mayHaveEnd(_ id: Int64, _ lease: Lease) -> Bool {
        lease.end != Lease.noEnd || primary?.proposed[id] != nil
    }

    /// Has the ends recorded again whose records have not been applied for some seconds.
    fileprivate mutating func repeatLostEnds(now: Instant) {
        guard let since = primary?.since, let proposed = primary?.proposed else { return }
        for (id, last) in proposed
        where now >= since.advanced(bySaturated: last.at).advanced(bySeconds: Lessor.retrySeconds) {
            if leases[id] == nil {
                primary?.proposed[id] = nil
            } else {
                primary?.changed.insert(id)
            }
        }
    }

    /// Whether the log lets the lease last beyond its `latestEnd`.
    func needsEarlierEnd(_ lease: Lease) -> Bool {
        guard let clock, let primary else { return true }
        return lease.end > clock.reading(at: lease.latestEnd.nanoseconds(since: primary.since))
    }

    /// Returns the next record of the primary.
    mutating func makeRecord(_ ends: [LeaseTimeRecord.End], now: Instant) -> LeaseTimeRecord {
        guard let (since, recorded) = primary.map({ ($0.since, $0.recorded) }) else {
            preconditionFailure("Only the primary may make a record.")
        }
        var record = LeaseTimeRecord()
        record.time = max(now.nanoseconds(since: since), recorded + 1)
        record.resets = clock == nil
        record.ends = ends
        primary?.recorded = record.time
        for end in ends where end.time > 0 {
            let earliest = min(end.time, primary?.proposed[end.lease]?.end ?? .max)
            primary?.proposed[end.lease] = (earliest, record.time)
        }
        return record
    }

    /// Returns the end of a lease that is or was overdue, or else the removal of its end.
    fileprivate func endToRecord(of id: Int64, now: Instant) -> LeaseTimeRecord.End? {
        guard let primary, let lease = leases[id], lease.deadline > now else { return nil }
        if now >= lease.overdueAt || lease.isRenewedLate {
            return .init(lease: id, time: lease.latestEnd.nanoseconds(since: primary.since))
        }
        return mayHaveEnd(id, lease) ? .init(lease: id, time: 0) : nil
    }

    fileprivate mutating func beginTerm(_ term: UInt64, _ changed: inout [Int64: UInt64]) {
        guard let previous = clock, previous.term != term else { return }
        if !previous.isKept { removeEnds(&changed) }
        clock = LeaseClock(term: term, termStart: previous.reading, reading: previous.reading)
    }

    fileprivate mutating func apply(
        _ record: LeaseTimeRecord, term: UInt64, _ changed: inout [Int64: UInt64]
    ) {
        if record.resets {
            removeEnds(&changed)
            // The records of a term stay in order, however many of them reset the ends.
            if clock?.isKept != true { clock = LeaseClock(term: term) }
        }
        guard var next = clock else { return }
        // Records come from several threads. One that was overtaken may lack a renewal.
        let isLatest = next.reading(at: record.time) > next.reading
        (next.isKept, next.reading) = (true, max(next.reading, next.reading(at: record.time)))
        clock = next
        if record.overlap > 0 {
            let start = next.reading(at: record.overlap)
            let endless = leases.compactMap { $1.end == Lease.noEnd ? ($0, $1.openingTime) : nil }
            for (id, time) in endless { setEnd(start.addingSaturated(time), of: id, &changed) }
        }
        for end in record.ends where end.time == 0 || isLatest {
            if record.time >= primary?.proposed[end.lease]?.at ?? .max {
                primary?.proposed[end.lease] = nil
            }
            guard let lease = leases[end.lease] else { continue }
            setEnd(
                end.time == 0 ? Lease.noEnd : next.reading(at: end.time), of: end.lease, &changed)
            // The id may have been revoked and granted again while the record was on its way.
            if let primary, end.time > 0,
                end.time < lease.deadline.nanoseconds(since: primary.since)
            {
                self.primary?.changed.insert(end.lease)
            }
        }
    }

    /// Makes the records of the time frequent enough for a lease that has an end.
    mutating func noteEnd(of id: Int64) {
        guard let shortest = primary?.shortestTTL, let lease = leases[id], lease.end != Lease.noEnd
        else { return }
        primary?.shortestTTL = min(shortest, lease.ttlNanoseconds)
    }

    private mutating func removeEnds(_ changed: inout [Int64: UInt64]) {
        if endCount == 0 { return }
        for id in Array(leases.keys) { setEnd(Lease.noEnd, of: id, &changed) }
    }

    private mutating func setEnd(_ end: UInt64, of id: Int64, _ changed: inout [Int64: UInt64]) {
        let previous = exchange(&leases[id]!.end, with: end)
        if previous == end { return }
        endCount += (end == Lease.noEnd ? 0 : 1) - (previous == Lease.noEnd ? 0 : 1)
        changed[id] = end
        noteEnd(of: id)
    }
}
