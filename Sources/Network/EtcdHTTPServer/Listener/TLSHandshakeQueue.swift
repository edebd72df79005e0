//  Limits the number and duration of the TLS handshakes of a listener, so that clients that only
//  open connections cannot block others.

import DequeModule
import NIOCore
import RuntimeCore
import Synchronization

/// The handshakes on one event loop. Use on that loop only.
final class TLSHandshakeQueue {
    private static let limit = TimeAmount.milliseconds(Int64(Limits.tlsHandshakeMilliseconds))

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

    /// Registers a handshake. While the listener has too many handshakes, ends the oldest one of
    /// this event loop.
    ///
    /// Other loops may have older handshakes, and a flood may reach this loop alone. So a handshake
    /// is ended only if at least `handshakesMax` others have begun after it.
    func begin(_ handshake: TLSHandshake) {
        let number = shared.begunHandshakes.add(1, ordering: .relaxed).newValue
        shared.openHandshakes.add(1, ordering: .relaxed)
        handshakes.append((handshake, number, eventLoop.now + Self.limit))
        removeEnded()
        while shared.openHandshakes.load(ordering: .relaxed) > shared.handshakesMax,
            let oldest = handshakes.first, number - oldest.number >= shared.handshakesMax
        {
            oldest.handshake.evict()
            removeEnded()
        }
        setTimer()
    }

    /// Must be called once for each handshake when it has ended.
    func end() { shared.openHandshakes.subtract(1, ordering: .relaxed) }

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
