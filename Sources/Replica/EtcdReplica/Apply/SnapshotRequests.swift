//  Snapshot requests that cannot be fulfilled at once.

import Raft
import RuntimeCore

/// The followers for which consensus has requested a snapshot that the apply role cannot make yet.
struct SnapshotRequests {
    /// The delay before consensus learns that a snapshot has failed. Consensus retries at once, and
    /// without the delay the disk would still be full.
    private static let errorResponseMilliseconds: UInt64 = 500

    /// Followers whose snapshot waits for the Raft configuration, or for another snapshot.
    private var held: [MemberID] = []
    /// Followers whose snapshot has failed, for example on a full disk. Consensus receives the
    /// error at the time `until`.
    private var rejected: [(peer: MemberID, until: Instant)] = []

    mutating func hold(_ peers: [MemberID]) { held += peers }

    mutating func takeHeld() -> [MemberID] {
        defer { held = [] }
        return held
    }

    mutating func reject(_ peers: [MemberID], now: Instant) {
        let until = now.advanced(byMilliseconds: SnapshotRequests.errorResponseMilliseconds)
        rejected += peers.map { ($0, until) }
    }

    /// Removes and returns the followers whose errors are due.
    mutating func takeRejected(now: Instant) -> [MemberID] {
        let due = rejected.filter { $0.until <= now }.map(\.peer)
        rejected.removeAll { $0.until <= now }
        return due
    }

    /// Removes the earlier requests for a follower. Call it when a new request for it arrives.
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
