//  Waits for a reply of the replica without a dispatcher.

import EtcdStateMachine
import NIOCore
import RuntimeCore

/// Receives one reply, or `nil` after a timeout. Callable from any thread.
final class ReplyFuture: ReplyPort {
    private enum State {
        case waiting
        case awaited(@Sendable (Reply?) -> Void)
        /// The reply arrived before `whenReplied`.
        case early(Reply?)
        case done
    }

    let number = -1
    private let state = Locked(State.waiting)

    /// - Parameter limit: the timeout, after which the reply is `nil`; `nil` for no timeout.
    init(_ loop: any EventLoop, limit: TimeAmount?) {
        guard let limit else { return }
        loop.scheduleTask(in: limit) { [weak self] in self?.complete(nil) }
    }

    var address: ReplyAddress { ReplyAddress(port: self, token: 0) }

    /// Calls `body` once, now or later, on any thread.
    func whenReplied(_ body: @escaping @Sendable (Reply?) -> Void) {
        let early: Reply?? = state.withLock { state in
            switch state {
            case .waiting:
                state = .awaited(body)
                return nil
            case .early(let reply):
                state = .done
                return .some(reply)
            case .awaited, .done: return nil
            }
        }
        if let early { body(early) }
    }

    func deliver(_ replies: [AddressedReply]) { for each in replies { complete(each.reply) } }

    /// Sets the reply. Only the first call has an effect.
    func complete(_ reply: Reply?) {
        let body: (@Sendable (Reply?) -> Void)? = state.withLock { state in
            switch state {
            case .waiting:
                state = .early(reply)
                return nil
            case .awaited(let body):
                state = .done
                return body
            case .early, .done: return nil
            }
        }
        body?(reply)
    }
}
