//  Whether and since when a peer is reachable.

import Logging
import Raft
import RuntimeCore
import Synchronization

/// Tracks whether a peer is active (reachable). It is active while a stream from it is open, or if
/// the last POST to it succeeded. Callable from any thread.
final class PeerActivity: Sendable {
    fileprivate struct State {
        var since: Instant?
        var streams = 0
        /// The last failure that was logged. The same failure is not logged again, because the
        /// connection is retried every 100 ms.
        var failure = ""
    }

    private let peer: MemberID
    private let counters: PeerCounters
    private let logger: Logger
    private let state = Locked(State())
    /// When the peer last forwarded a proposal, in nanoseconds of the monotonic clock.
    private let forwardedAt = Atomic<UInt64>(0)

    /// For this time after a peer has forwarded a proposal, it is assumed to have clients that wait
    /// for a commit.
    private static let forwardingNanoseconds: UInt64 = 100_000_000

    init(peer: MemberID, counters: PeerCounters, logger: Logger) {
        self.peer = peer
        self.counters = counters
        self.logger = logger
    }

    /// Since when the peer has been reachable; `nil` while it is unreachable.
    var since: Instant? { state.withLock { $0.since } }

    /// Whether a stream from the peer is open.
    var hasStream: Bool { state.withLock { $0.streams > 0 } }

    /// Records that the peer has forwarded a proposal.
    func forwarded(at now: Instant) {
        forwardedAt.store(now.nanoseconds, ordering: .sequentiallyConsistent)
    }

    /// Whether clients of the peer are probably waiting for a commit.
    func hasForwarded(by now: Instant) -> Bool {
        let last = forwardedAt.load(ordering: .sequentiallyConsistent)
        return last != 0 && now.nanoseconds < last + Self.forwardingNanoseconds
    }

    func streamStarted(at now: Instant) {
        activated(
            state.withLock { state in
                state.streams += 1
                return state.activate(at: now)
            })
    }

    /// Records the end of a stream. `reason` is `nil` if this member closed it; then nothing is
    /// logged.
    func streamEnded(_ reason: String?) {
        let isNew = state.withLock { state in
            state.streams -= 1
            return state.deactivate()
        }
        if let reason { deactivated(isNew, reason) }
    }

    func postSucceeded(at now: Instant) {
        activated(state.withLock { $0.activate(at: now) })
    }

    /// Records a failed connection attempt or POST.
    func failed(_ reason: String) {
        let isNew = state.withLock { state in
            defer { state.failure = reason }
            return state.failure != reason
        }
        deactivated(state.withLock { $0.deactivate() }, reason)
        if isNew {
            logger.debug(
                "failed to reach remote peer",
                metadata: ["remote-peer-id": "\(peer)", "error": "\(reason)"])
        }
    }

    private func activated(_ isNew: Bool) {
        if isNew {
            logger.info("peer became active", metadata: ["peer-id": "\(peer)"])
        }
    }

    private func deactivated(_ isNew: Bool, _ reason: String) {
        if isNew {
            counters.disconnects.add()
            logger.warning(
                "peer became inactive (message send to peer failed)",
                metadata: ["peer-id": "\(peer)", "error": "\(reason)"])
        }
    }
}

extension PeerActivity.State {
    /// Marks the peer as active. Returns true if it was inactive before.
    mutating func activate(at now: Instant) -> Bool {
        failure = ""
        defer { since = since ?? now }
        return since == nil
    }

    /// Marks the peer as inactive, unless a stream from it is open. Returns true if that is a
    /// change.
    mutating func deactivate() -> Bool {
        if streams > 0 { return false }
        defer { since = nil }
        return since != nil
    }
}
