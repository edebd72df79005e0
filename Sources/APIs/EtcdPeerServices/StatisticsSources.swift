//  Statistics of the transport and the process for the HTTP endpoints.

package import EtcdHTTP
import EtcdMembership
package import EtcdReplica
package import EtcdTransport
import Raft
package import RuntimeCore

/// Supplies the data of `/v2/stats/self` and `/v2/stats/leader` from the peer transport.
package final class TransportStatistics: SelfStatisticsSource, LeaderStatisticsSource {
    private struct SeenLeader {
        var id = MemberID.none
        var since: WallTime
    }

    private let transport: PeerTransport
    private let status: ReplicaStatus
    private let clock: any Clock
    private let startTime: WallTime
    private let seen: Locked<SeenLeader>

    package init(transport: PeerTransport, status: ReplicaStatus, clock: any Clock) {
        self.transport = transport
        self.status = status
        self.clock = clock
        startTime = clock.now().wall
        seen = Locked(SeenLeader(since: startTime))
    }

    /// Records since when the current leader leads. Called at the start of every term.
    package func noteLeader() {
        let leader = status.leader
        let now = clock.now().wall
        seen.withLock { seen in
            if seen.id != leader { seen = SeenLeader(id: leader, since: now) }
        }
    }

    package var selfStatistics: SelfStatistics {
        noteLeader()
        let server = transport.serverStatistics
        return SelfStatistics(
            startTime: startTime, leaderStartTime: seen.withLock { $0.since },
            received: SelfStatistics.Traffic(
                requests: server.receivedAppends,
                packagesPerSecond: server.receiveRate?.packagesPerSecond ?? 0,
                bytesPerSecond: server.receiveRate?.bytesPerSecond ?? 0),
            sent: SelfStatistics.Traffic(
                requests: server.sentAppends,
                packagesPerSecond: server.sendRate?.packagesPerSecond ?? 0,
                bytesPerSecond: server.sendRate?.bytesPerSecond ?? 0))
    }

    package var followerStatistics: [FollowerReport] {
        transport.leaderStatistics.followers.map { follower in
            FollowerReport(
                id: follower.id, current: follower.statistics.current,
                average: follower.statistics.average,
                standardDeviation: follower.statistics.standardDeviation,
                minimum: follower.statistics.minimum, maximum: follower.statistics.maximum,
                failures: follower.statistics.failures, successes: follower.statistics.successes)
        }
    }
}
