//  Limits the number of concurrent calls over the JSON gateway.

import NIOCore
import RuntimeCore

/// Starts gateway calls while fewer than `maximum` run; the others wait in order of arrival.
///
/// etcd's gateway is a client of its own member with a single HTTP/2 connection, so
/// `--max-concurrent-streams` applies to all its calls together. Shared by all event loops.
final class GatewayCallLimit: Sendable {
    private struct State {
        var running = 0
        /// The waiting calls by their sequence number. A call whose client disconnects is removed.
        var waiting: [UInt64: (loop: any EventLoop, start: NIOLoopBound<() -> Void>)] = [:]
        var firstNumber: UInt64 = 0
        var nextNumber: UInt64 = 0
    }

    private let maximum: Int
    private let state = Locked(State())

    init(maximum: Int) { self.maximum = max(1, maximum) }

    /// Calls `start` on `loop`, which must be the current one: now, or when another call has ended.
    func admit(_ call: GatewayCallTransport, on loop: any EventLoop, _ start: @escaping () -> Void)
    {
        // The client may disconnect just before the call starts.
        let bound = NIOLoopBound({ if call.isOpen { start() } }, eventLoop: loop)
        let number = state.withLock { state -> UInt64? in
            if state.running < maximum {
                state.running += 1
                return nil
            }
            state.waiting[state.nextNumber] = (loop, bound)
            state.nextNumber += 1
            return state.nextNumber - 1
        }
        call.onEnd = { self.leave(number) }
        if number == nil { start() }
    }

    /// Handles the end of a call, and starts the next waiting call if that frees a place.
    ///
    /// - Parameter number: the call's sequence number; `nil` for a call that never waited.
    private func leave(_ number: UInt64?) {
        let next = state.withLock {
            state -> (loop: any EventLoop, start: NIOLoopBound<() -> Void>)? in
            if let number, state.waiting.removeValue(forKey: number) != nil { return nil }
            while state.firstNumber < state.nextNumber {
                state.firstNumber += 1
                if let next = state.waiting.removeValue(forKey: state.firstNumber - 1) {
                    return next
                }
            }
            state.running -= 1
            return nil
        }
        if let next { next.loop.execute { next.start.value() } }
    }
}
