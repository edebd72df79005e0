//  Runs the requests of a lock or election recipe for one call, one after the other, and cleans up
//  if the client does not wait for the end.

import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdUsage
import NIOCore
import RuntimeCore

/// How a recipe's call ended without success.
enum RecipeEnd {
    /// The client disconnected or the deadline expired.
    case abandoned
    case failed
}

/// Runs the steps of one call of the Lock or Election service, one at a time. Use on the call's
/// event loop only. It lives as long as a step is in progress.
///
/// A step that fails ends the call with the usual text and the code Unknown. That is as in etcd,
/// which runs these steps through its own client and so loses the codes.
final class RecipeSession<Response: ProtobufMessage>: ReplyReceiver {
    let call: ServerCall<Response>
    private let handler: RequestHandler
    private var token: UInt64?
    private var request: RequestID?
    private var began: Instant
    private var next: ((Reply) -> Void)?
    private var watch: RecipeWatch?
    private var hasGrantedLease = false
    /// Called once if the call ends without success. It may clean up with `discard`.
    ///
    /// It is not called if the client is told to retry and has supplied its own lease. The retry
    /// finds the same key, and a late deletion of that key would give the lock to a second client.
    var onEnd: ((RecipeEnd) -> Void)?
    /// Whether errors other than overload end the call with status OK.
    var failsSilently = false

    init(_ call: ServerCall<Response>, _ handler: RequestHandler) {
        self.call = call
        self.handler = handler
        began = handler.clock.monotonic()
        call.onClose = { self.close() }
        call.onWritable = { self.watch?.isHeld = false }
    }

    // MARK: steps

    func txn(_ request: TxnRequest, then: @escaping (TxnResponse) -> Void) {
        write { [handler, call] address in
            handler.kv.txn(request, context: call.context, address: address).flatMap { start in
                // All transactions of the recipes write.
                guard case .proposed(let id) = start else { return .failure(.unknownMethod) }
                return .success(id)
            }
        } then: { result in
            guard case .txn(let response) = result else { return false }
            self.call.audit?.executed(request, response)
            then(response)
            return true
        }
    }

    func delete(_ key: Bytes, then: @escaping (DeleteRangeResponse) -> Void) {
        let request = DeleteRangeRequest(key: key)
        write { [handler, call] in
            handler.kv.deleteRange(request, context: call.context, address: $0)
        } then: { result in
            guard case .deleteRange(let response) = result else { return false }
            then(response)
            return true
        }
    }

    /// Passes the lease `id` to `then`. If `id` is 0, first grants a new lease of 60 seconds.
    func lease(_ id: Int64, then: @escaping (Int64) -> Void) {
        if id != 0 { return then(id) }
        hasGrantedLease = true
        let request = LeaseGrantRequest(ttl: RecipeKey.leaseSeconds)
        write { [handler, call] in
            handler.leases.grant(request, context: call.context, address: $0)
        } then: { result in
            guard case .leaseGrant(let response) = result else { return false }
            self.call.account?.renewed(lease: response.id, isGrant: true, at: .now())
            then(response.id)
            return true
        }
    }

    /// Performs a linearizable read.
    func range(_ request: RangeRequest, then: @escaping (RangeResponse) -> Void) {
        let read = { [handler, call] in
            switch handler.kv.readRange(request, context: call.context) {
            case .success(let response): then(response)
            case .failure(let error): self.fail(error)
            }
        }
        switch handler.kv.range(request) {
        case .success(.now): read()
        case .success(.afterBarrier):
            switch handler.reads.linearizableBarrier(address: begin { _ in read() }) {
            case .success(let id): self.request = id
            case .failure(let error): fail(error)
            }
        case .failure(let error): fail(error)
        }
    }

    /// Watches until `stopWatching`. Pauses while the client does not read its responses.
    func watch(_ request: WatchCreateRequest, take: @escaping (RecipeWatch.RecipeEvent) -> Void) {
        stopWatching()
        call.lastsUntilStop()
        switch RecipeWatch.start(
            request, handler: handler, dispatcher: call.dispatcher, memory: call.memory, take: take)
        {
        case .success(let watch):
            self.watch = watch
            call.audit?.noteWaiting()
        case .failure(let error): fail(error)
        }
    }

