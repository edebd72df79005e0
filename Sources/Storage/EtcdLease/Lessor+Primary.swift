//  Leases on the leader: renewal, expiry and checkpoints.

package import EtcdProto
package import RuntimeCore
import Synchronization

extension Lessor {
    /// Makes this member the primary after it became leader.
    ///
    /// Every lease gets its full TTL, or what its last checkpoint left of it, plus the extension,
    /// because clients could not renew leases during the election. If too many leases would expire
    /// in the same second, some expire later. But none lasts beyond its recorded end and the grace.
    package func promote(term: UInt64, extendMilliseconds: UInt64, now: Instant) {
        let grace = max(Self.graceMilliseconds, extendMilliseconds) * 1_000_000
        state.withLock { state in
            state.primary = Primary(term: term, since: now)
            let full = state.leases.map { id, lease in
                let deadline = now.advanced(byMilliseconds: extendMilliseconds)
                    .advanced(bySeconds: lease.startingTTL)
                return DeadlineQueue.Entry(due: deadline, lease: id)
            }
            let deadlines = Self.spread(full).map { entry in
                let left = state.timeLeft(of: entry.lease, grace: grace)
                let end = now.advanced(bySaturated: left)
                return DeadlineQueue.Entry(due: min(entry.due, end), lease: entry.lease)
            }
            state.begin(deadlines, now: now, checkpoints: settings.checkpoints)
        }
    }

    /// Ends the primary role after another member became leader. No lease expires here any more.
    package func demote() {
        state.withLock { state in
            state.primary = nil
            state.expiries.removeAll()
            state.checkpoints.removeAll()
            for index in state.leases.values.indices {
                state.leases.values[index].resetTimes()
            }
        }
    }

    /// Returns the deadlines sorted, at most `expiriesPerSecondMax` of them in any second.
    private static func spread(_ deadlines: [DeadlineQueue.Entry]) -> [DeadlineQueue.Entry] {
        var spread = deadlines.sorted()
        for index in spread.indices.dropFirst(expiriesPerSecondMax) {
            let earliest = spread[index - expiriesPerSecondMax].due.advanced(bySeconds: 1)
            if spread[index].due < earliest {
                spread[index] = DeadlineQueue.Entry(due: earliest, lease: spread[index].lease)
            }
        }
        return spread
    }

    /// Renews a lease for its full TTL.
    ///
    /// - Parameter term: the term that this member leads. The lessor may lag behind it.
    package func renew(_ id: Int64, term: UInt64, now: Instant) -> LeaseRenewal {
        state.withLock { state in
            guard state.primary?.term == term else { return .notPrimary }
            guard let lease = state.extend(id, now: now) else { return .notFound }
            guard state.logAllows(id, lease, until: now.advanced(bySeconds: lease.ttl)) else {
                state.primary?.singleRecords += 1
                let isCrowded = state.primary?.singleRecords ?? 0 > Self.singleRecordsMax
                if isCrowded, state.mayHaveEnd(id, lease) { return .deferred }
                return .needsRecord(state.makeRecord([.init(lease: id, time: 0)], now: now))
            }
            return lease.isCheckpointed
                ? .needsCheckpoint(ttl: lease.ttl, LeaseCheckpoint(id: id, remainingTTL: 0))
                : .renewed(ttl: lease.ttl)
        }
    }

    /// Gives a lease its full TTL without a promise, while its renewal waits for something else.
    package func extend(_ id: Int64, now: Instant) {
        state.withLock { if $0.isPrimary { _ = $0.extend(id, now: now) } }
    }

    /// Returns at most `max` expired leases, earliest deadline first. A lease that still exists
    /// `retrySeconds` later is returned again. Empty unless primary. Notes the overdue leases for
    /// `takeRecord`.
    package func takeExpired(now: Instant, max: Int) -> [Int64] {
        state.withLock { state in
            var expired: [Int64] = []
            var inspected = 0
            while expired.count < max, inspected < Self.entriesPerCallMax,
                let entry = state.expiries.next, entry.due <= now
            {
                inspected += 1
                state.expiries.removeNext()
                guard let lease = state.leases[entry.lease], lease.expiryEntry == entry.due
                else { continue }
                // After a renewal the entry is inserted again first, even if the new deadline has
                // also passed.
                if lease.expiryDue == entry.due, entry.due < lease.deadline {
                    state.leases[entry.lease]!.isOverdue = true
                    if state.needsEarlierEnd(lease) { state.primary?.changed.insert(entry.lease) }
                } else if lease.expiryDue == entry.due {
                    precondition(state.isPrimary, "Only the primary may let a lease expire.")
                    precondition(lease.deadline <= now, "A lease must not expire early.")
                    expired.append(entry.lease)
                    state.leases[entry.lease]!.revocationRetry = now.advanced(
                        bySeconds: Self.retrySeconds)
                }
                state.queueExpiry(of: entry.lease)
            }
            return expired
        }
    }

