//  Sends a request to the replica and continues with its reply.

import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine

/// Waits for one reply. Confined to the event loop of its request.
final class ReplyWait: ReplyReceiver {
    private let dispatcher: ReplyDispatcher
    private let handler: RequestHandler
    private let finish: (Reply) -> Void
    private var id: RequestID?

    private init(
        dispatcher: ReplyDispatcher, handler: RequestHandler, finish: @escaping (Reply) -> Void
    ) {
        self.dispatcher = dispatcher
        self.handler = handler
        self.finish = finish
    }

    /// Sends a request and calls `then` with its reply, or with `.failed` after an error or
    /// timeout.
    static func forReply(
        _ exchange: Exchange, _ handler: RequestHandler, _ dispatchers: ReplyDispatchers,
        start: (ReplyAddress) -> Result<RequestID, ServerError>,
        then: @escaping (Reply) -> Void
    ) {
        begin(exchange, handler, dispatchers, then: then) { wait, address in
            switch start(address) {
            case .success(let id):
                wait.id = id
                return nil
            case .failure(let error): return error
            }
        }
    }

    /// Like `forReply`, for work that has no request ID and reports its errors as replies.
    static func forWork(
        _ exchange: Exchange, _ handler: RequestHandler, _ dispatchers: ReplyDispatchers,
        start: (ReplyAddress) -> Void, then: @escaping (Reply) -> Void
    ) {
        begin(exchange, handler, dispatchers, then: then) { _, address in
            start(address)
            return nil
        }
    }

    private static func begin(
        _ exchange: Exchange, _ handler: RequestHandler, _ dispatchers: ReplyDispatchers,
        then: @escaping (Reply) -> Void, _ start: (ReplyWait, ReplyAddress) -> ServerError?
    ) {
        let dispatcher = dispatchers.dispatcher(of: exchange.eventLoop)
        let wait = ReplyWait(dispatcher: dispatcher, handler: handler, finish: then)
        let token = dispatcher.register(
            wait, timeoutMilliseconds: handler.requestTimeoutMilliseconds)
        if let error = start(wait, ReplyAddress(port: dispatcher, token: token)) {
            dispatcher.cancel(token)
            then(.failed(error))
        }
    }

    func receive(_ reply: Reply, token: UInt64) {
        dispatcher.cancel(token)
        finish(reply)
    }

    func timedOut(token: UInt64) {
        if let id { handler.proposer.unregister(id) }
        finish(.failed(handler.proposer.errorAfterFullTimeout()))
    }
}
