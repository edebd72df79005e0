//  What only the primary, the lessor of the leader, does: keep-alives, expiry and checkpoints.

package import EtcdProto
package import RuntimeCore

extension Lessor {
    /// Makes this member the primary after it became leader.
    ///
    /// Every lease restarts with its full TTL, or with the remaining TTL of its last checkpoint.
    /// `extendMilliseconds` is added, because clients could not renew leases during the election.
    /// If too many leases would expire in the same second, some expire later.
    package func promote(term: UInt64, extendMilliseconds: UInt64, now: Instant) {
        state.withLock { state in
            state.isPrimary = true
            state.promotion = (term, now)
            state.lastCheck = now
            let full = state.leases.map { id, lease in
                let deadline = now.advanced(byMilliseconds: extendMilliseconds)
                    .advanced(bySeconds: lease.startingTTL)
                return DeadlineQueue.Entry(due: deadline, lease: id)
            }
            state.begin(Self.spread(full), now: now, checkpoints: settings.checkpoints)
        }
    }

    /// Ends the role of primary because this member is no longer the leader. No lease expires here
    /// any more.
    package func demote() { state.withLock { $0.demote() } }

    /// Returns the deadlines in order, and delays some so that at most `expiriesPerSecondMax` fall
    /// into any second.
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

    /// Handles a keep-alive: renews a lease for its full TTL.
    ///
    /// - Parameter term: the Raft term that this member leads. If the lessor has not been promoted
    ///   for that term yet, the result is `notPrimary`.
    package func renew(_ id: Int64, term: UInt64, now: Instant) -> KeepAliveOutcome {
        state.withLock { state in
            guard state.isPrimary, state.promotion?.term == term else { return .notPrimary }
            guard let lease = state.leases[id] else { return .notFound }
            guard lease.renew(now: now) else { return .expired(at: lease.deadline) }
            return lease.isCheckpointed
                ? .needsCheckpoint(ttl: lease.ttl, LeaseCheckpoint(id: id, remainingTTL: 0))
                : .renewed(ttl: lease.ttl)
        }
    }

    /// Returns at most `max` expired leases, earliest deadline first, whose revocation the caller
    /// should propose. A lease that still exists `retrySeconds` later is returned again. The result
    /// is empty unless this member is the primary.
    package func takeExpired(now: Instant, max: Int) -> [Int64] {
        state.withLock { state in
            if state.isPrimary { state.lastCheck = now }
            var expired: [Int64] = []
            var inspected = 0
            while expired.count < max, inspected < Self.entriesPerCallMax,
                let entry = state.expiries.next, entry.due <= now
            {
                inspected += 1
                state.expiries.removeNext()
                guard let lease = state.leases[entry.lease], lease.expiryEntry == entry.due
                else { continue }
                // After a keep-alive the entry is only inserted again, even if the new deadline has
                // also passed.
                if lease.expiryDue == entry.due {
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
    /// Restarts the TTL with this deadline, because this member has become the primary.
    fileprivate func restart(until deadline: Instant, now: Instant) {
        self.deadline = deadline
        expiryEntry = deadline
        renewedAt = now
        isRestarted = true
        graceMilliseconds = 0
        revocationRetry = nil
        hasProposedCheckpoint = false
        checkpointEntry = .never
    }

    /// Gives the lease its full TTL again. Returns false if it has already expired.
    fileprivate func renew(now: Instant) -> Bool {
        // A lease whose revocation has been proposed cannot be renewed.
        guard revocationRetry == nil, deadline > now else { return false }
        // Callers read the clock before they take the lock, so `now` may be older than that of the
        // previous keep-alive. It must not shorten the lease.
        deadline = max(deadline, now.advanced(bySeconds: ttl))
        renewedAt = max(renewedAt, now)
        isRestarted = false
        graceMilliseconds = 0
        return true
    }

    /// Returns the seconds until the deadline, or `nil` if the lease has expired. They are rounded
    /// up, so that no checkpoint shortens a lease.
    fileprivate func secondsLeft(now: Instant) -> Int64? {
        let left = deadline.nanoseconds(since: now)
        return left == 0 ? nil : Int64((left - 1) / 1_000_000_000) + 1
    }
}

extension Lessor.State {
    /// Starts the TTL of a granted lease.
    mutating func start(_ id: Int64, now: Instant, checkpoints: Bool) {
        leases[id]!.deadline = now.advanced(bySeconds: leases[id]!.ttl)
        leases[id]!.renewedAt = now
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
        var checkpointed: [DeadlineQueue.Entry] = []
        for entry in deadlines {
            leases[entry.lease]!.restart(until: entry.due, now: now)
            // Queued even if little of the TTL is left now: a keep-alive may come before the
            // checkpoint is due.
            if checkpoints, leases[entry.lease]!.ttl > Lessor.checkpointSeconds {
                leases[entry.lease]!.checkpointEntry = checkpoint
                checkpointed.append(DeadlineQueue.Entry(due: checkpoint, lease: entry.lease))
            }
        }
        expiries.replaceAll(by: deadlines)
        self.checkpoints.replaceAll(by: checkpointed)
    }

    /// Ends the role of primary. The leases keep their deadlines, because the next leader may ask
    /// for them.
    mutating func demote() {
        isPrimary = false
        expiries.removeAll()
        checkpoints.removeAll()
    }

    mutating func queueExpiry(of id: Int64) {
        let due = leases[id]!.expiryDue
        leases[id]!.expiryEntry = due
        expiries.insert(id, due: due)
    }

    fileprivate mutating func queueCheckpoint(of id: Int64, due: Instant) {
        leases[id]!.checkpointEntry = due
        checkpoints.insert(id, due: due)
    }

    /// Frees the slots and the queue entries of removed leases, if these are the majority.
    mutating func purge() {
        if Lessor.isSparse(count: leases.count, capacity: leases.capacity) {
            leases = Dictionary(uniqueKeysWithValues: leases.lazy.map { ($0.key, $0.value) })
        }
        let leases = leases
        expiries.purge(live: leases.count) { leases[$0.lease]?.expiryEntry == $0.due }
        checkpoints.purge(live: leases.count) { leases[$0.lease]?.checkpointEntry == $0.due }
    }
}