    func holdWatchWhileUnwritable() { if !call.isWritable { watch?.isHeld = true } }

    func stopWatching() {
        watch?.stop()
        watch = nil
    }

    /// Sends the response and ends the call.
    func respond(_ response: Response) {
        onEnd = nil
        call.respond(response)
    }

    func fail(_ error: ServerError) { end(GRPCStatus(inRecipe: error)) }

    /// Ends the call with the error text `message`, which may be the cancel reason of a watcher.
    func fail(_ message: String) {
        let isOverload = message == ServerError.tooManyRequests.text
        end(GRPCStatus(isOverload ? .unavailable : .unknown, message))
    }

    private func end(_ status: GRPCStatus) {
        cleanUp(.failed, invitesRetry: status.code == .unavailable)
        call.audit?.note(status)
        if failsSilently, status.code == .unknown { return call.finish() }
        call.fail(status)
    }

    /// Starts a final request whose result is ignored.
    func discard(_ start: (RequestHandler, CallContext, ReplyAddress) -> Void) {
        let discarding = IgnoredReply(dispatcher: call.dispatcher)
        start(handler, call.context, discarding.address(handler.requestTimeoutMilliseconds))
    }

    // MARK: ReplyReceiver

    func receive(_ reply: Reply, token: UInt64) {
        let next = next
        endStep()
        switch reply {
        case .failed(let error), .v3(.failure(let error)): fail(error)
        default: next?(reply)
        }
    }

    func timedOut(token: UInt64) {
        self.token = nil
        if let request { handler.proposer.unregister(request) }
        fail(handler.proposer.timeoutError(start: began))
    }

    // MARK: private steps

    private func write(
        _ start: (ReplyAddress) -> Result<RequestID, ServerError>,
        then: @escaping (V3Result) -> Bool
    ) {
        let address = begin { reply in
            guard case .v3(.success(let result)) = reply, then(result) else {
                return self.fail(.unknownMethod)
            }
        }
        switch start(address) {
        case .success(let id): request = id
        case .failure(let error): fail(error)
        }
    }

    private func begin(_ next: @escaping (Reply) -> Void) -> ReplyAddress {
        began = handler.clock.monotonic()
        self.next = next
        let token = call.dispatcher.register(
            self, timeoutMilliseconds: handler.requestTimeoutMilliseconds)
        self.token = token
        return ReplyAddress(port: call.dispatcher, token: token)
    }

    private func endStep() {
        if let token { call.dispatcher.cancel(token) }
        token = nil
        request = nil
        next = nil
    }

    /// The call has ended.
    private func close() {
        if let request { handler.proposer.unregister(request) }
        cleanUp(.abandoned, invitesRetry: call.invitesRetry)
    }

    private func cleanUp(_ cause: RecipeEnd, invitesRetry: Bool) {
        endStep()
        stopWatching()
        let onEnd = onEnd
        self.onEnd = nil
        if !invitesRetry || hasGrantedLease { onEnd?(cause) }
    }
}

extension GRPCStatus {
    /// Creates the status for an error of a lock or election. As in etcd the code is Unknown,
    /// except for overload and timeouts, after which clients must be able to retry.
    init(inRecipe error: ServerError) {
        let transient: [ServerError] = [
            .tooManyRequests, .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost,
            .timeoutWaitingForApply,
        ]
        self.init(transient.contains(error) ? .unavailable : .unknown, GRPCStatus(error).message)
    }
}

/// Receives a reply that is ignored; its request needs a valid reply address.
private final class IgnoredReply: ReplyReceiver {
    private let dispatcher: ReplyDispatcher

    init(dispatcher: ReplyDispatcher) { self.dispatcher = dispatcher }

    func address(_ timeoutMilliseconds: UInt64) -> ReplyAddress {
        ReplyAddress(
            port: dispatcher,
            token: dispatcher.register(self, timeoutMilliseconds: timeoutMilliseconds))
    }

    func receive(_ reply: Reply, token: UInt64) { dispatcher.cancel(token) }
    func timedOut(token: UInt64) {}
}
