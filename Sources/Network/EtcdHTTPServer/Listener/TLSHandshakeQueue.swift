//  Limits the number and duration of the TLS handshakes of a listener, so that clients that only
//  open connections cannot block others.

import DequeModule
import NIOCore
import RuntimeCore
import Synchronization

/// The handshakes on one event loop. Use on that loop only.
final class TLSHandshakeQueue {
    private static let limit = TimeAmount.milliseconds(Int64(Limits.tlsHandshakeMilliseconds))

    /// A listener may have so many handshakes even if memory or descriptors are scarce.
    static let guaranteedCount = 2_048

    /// The most handshakes that one call of `evict` ends. Closing thousands of connections at once
    /// would delay other clients, and each new connection causes another call.
    private static let evictionsMax = 16

    /// Returns the most handshakes at a time in a process with this much memory.
    ///
    /// The limit must be generous. When more clients reconnect at once, each handshake is closed
    /// shortly before its end, and its retry closes another one.
    static func countMax(memoryBytes: Int) -> Int {
        max(guaranteedCount, MemoryShares(memoryBytes: memoryBytes).handshakes)
    }

    private let eventLoop: any EventLoop
    /// Oldest first. Ended handshakes are removed when they reach the front.
    private var handshakes: Deque<(handshake: TLSHandshake, number: Int, deadline: NIODeadline)> =
        []
    private let shared: SharedListenerLimits
    /// Whether a timer is set for a deadline. One timer for all is cheaper than one for each
    /// handshake.
    private var hasTimer = false

    init(eventLoop: any EventLoop, shared: SharedListenerLimits) {
        self.eventLoop = eventLoop
        self.shared = shared
    }

    /// Registers a handshake, and ends old ones if the listener has too many.
    func begin(_ handshake: TLSHandshake) {
        let number = shared.begunHandshakes.add(1, ordering: .sequentiallyConsistent).newValue
        shared.openHandshakes.add(1, ordering: .sequentiallyConsistent)
        handshakes.append((handshake, number, eventLoop.now + Self.limit))
        evict(beyond: shared.handshakesMax)
        setTimer()
    }

    /// While the listener has more than `count` handshakes, ends the oldest one of this event loop.
    ///
    /// Other loops may have older handshakes, and a flood may reach this loop alone. So a handshake
    /// is ended only if at least `count` others have begun after it.
    func evict(beyond count: Int) {
        let latest = shared.begunHandshakes.load(ordering: .sequentiallyConsistent)
        removeEnded()
        for _ in 0..<Self.evictionsMax {
            guard shared.openHandshakes.load(ordering: .sequentiallyConsistent) > count,
                let oldest = handshakes.first, latest - oldest.number >= count
            else { return }
            oldest.handshake.evict()
            removeEnded()
        }
    }

    /// Must be called once for each handshake when it has ended.
    func end() { shared.openHandshakes.subtract(1, ordering: .sequentiallyConsistent) }

    private func removeEnded() {
        while let first = handshakes.first, first.handshake.hasEnded { handshakes.removeFirst() }
    }

    private func setTimer() {
        guard !hasTimer, let first = handshakes.first else { return }
        hasTimer = true
        eventLoop.assumeIsolated().scheduleTask(deadline: first.deadline) { [weak self] in
            self?.timedOut()
        }
    }

    private func timedOut() {
        hasTimer = false
        removeEnded()
        while let first = handshakes.first, first.deadline <= eventLoop.now {
            first.handshake.timeOut()
            removeEnded()
        }
        setTimer()
    }
}
