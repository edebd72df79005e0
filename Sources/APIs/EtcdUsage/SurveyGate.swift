//  Limits how many surveys run at once, because each holds a copy of all reports.

package import NIOCore
import RuntimeCore

/// Admits a few holders at a time, in order. Thread-safe.
package final class SurveyGate: Sendable {
    /// A place, which is free again when this object is released.
    package final class Ticket: Sendable {
        private let gate: SurveyGate

        fileprivate init(_ gate: SurveyGate) { self.gate = gate }

        deinit { gate.leave() }
    }

    private static let waitingMax = 64

    private let state: Locked<(free: Int, waiting: [EventLoopPromise<Ticket?>])>

    package init(places: Int) { state = Locked((places, [])) }

    /// Returns a ticket as soon as there is one, or `nil` at once if too many wait.
    package func enter(on loop: any EventLoop) -> EventLoopFuture<Ticket?> {
        state.withLock { state in
            if state.free > 0 {
                state.free -= 1
                return loop.makeSucceededFuture(Ticket(self))
            }
            guard state.waiting.count < Self.waitingMax else {
                return loop.makeSucceededFuture(nil)
            }
            let promise = loop.makePromise(of: Ticket?.self)
            state.waiting.append(promise)
            return promise.futureResult
        }
    }

    private func leave() {
        let next = state.withLock { state -> EventLoopPromise<Ticket?>? in
            guard state.waiting.isEmpty else { return state.waiting.removeFirst() }
            state.free += 1
            return nil
        }
        next?.succeed(Ticket(self))
    }
}
