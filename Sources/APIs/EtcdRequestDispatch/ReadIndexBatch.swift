//  Combines the linearizable reads of one event loop iteration into one ReadIndex request.

import EtcdRequests
package import EtcdStateMachine

/// A read that waits for the ReadIndex result. Called on the event loop.
package protocol ReadIndexWaiter: AnyObject {
    /// Called when the ReadIndex request has ended. Reads of the local state are linearizable now,
    /// unless there is a `failure`.
    func barrierEnded(_ failure: ServerError?)
}

/// One ReadIndex request for any number of waiters, sent after the last of them has joined. Use on
/// its event loop only.
package final class ReadIndexBatch: ReplyReceiver {
    private let dispatcher: ReplyDispatcher
    private let handler: RequestHandler
    private var waiters: [any ReadIndexWaiter] = []
    /// The number of waiters that have called `leave`.
    private var leftCount = 0
    private var token: UInt64?
    private var request: RequestID?

    init(dispatcher: ReplyDispatcher, handler: RequestHandler) {
        self.dispatcher = dispatcher
        self.handler = handler
    }

    func join(_ waiter: any ReadIndexWaiter) { waiters.append(waiter) }

    /// Records that one waiter no longer needs the result. The request is cancelled when all
    /// waiters have left. Until then, even a waiter that has left may still be called.
    package func leave() {
        leftCount += 1
        guard leftCount == waiters.count, let token else { return }
        dispatcher.cancel(token)
        self.token = nil
        if let request { handler.proposer.unregister(request) }
        waiters = []
    }

    /// Sends the request. The reply is `.barrier`; the server's request timeout applies.
    func submit() {
        guard leftCount < waiters.count else { return }
        let token = dispatcher.register(
            self, timeoutMilliseconds: handler.requestTimeoutMilliseconds)
        self.token = token
        switch handler.reads.linearizableBarrier(
            address: ReplyAddress(port: dispatcher, token: token))
        {
        case .success(let id): request = id
        case .failure(let error): end(error)
        }
    }

    package func receive(_ reply: Reply, token: UInt64) {
        if case .failed(let error) = reply { end(error) } else { end(nil) }
    }

    package func timedOut(token: UInt64) {
        self.token = nil
        if let request { handler.proposer.unregister(request) }
        end(handler.proposer.errorAfterFullTimeout())
    }

    private func end(_ failure: ServerError?) {
        if let token { dispatcher.cancel(token) }
        token = nil
        let all = waiters
        waiters = []
        for waiter in all { waiter.barrierEnded(failure) }
    }
}
