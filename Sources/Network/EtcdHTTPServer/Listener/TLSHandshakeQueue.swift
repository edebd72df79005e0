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
    private var handshakes: Deque<(handshake: TLSHandshake, deadline: NIODeadline)> = []
    private let shared: SharedListenerLimits
    private var inProgress = 0
    /// Whether a timer is set for a deadline. One timer for all is cheaper than one for each
    /// handshake.
    private var hasTimer = false

    init(eventLoop: any EventLoop, shared: SharedListenerLimits) {
        self.eventLoop = eventLoop
        self.shared = shared
    }

    /// Registers a handshake. If the listener has too many, and this loop more than an equal share
    /// of the limit, ends the loop's oldest.
    func begin(_ handshake: TLSHandshake) {
        handshakes.append((handshake, eventLoop.now + Self.limit))
        inProgress += 1
        let total = shared.handshakes.add(1, ordering: .relaxed).newValue
        removeEnded()
        setTimer()
        if total > shared.handshakesMax, inProgress > shared.handshakesMax / shared.loopCount {
            handshakes.first?.handshake.evict()
        }
    }

    /// Must be called once for each handshake when it has ended.
    func end() {
        inProgress -= 1
        shared.handshakes.subtract(1, ordering: .relaxed)
    }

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
