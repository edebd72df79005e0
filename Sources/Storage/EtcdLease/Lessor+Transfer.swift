//  The times of leases in a leadership transfer (MVCCAndWatch.md, "Leases across leaders").

package import EtcdProto
package import RuntimeCore

extension Lessor {
    /// How long after its last check for expired leases a primary is taken to have served.
    private static let serviceMilliseconds: UInt64 = 200

    /// When this member was last the primary, if it has leases and has not handed their times over.
    package var timesUnclaimedSince: Instant? {
        state.withLock { $0.leases.isEmpty || $0.isHandedOver ? nil : $0.lastCheck }
    }

    /// Returns the times that the leases had left when this member ceased to be the primary of
    /// `term`, or none if that was not its last term as primary. It renews no lease in that term
    /// afterwards. Call it only once a later term has begun, from any thread.
    package func handOver(term: UInt64, now: Instant) -> [LeaseTimes.Remaining] {
        state.withLock { state in
            guard state.promotion?.term == term, let lastCheck = state.lastCheck else { return [] }
            state.demote()
            state.isHandedOver = true
            // The time since its last check does not count: clients may have found no leader.
            let end = min(now, lastCheck.advanced(byMilliseconds: Self.serviceMilliseconds))
            return state.leases.compactMap { id, lease in
                if lease.deadline == .never { return nil }
                let left = lease.deadline.milliseconds(since: end) - Int64(lease.graceMilliseconds)
                return LeaseTimes.Remaining(lease: id, milliseconds: left)
            }
        }
    }

    /// Shortens the TTLs that the promotion for `term` has restarted. Leaves those alone that this
    /// member has granted, renewed, reported or shortened since. From any thread.
    ///
    /// - Parameters:
    ///   - times: from the primary of the term before. They count from `now`, so that their delay
    ///     can only lengthen a lease.
    ///   - graceMilliseconds: the time that is left to a lease that is about to end. A lease gets
    ///     it once between two renewals, however many transfers there are.
    package func inherit(
        _ times: LeaseTimes, term: UInt64, graceMilliseconds: UInt32, now: Instant
    ) {
        state.withLock { state in
            // A member that has passed the leadership on already may yet pass these times on, too.
            guard state.promotion?.term == term else { return }
            for time in times.leases {
                guard let index = state.leases.index(forKey: time.lease),
                    state.leases.values[index].grantIndex <= times.appliedIndex,
                    state.leases.values[index].shorten(
                        to: time.milliseconds, grace: Int64(graceMilliseconds), now: now)
                else { continue }
                if state.isPrimary { state.queueExpiry(of: time.lease) }
            }
        }
    }
}

extension Lease {
    /// Returns whether the deadline has changed.
    fileprivate mutating func shorten(to milliseconds: Int64, grace full: Int64, now: Instant)
        -> Bool
    {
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
    /// Negative if `other` is later. Rounded up, so that no lease becomes shorter.
    fileprivate func milliseconds(since other: Instant) -> Int64 {
        self > other
            ? Int64((nanoseconds(since: other) - 1) / 1_000_000) + 1
            : -Int64(other.nanoseconds(since: self) / 1_000_000)
    }
}
