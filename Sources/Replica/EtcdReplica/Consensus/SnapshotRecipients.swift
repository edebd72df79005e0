//  The followers that a leader helps with a snapshot.

import Raft
import RuntimeCore

/// Decides when the leader must keep all entries in memory (Ordering.md, *log kept for snapshots*).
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

    /// Whether a follower needs all entries after its snapshot. After a snapshot, it needs them
    /// until at most `lagMax` applied entries are missing.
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
