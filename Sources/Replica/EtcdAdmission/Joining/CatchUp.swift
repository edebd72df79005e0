//  The rule by which a learner has caught up.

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
