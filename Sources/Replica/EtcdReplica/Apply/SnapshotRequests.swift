//  Snapshot requests that cannot be fulfilled at once.

import Raft
import RuntimeCore

/// Followers that wait for a snapshot, or for the error that none can be made.
struct SnapshotRequests {
    /// Delays the error, since the disk would still be full if consensus repeated the request at
    /// once.
    private static let errorResponseMilliseconds: UInt64 = 500

    /// Wait until the configuration is known.
    private var held: [MemberID] = []
    /// The disk had no room for their snapshots. Consensus receives the error after the delay.
    private var rejected: [(peer: MemberID, until: Instant)] = []

    mutating func hold(_ peer: MemberID) { held.append(peer) }

    mutating func takeHeld() -> [MemberID] {
        defer { held = [] }
        return held
    }

    mutating func reject(_ peer: MemberID, now: Instant) {
        let until = now.advanced(byMilliseconds: SnapshotRequests.errorResponseMilliseconds)
        rejected.append((peer, until))
    }

    /// Removes and returns the followers whose errors are due.
    mutating func takeRejected(now: Instant) -> [MemberID] {
        let due = rejected.filter { $0.until <= now }.map(\.peer)
        rejected.removeAll { $0.until <= now }
        return due
    }

    /// Removes earlier requests for a follower when there is a new one.
    mutating func discard(_ peer: MemberID) {
        held.removeAll { $0 == peer }
        rejected.removeAll { $0.peer == peer }
    }

    /// Removes all requests, because this member is no longer the leader.
    mutating func discardAll() {
        held = []
        rejected = []
    }
}