    /// Returns at most `max` checkpoints to propose: the remaining TTLs of long leases that have
    /// not been renewed for a while. Empty unless this member is primary and checkpoints are
    /// enabled.
    package func takeCheckpoints(now: Instant, max: Int) -> [LeaseCheckpoint] {
        state.withLock { state in
            var checkpoints: [LeaseCheckpoint] = []
            var inspected = 0
            while checkpoints.count < max, inspected < Self.entriesPerCallMax,
                let entry = state.checkpoints.next, entry.due <= now
            {
                inspected += 1
                state.checkpoints.removeNext()
                guard let lease = state.leases[entry.lease], lease.checkpointEntry == entry.due
                else { continue }
                let quietUntil = lease.renewedAt.advanced(bySeconds: Self.checkpointSeconds)
                if quietUntil > now {
                    state.queueCheckpoint(of: entry.lease, due: quietUntil)
                    continue
                }
                if let left = lease.secondsLeft(now: now), left < lease.ttl {
                    precondition(state.isPrimary, "Only the primary may propose a checkpoint.")
                    checkpoints.append(LeaseCheckpoint(id: entry.lease, remainingTTL: left))
                    state.leases[entry.lease]!.hasProposedCheckpoint = true
                }
                state.queueCheckpoint(
                    of: entry.lease, due: now.advanced(bySeconds: Self.checkpointSeconds))
            }
            return checkpoints
        }
    }
}

extension Lease {
    fileprivate mutating func resetTimes() {
        deadline = .never
        renewedAt = .never
        revocationRetry = nil
        isOverdue = false
        isRenewedLate = false
        hasProposedCheckpoint = false
        expiryEntry = .never
        checkpointEntry = .never
    }

    /// Returns false if the lease has expired.
    fileprivate mutating func renew(now: Instant) -> Bool {
        // A lease whose revocation has been proposed cannot be renewed.
        guard revocationRetry == nil, deadline > now else { return false }
        // Callers read the clock before they take the lock: an older reading must not shorten a
        // renewal.
        deadline = max(deadline, now.advanced(bySeconds: ttl))
        isRenewedLate = now >= overdueAt
        restart(at: max(renewedAt, now))
        return true
    }

    /// Rounded up, so that no checkpoint shortens a lease; `nil` if it has expired.
    fileprivate func secondsLeft(now: Instant) -> Int64? {
        let left = deadline.nanoseconds(since: now)
        return left == 0 ? nil : Int64((left - 1) / 1_000_000_000) + 1
    }
}

extension Lessor.State {
    /// Starts the TTL of a granted lease.
    mutating func start(_ id: Int64, now: Instant, checkpoints: Bool) {
        leases[id]!.deadline = now.advanced(bySeconds: leases[id]!.ttl)
        leases[id]!.restart(at: now)
        queueExpiry(of: id)
        if checkpoints, leases[id]!.ttl > Lessor.checkpointSeconds {
            queueCheckpoint(of: id, due: now.advanced(bySeconds: Lessor.checkpointSeconds))
        }
    }

    /// Sets the deadlines of all leases.
    mutating func begin(
        _ deadlines: [DeadlineQueue.Entry], now: Instant, checkpoints: Bool
    ) {
        let checkpoint = now.advanced(bySeconds: Lessor.checkpointSeconds)
        var expiring: [DeadlineQueue.Entry] = []
        var checkpointed: [DeadlineQueue.Entry] = []
        for entry in deadlines {
            leases[entry.lease]!.resetTimes()
            leases[entry.lease]!.deadline = entry.due
            leases[entry.lease]!.restart(at: now)
            noteEnd(of: entry.lease)
            let due = leases[entry.lease]!.expiryDue
            leases[entry.lease]!.expiryEntry = due
            expiring.append(DeadlineQueue.Entry(due: due, lease: entry.lease))
            // Queued even if little of the TTL is left now: a renewal may come before the
            // checkpoint is due.
            if checkpoints, leases[entry.lease]!.ttl > Lessor.checkpointSeconds {
                leases[entry.lease]!.checkpointEntry = checkpoint
                checkpointed.append(DeadlineQueue.Entry(due: checkpoint, lease: entry.lease))
            }
        }
        expiries.replaceAll(by: expiring)
        self.checkpoints.replaceAll(by: checkpointed)
    }

    /// Moves the deadline of a lease, and has its end follow. Returns `nil` if it has expired.
    fileprivate mutating func extend(_ id: Int64, now: Instant) -> Lease? {
        guard let index = leases.index(forKey: id), leases.values[index].renew(now: now) else {
            return nil
        }
        let lease = leases.values[index]
        if mayHaveEnd(id, lease) || lease.isRenewedLate { primary?.changed.insert(id) }
        return lease
    }

    /// Returns the nanoseconds that a new primary leaves to a lease because of its recorded end.
    ///
    /// The grace counts on the lease clock as well, so that a lease cannot get it again and again.
    fileprivate func timeLeft(of id: Int64, grace: UInt64) -> UInt64 {
        guard let clock, let end = leases[id]?.end, end != Lease.noEnd else { return .max }
        if end >= clock.reading { return max(end - clock.reading, grace) }
        return grace - min(grace, clock.reading - end)
    }

    fileprivate mutating func queueExpiry(of id: Int64) {
        let due = leases[id]!.expiryDue
        leases[id]!.expiryEntry = due
        expiries.insert(id, due: due)
    }

    fileprivate mutating func queueCheckpoint(of id: Int64, due: Instant) {
        leases[id]!.checkpointEntry = due
        checkpoints.insert(id, due: due)
    }

    /// Bounds the number of queue entries of removed leases.
    mutating func purge() {
        let leases = leases
        expiries.purge(live: leases.count) { leases[$0.lease]?.expiryEntry == $0.due }
        checkpoints.purge(live: leases.count) { leases[$0.lease]?.checkpointEntry == $0.due }
    }
}
