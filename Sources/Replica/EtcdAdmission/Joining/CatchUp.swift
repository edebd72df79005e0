//  The rule by which a learner has caught up.

import EtcdReplica
import Raft

/// A learner has caught up when, at several checks in succession, it has applied everything that
/// the cluster had committed at the check before. Promotion waits for this, because a voter that
/// falls behind could delay all writes.
struct CatchUp: Sendable {
    private static let checksRequired = 3

    private var goal: LogIndex?
    private var successes = 0

    /// Records one check, and returns whether the learner has caught up. Call it once a second.
    ///
    /// - Parameters:
    ///   - applied: the applied index of this member.
    ///   - committed: the commit index of another member.
    mutating func check(applied: LogIndex, committed: LogIndex) -> Bool {
        if let goal, applied >= goal { successes += 1 } else { successes = 0 }
        goal = committed
        return successes >= CatchUp.checksRequired
    }
}

/// Tells a learner whether it gains on its cluster. It does not depend on the leader, which may run
/// etcd.
package struct JoinTrend: Sendable {
    /// The seconds of one period. A learner cannot catch up if it does not gain in two periods.
    private static let period = 15

    /// The entries that the learner has lacked in each of the last seconds, oldest first.
    private var lags: [Int] = []

    package init() {}

    /// Records a check. Call it once a second.
    ///
    /// - Parameter lag: the entries that the learner lacks; `nil` while it receives or restores a
    ///   snapshot, which says nothing about its speed.
    package mutating func note(lag: Int?) {
        lags = lag.map { lags.suffix(2 * Self.period) + [$0] } ?? []
    }

    /// The entries per second by which the lag has shrunk in the last period; negative if it has
    /// grown, and `nil` before the second check.
    package var gainPerSecond: Int? {
        let recent = lags.suffix(Self.period + 1)
        guard recent.count > 1, let first = recent.first, let last = recent.last else { return nil }
        return (first - last) / (recent.count - 1)
    }

    /// Returns why the learner cannot catch up; `nil` if it can be expected to.
    ///
    /// - Parameter snapshots: how many snapshots have begun to arrive. A change of the leader
    ///   explains a second one.
    package func problem(snapshots: UInt64, isDiskFull: Bool) -> String? {
        if isDiskFull { return FollowerLag.Problem.fullDisk.cause }
        if isLosing { return FollowerLag.Problem.slow.cause }
        guard snapshots > 2, gainPerSecond ?? 0 <= 0 else { return nil }
        return "it has been sent \(snapshots) snapshots; the leader's log tells why"
    }

    var isLosing: Bool {
        guard lags.count > 2 * Self.period else { return false }
        let (first, middle, last) = (lags[0], lags[Self.period], lags[2 * Self.period])
        return 0 < first && first <= middle && middle <= last
    }
}
