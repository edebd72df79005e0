//  The followers that catch up from a snapshot of this leader.

import Raft
import RuntimeCore

/// Decides when the leader must keep all entries in memory (Ordering.md, *entries kept for
/// snapshots*).
struct SnapshotRecipients {
    /// Followers to which a snapshot is being sent.
    private var inFlight: Set<MemberID> = []
    /// Followers that have received a snapshot, and how long they may take to restore it and to
    /// receive the entries after it.
    private var restoring: [MemberID: Instant] = [:]

    mutating func begin(to peer: MemberID) { inFlight.insert(peer) }

    mutating func end(to peer: MemberID, succeeded: Bool, now: Instant) {
        inFlight.remove(peer)
        if succeeded {
            restoring[peer] = now.advanced(byMilliseconds: Limits.snapshotRestoreMilliseconds)
        }
    }

    mutating func keep(only members: [MemberID]) {
        inFlight.formIntersection(members)
        restoring = restoring.filter { members.contains($0.key) }
    }

    /// Returns whether any follower still needs the entries after its snapshot. A follower needs
    /// them during the transfer, and afterwards until it lacks at most `lagMax` applied entries or
    /// its time is up.
    mutating func needLog(_ raft: RaftStatus, lagMax: UInt64, now: Instant) -> Bool {
        restoring = restoring.filter { peer, end in
            now < end
                && raft.progress.contains {
                    $0.id == peer && $0.match.rawValue + lagMax < raft.applied.rawValue
                }
        }
        return !inFlight.isEmpty || !restoring.isEmpty
    }
}
