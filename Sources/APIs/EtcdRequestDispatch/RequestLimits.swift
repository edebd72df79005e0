//  Rate limits of this member: requests per second of one user, and of all users together to keys
//  with a prefix. Off by default; etcd has no such limits.

package import RuntimeCore

/// The rate limits, as token buckets that each hold the requests of one second. Usable from any
/// thread.
package final class RequestLimits: Sendable {
    package struct PrefixLimit: Sendable, Hashable {
        package let prefix: Bytes
        package let perSecond: UInt64

        package init(prefix: Bytes, perSecond: UInt64) {
            self.prefix = prefix
            self.perSecond = perSecond
        }
    }

    private struct Bucket {
        /// The available tokens, in billionths of a request. With this unit, a nanosecond adds a
        /// whole number of tokens at any rate.
        var tokens: UInt64
        var refilledAt: Instant
    }

    private struct State {
        var users: [String: Bucket] = [:]
        var lastSweep: Instant
        var prefixes: [Bucket]
    }

    /// The tokens that a request takes.
    private static let oneRequest: UInt64 = 1_000_000_000
    private static let second: UInt64 = 1_000_000_000
    /// The maximum number of users with a bucket of their own. Further users share one bucket. A
    /// bucket that was not used for a second is full again, and may be dropped to make room.
    private static let usersMax = 10_000
    private static let sharedBucketName = ""

    private let perUser: UInt64
    private let prefixes: [PrefixLimit]
    private let state: Locked<State>

    /// - Parameters:
    ///   - perUser: requests a second; 0 for no limit.
    ///   - prefixes: each with a limit above 0.
    package init(perUser: UInt64, prefixes: [PrefixLimit], now: Instant) {
        self.perUser = perUser
        self.prefixes = prefixes
        state = Locked(
            State(
                lastSweep: now,
                prefixes: prefixes.map {
                    Bucket(tokens: $0.perSecond * Self.oneRequest, refilledAt: now)
                }))
    }

    /// Returns whether a request is within the limits, and counts it if so.
    ///
    /// - Parameters:
    ///   - user: the user's name or, without one, the client's address. `nil` if the request
    ///     has already been counted for its user.
    ///   - keys: the request's keys. It counts once for each prefix that they overlap.
    package func admits(user: String?, keys: [NamedKeys], now: Instant) -> Bool {
        state.withLock { state in
            // A request counts only if all limits allow it.
            var touched: [Int] = []
            for (position, limit) in prefixes.enumerated()
            where keys.contains(where: { $0.touches(limit.prefix) }) {
                refill(&state.prefixes[position], limit.perSecond, now)
                guard state.prefixes[position].tokens >= Self.oneRequest else { return false }
                touched.append(position)
            }
            if let user, perUser > 0, !takeOne(from: bucketName(of: user, &state, now), &state, now)
            {
                return false
            }
            for position in touched { state.prefixes[position].tokens -= Self.oneRequest }
            return true
        }
    }

    /// Returns the name of the user's bucket. If the table is full, removes idle users, at most
    /// once a second.
    private func bucketName(of user: String, _ state: inout State, _ now: Instant) -> String {
        if state.users[user] != nil || state.users.count < Self.usersMax { return user }
        if now.nanoseconds(since: state.lastSweep) >= Self.second {
            state.lastSweep = now
            state.users = state.users.filter {
                now.nanoseconds(since: $0.value.refilledAt) < Self.second
            }
        }
        return state.users.count < Self.usersMax ? user : Self.sharedBucketName
    }

    private func takeOne(from user: String, _ state: inout State, _ now: Instant) -> Bool {
        var own =
            state.users[user] ?? Bucket(tokens: perUser * Self.oneRequest, refilledAt: now)
        refill(&own, perUser, now)
        let isAdmitted = own.tokens >= Self.oneRequest
        if isAdmitted { own.tokens -= Self.oneRequest }
        state.users[user] = own
        return isAdmitted
    }

    private func refill(_ bucket: inout Bucket, _ perSecond: UInt64, _ now: Instant) {
        let capacity = perSecond * Self.oneRequest
        let elapsed = now.nanoseconds(since: bucket.refilledAt)
        let (gained, overflow) = elapsed.multipliedReportingOverflow(by: perSecond)
        bucket.tokens =
            overflow || gained >= capacity - bucket.tokens ? capacity : bucket.tokens + gained
        bucket.refilledAt = now
    }
}

extension NamedKeys {
    /// Whether a key that begins with `prefix` could lie in this range.
    func touches(_ prefix: Bytes) -> Bool { RangeEnd.overlaps(key, end: rangeEnd, prefix: prefix) }
}
