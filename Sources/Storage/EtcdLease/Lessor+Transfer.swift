//  Hands the remaining times of leases from the old leader to the new one in a leadership transfer
//  (MVCCAndWatch.md, "Leases across leaders"). The lessor of the leader is called the primary.

package import EtcdProto
package import RuntimeCore

extension Lessor {
    /// `handOver` assumes that a former primary still accepted keep-alives for this long after its
    /// last check for expired leases. Later time is not deducted from the remaining TTLs.
    private static let serviceMilliseconds: UInt64 = 200

    /// Returns the remaining TTLs of the leases at the moment when this member stopped being the
    /// primary of `term`. The result is empty if that was not its last term as primary. Afterwards
    /// this member renews no lease in that term.
    ///
    /// Call it only once a later term has begun. Can be called on any thread.
    package func handOver(term: UInt64, now: Instant) -> [LeaseTimes.Remaining] {
        state.withLock { state in
            guard state.promotion?.term == term, let lastCheck = state.lastCheck else { return [] }
            state.demote()
            // The time since its last check does not count: clients may have found no leader.
            let end = min(now, lastCheck.advanced(byMilliseconds: Self.serviceMilliseconds))
            return state.leases.compactMap { id, lease in
                if lease.deadline == .never { return nil }
                let left = lease.deadline.milliseconds(since: end) - Int64(lease.graceMilliseconds)
                return LeaseTimes.Remaining(lease: id, milliseconds: left)
            }
        }
    }

    /// Shortens leases to the remaining TTLs that the previous primary reports. This undoes the
    /// restart of their TTLs when this member became the primary of `term`. Skips leases that this
    /// member has granted, renewed, reported to a client or shortened since. Can be called on any
    /// thread.
    ///
    /// - Parameters:
    ///   - times: the remaining TTLs from the primary of the previous term. They count from `now`,
    ///     so a delay in their arrival can only lengthen a lease.
    ///   - graceMilliseconds: the minimum time left to a lease that is about to expire. A lease
    ///     gets it only once between two keep-alives, however many transfers there are.
    package func inherit(
        _ times: LeaseTimes, term: UInt64, graceMilliseconds: UInt32, now: Instant
    ) {
        state.withLock { state in
            // Do this even if this member is no longer the primary, because its own successor may
            // still ask it for the times.
            guard state.promotion?.term == term else { return }
            for time in times.leases {
                guard let lease = state.leases[time.lease], lease.grantIndex <= times.appliedIndex,
                    lease.shorten(to: time.milliseconds, grace: Int64(graceMilliseconds), now: now)
                else { continue }
                if state.isPrimary { state.queueExpiry(of: time.lease) }
            }
        }
    }
}

extension Lease {
    /// Shortens a restarted TTL to the `milliseconds` that the previous leader reports, but not
    /// below the grace period `full`. Returns whether the deadline has changed.
    fileprivate func shorten(to milliseconds: Int64, grace full: Int64, now: Instant) -> Bool {
        guard exchange(&isRestarted, with: false) else { return false }
        let left = min(max(milliseconds, -full), Lessor.ttlSecondsMax * 1_000)
        let grace = min(max(full - left, 0), full)
        let inherited = now.advanced(byMilliseconds: UInt64(left + grace))
        guard inherited < deadline else { return false }
        deadline = inherited
        graceMilliseconds = UInt32(grace)
        return true
    }
}

extension Instant {
    /// Returns the milliseconds from `other` to this instant, which are negative if `other` is
    /// later. They are rounded up, so that no lease becomes shorter.
    fileprivate func milliseconds(since other: Instant) -> Int64 {
        self > other
            ? Int64((nanoseconds(since: other) - 1) / 1_000_000) + 1
            : -Int64(other.nanoseconds(since: self) / 1_000_000)
    }
}
