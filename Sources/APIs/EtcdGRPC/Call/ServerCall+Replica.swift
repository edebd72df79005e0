//  Calls that wait for the replica: for the reply to a request, or until a read is linearizable.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
package import EtcdRequests
package import EtcdStateMachine
import EtcdUsage
import NIOCore

/// A reply that a call waits for.
struct PendingReply {
    let token: UInt64
    let handler: RequestHandler
    /// The ID of the request, once the replica has accepted it.
    var id: RequestID?
    /// Receives all replies but errors.
    let body: (Reply) -> Void
}

/// A read that waits for a ReadIndex barrier.
struct ReadAfterBarrier {
    let barrier: ReadIndexBatch
    let body: () -> Void
    /// Receives the error of the barrier; `nil` to fail the call with it.
    var onFailure: ((ServerError) -> Void)?
}

extension ServerCall {
    /// Sends a request to the replica and passes its reply to `body`. Errors and the replica's
    /// request timeout fail the call. If the client disconnects, the request is unregistered.
    ///
    /// - Parameters:
    ///   - start: receives the address for the reply; returns the request's ID or an error.
    ///   - body: responds to the call. Receives all replies but errors, such as `.v3(.success)`.
    ///   - isBoundUntilApplied: whether the timeout covers only the time until the request is
    ///     applied. The reply may then take any time.
    package func wait(
        on handler: RequestHandler, isBoundUntilApplied: Bool = false,
        _ start: (ReplyAddress) -> Result<RequestID, ServerError>,
        then body: @escaping (Reply) -> Void
    ) {
        let limit = isBoundUntilApplied ? nil : handler.requestTimeoutMilliseconds
        switch start(addressForReply(of: handler, timeoutMilliseconds: limit, then: body)) {
        case .success(let id):
            accepted(id)
            if isBoundUntilApplied { failUnlessApplied(id, handler) }
        case .failure(let error): fail(error)
        }
    }

    /// Like `wait`, for requests whose reply contains the response.
    package func waitForResult(
        on handler: RequestHandler, isBoundUntilApplied: Bool = false,
        _ start: (ReplyAddress) -> Result<RequestID, ServerError>,
        response: @escaping (V3Result) -> Response?
    ) {
        wait(on: handler, isBoundUntilApplied: isBoundUntilApplied, start) { reply in
            if case .v3(.success(let result)) = reply, let response = response(result) {
                self.respond(response)
            } else {
                self.fail(.unknownMethod)
            }
        }
    }

    /// Like `wait`, for requests without an ID. `start` returns an error if the replica cannot
    /// serve the request. A reply after the timeout is dropped.
    ///
    /// - Parameter timeoutMilliseconds: `nil` for no timeout.
    package func waitWithoutID(
        on handler: RequestHandler, timeoutMilliseconds: UInt64?,
        _ start: (ReplyAddress) -> ServerError?,
        then body: @escaping (Reply) -> Void
    ) {
        let address = addressForReply(
            of: handler, timeoutMilliseconds: timeoutMilliseconds, then: body)
        if let error = start(address) { fail(error) }
    }

    /// Calls `read` as soon as the read is permitted, which is often at once. Errors fail the call.
    package func waitToRead(
        on handler: RequestHandler, _ start: Result<ReadStart, ServerError>,
        read: @escaping () -> Void
    ) {
        if case .success = start { trace?.operationBegins() }
        switch start {
        case .success(.now): read()
        case .success(.afterBarrier):
            let barrier = dispatcher.awaitBarrier(self, of: handler)
            pendingRead = ReadAfterBarrier(barrier: barrier, body: read)
        case .failure(let error): fail(error)
        }
    }

    /// Calls `body` when this member has applied all changes of users and roles that were
    /// acknowledged before now, which may be at once.
    ///
    /// - Parameter isLocal: whether the call works without a quorum. It matters when the member
    ///   cannot catch up: with true, `body` is called anyway, and with false, the call fails.
    func catchUp(on handler: RequestHandler, isLocal: Bool, then body: @escaping () -> Void) {
        let isBlocked = !handler.knowsLeader || handler.status.isStorageFull
        if handler.status.leadsUndisputed
            || isLocal && isBlocked && !handler.access.mayBecomeValid(context)
        {
            return body()
        }
        pendingRead = ReadAfterBarrier(
            barrier: dispatcher.awaitBarrier(self, of: handler),
            body: {
                // The client's token may have become valid only now.
                self.account?.identify { handler.access.userName(self.context) }
                body()
            },
            onFailure: { error in
                if error == .leaderChanged {
                    self.catchUp(on: handler, isLocal: isLocal, then: body)
                } else if isLocal, error != .stopped {
                    body()
                } else {
                    self.fail(error)
                }
            })
    }

    /// The replica has accepted the request that the call waits for.
    func accepted(_ id: RequestID) {
        pendingReply?.id = id
        trace?.proposed()
    }

    /// Registers the call for one reply.
    func addressForReply(
        of handler: RequestHandler, timeoutMilliseconds: UInt64?,
        then body: @escaping (Reply) -> Void
    ) -> ReplyAddress {
        let token = dispatcher.register(self, timeoutMilliseconds: timeoutMilliseconds)
        pendingReply = PendingReply(token: token, handler: handler, body: body)
        return ReplyAddress(port: dispatcher, token: token)
    }

    /// Fails the call after the request timeout, unless the request has been applied by then.
    private func failUnlessApplied(_ id: RequestID, _ handler: RequestHandler) {
        let limit = TimeAmount.milliseconds(Int64(handler.requestTimeoutMilliseconds))
        eventLoop.assumeIsolated().scheduleTask(in: limit) {
            guard self.pendingReply?.id == id, handler.proposer.unregister(id) else { return }
            self.fail(handler.proposer.errorAfterFullTimeout())
        }
    }

    func received(_ reply: Reply) {
        guard let pending = pendingReply else { return }
        dispatcher.cancel(pending.token)
        pendingReply = nil
        if pending.id != nil { trace?.applied() }
        switch reply {
        case .v3(.failure(.responseTooLarge(let bytesMax))):
            fail(GRPCStatus(ServerError.responseTooLarge(bytesMax: bytesMax)).asLostResponse)
        case .failed(let error), .v3(.failure(let error)): fail(error)
        default: pending.body(reply)
        }
    }

    func replyTimedOut() {
        guard let handler = pendingReply?.handler else { return }
        stopWaiting()
        fail(handler.proposer.errorAfterFullTimeout())
    }

    /// Stops waiting for a reply or a barrier. A request that is already in the Raft log is
    /// executed nevertheless.
    func stopWaiting() {
        if let pending = pendingReply {
            dispatcher.cancel(pending.token)
            if let id = pending.id { _ = pending.handler.proposer.unregister(id) }
        }
        pendingRead?.barrier.leave()
        pendingReply = nil
        pendingRead = nil
    }
}
