//  Statistics of the peer transport for /v2/stats. The transport counts, and the member passes the
//  counters to this module through the protocols below.

package import Raft
package import RuntimeCore

/// Number and rate of the append messages that this member receives and sends.
package struct SelfStatistics: Sendable, Hashable {
    /// Rates over the last messages, per second and in bytes per second; 0 while unknown.
    package struct Traffic: Sendable, Hashable {
        package var requests: UInt64
        package var packagesPerSecond: Double
        package var bytesPerSecond: Double

        package init(
            requests: UInt64 = 0, packagesPerSecond: Double = 0, bytesPerSecond: Double = 0
        ) {
            self.requests = requests
            self.packagesPerSecond = packagesPerSecond
            self.bytesPerSecond = bytesPerSecond
        }
    }

    /// When this member started.
    package var startTime: WallTime
    /// When the current leader was first seen; undefined without a leader.
    package var leaderStartTime: WallTime
    package var received: Traffic
    package var sent: Traffic

    package init(
        startTime: WallTime, leaderStartTime: WallTime, received: Traffic = Traffic(),
        sent: Traffic = Traffic()
    ) {
        self.startTime = startTime
        self.leaderStartTime = leaderStartTime
        self.received = received
        self.sent = sent
    }
}

/// Supplies the data of `/v2/stats/self`. Callable from any event loop; must not block.
package protocol SelfStatisticsSource: Sendable {
    var selfStatistics: SelfStatistics { get }
}

/// The leader's statistics for one follower. Latencies are in milliseconds.
package struct FollowerReport: Sendable, Hashable {
    package var id: MemberID
    package var current: Double
    package var average: Double
    package var standardDeviation: Double
    /// The lowest latency. It is 2^63 before the first response, as in etcd.
    package var minimum: Double
    package var maximum: Double
    package var failures: UInt64
    package var successes: UInt64

    package init(
        id: MemberID, current: Double = 0, average: Double = 0, standardDeviation: Double = 0,
        minimum: Double = 9_223_372_036_854_775_808, maximum: Double = 0, failures: UInt64 = 0,
        successes: UInt64 = 0
    ) {
        self.id = id
        self.current = current
        self.average = average
        self.standardDeviation = standardDeviation
        self.minimum = minimum
        self.maximum = maximum
        self.failures = failures
        self.successes = successes
    }
}

/// Supplies the data of `/v2/stats/leader`. Callable from any event loop; must not block.
package protocol LeaderStatisticsSource: Sendable {
    /// The statistics of all followers, in any order. Read on the leader only.
    var followerStatistics: [FollowerReport] { get }
}
