//  A call of a v3 method, as seen by its service: hides the transport, and ends the call exactly
//  once, whether the service, the client or a timeout does it.

import EtcdAuth
import EtcdClient
import EtcdHTTPServer
package import EtcdNet
package import EtcdProto
package import EtcdRequestDispatch
package import EtcdRequests
package import EtcdStateMachine
import EtcdUsage
package import NIOCore
import RuntimeCore

/// Sends the responses to one call and ends it. Confined to its event loop. Callbacks that wait for
/// a result retain it; after the end its methods do nothing.
///
/// `ServerCall+Replica` contains the methods that wait for the replica.
package final class ServerCall<Response: ProtobufMessage>: CallTransportDelegate, ReplyReceiver,
    ReadIndexWaiter, InterruptibleCall, EndlessResponse
{
    package let metadata: CallMetadata
    package let dispatcher: ReplyDispatcher
    /// Called once if the call ends before the service ends it: the client disconnected or
    /// cancelled, the deadline expired, or the required leader was lost.
    package var onClose: (() -> Void)?
    /// Called when `isWritable` becomes true again.
    package var onWritable: (() -> Void)?

    let transport: any CallTransport
    private let endpoint: RegisteredMethod
    private let leaderLossMonitor: LeaderLossMonitor?
    /// The audit records of the call; `nil` without an audit log.
    let audit: PendingAudit?
    /// The trace of the call; `nil` unless it is traced.
    let trace: CallTrace?
    let start = NIODeadline.now()
    /// Where the call is counted; `nil` if it is not.
    let account: ClientAccount?
    /// The size of the request of a unary call, which is counted at its end.
    var requestBytes: Int?
    /// The size of the responses that have been counted.
    var countedBytes = 0
    /// The request of a unary call, for the log messages about slow and denied calls. It stays
    /// encoded, because few calls are logged.
    var request: (payload: RequestPayload, type: any ProtobufMessage.Type)?
    /// Set for a transaction without writes, which the metrics separate from others.
    var changesNothing = false
    /// Whether a call that `lastsUntilStop` also ends when the member has stalled.
    var endsWithStall = true
    /// What the call waits for; at most one of the two.
    var pendingReply: PendingReply?
    var pendingRead: ReadAfterBarrier?
    /// The memory for the current step of the call, until it sends a response.
    var reservation: MemoryReservation?
    /// The memory of the decoded form of a large request.
    var decodedRequest: MemoryCharge?
    /// Whether the call has ended with UNAVAILABLE, which tells its client to retry it.
    private(set) var invitesRetry = false
    private var deadline: UInt64?
    private var isFinished = false
    private var isEndless = false
    /// The call's place in the limit for streams of unauthenticated clients. Held until the call
    /// ends.
    private var slot: AnonymousStreams.Slot?

    /// Counts the call as started, and starts the client's timeout.
    init(_ incoming: borrowing IncomingCall, slot: AnonymousStreams.Slot?) {
        self.slot = slot
        audit = incoming.audit
        trace = incoming.trace
        transport = incoming.transport
        account = transport.account
        metadata = incoming.metadata
        dispatcher = incoming.dispatcher
        endpoint = incoming.endpoint
        leaderLossMonitor = incoming.leaderLossMonitor
        endpoint.counters.callStarted()
        transport.client = self
        if let limit = metadata.timeoutMilliseconds {
            deadline = dispatcher.register(self, timeoutMilliseconds: limit)
        }
        leaderLossMonitor?.add(self)
    }

    package var eventLoop: any EventLoop { dispatcher.eventLoop }
    package var context: CallContext { metadata.context }
    package var isOpen: Bool { !isFinished && transport.isOpen }
    package var isWritable: Bool { !isFinished && transport.isWritable }

    // MARK: the service's side

    /// Sends the response of a unary call and ends it.
    package func respond(_ message: Response) {
        noteDuration(succeeded: true, message)
        send(message, isCounted: false)
        finish()
    }

    /// Sends a message. One that is too long ends the call as `interrupt` does.
    ///
    /// - Parameter isCounted: false if the caller counts the usage later.
    package func send(_ message: Response, isCounted: Bool = true) {
        audit?.describe(response: message)
        endpoint.interceptor.messages?.sent(message, of: endpoint.method, to: remoteAddress)
        send { () throws(GRPCStatus) in try transport.send(message) }
        if isCounted { countUsage(at: .now()) }
    }

    /// Sends a response that is encoded in parts: `write` appends exactly `size` bytes of protobuf.
    package func send(size: Int, _ write: (inout [UInt8]) -> Void) {
        if let messages = endpoint.interceptor.messages {
            var bytes: [UInt8] = []
            write(&bytes)
            log(encoded: bytes, to: messages)
        }
        send { () throws(GRPCStatus) in
            try transport.send(Response.self, size: size, write)
        }
    }

    func send(_ response: EventsResponse) {
        if let messages = endpoint.interceptor.messages {
            log(encoded: response.encoded(), to: messages)
        }
        send { () throws(GRPCStatus) in try transport.send(response) }
    }

    private func log(encoded bytes: [UInt8], to messages: MessageLog) {
        guard let message = try? Response(decoding: Bytes(bytes)) else { return }
        messages.sent(message, of: endpoint.method, to: remoteAddress)
    }

    func log(_ request: some ProtobufMessage) {
        endpoint.interceptor.messages?.received(request, of: endpoint.method, from: remoteAddress)
    }

    private var remoteAddress: String { metadata.connection.remoteAddress }

    private func send(_ body: () throws(GRPCStatus) -> Void) {
        guard !isFinished else { return }
        reservation.take().handOver { transmit(body) }
    }

    private func transmit(_ body: () throws(GRPCStatus) -> Void) {
        do throws(GRPCStatus) {
            try body()
            endpoint.counters.messageSent()
            // The audit record is written now, because the client can delay the end of the call
            // indefinitely.
            if let audit, endpoint.method.kind == .serverStreaming { audit.note(.ok) }
        } catch {
            if endpoint.method.isStreaming { endpoint.counters.messageUnsent() }
            let isWrite =
                endpoint.method.isWrite && !endpoint.method.isStreaming && !changesNothing
            interrupt(isWrite && error.code == .resourceExhausted ? error.asLostResponse : error)
        }
    }

    /// Ends the call with status OK.
    package func finish() {
        guard end(.ok) else { return }
        transport.finish()
    }

    /// Ends the call with an error. `onClose` is not called.
    package func fail(_ status: GRPCStatus) {
        noteDuration(succeeded: false, nil)
        guard end(status) else { return }
        transport.fail(status)
    }

    /// Measures a call with a single response, and logs it if it was slow.
    private func noteDuration(succeeded: Bool, _ response: @autoclosure () -> Response?) {
        guard !isFinished, !endpoint.method.isStreaming else { return }
        let spent = NIODeadline.now() - start
        let durations = changesNothing ? endpoint.reads : endpoint.requests
        durations?.observe(spent, succeeded: succeeded)
        guard let slowCalls = endpoint.interceptor.slowCalls, slowCalls.shouldLog(spent),
            let request,
            let request = try? request.payload.decoded(as: request.type)
        else { return }
        slowCalls.note(
            endpoint.method, spent: spent, from: remoteAddress,
            request: request, response: response())
    }

    /// Logs an error that the client receives, if it concerns its credentials or permissions.
    func logIfDenied(_ status: GRPCStatus) {
        guard let handler = endpoint.interceptor.memberStatus.permissionGate?.handler,
            let error = AuthLog.denials.first(where: { $0.text == status.message })
        else { return }
        func decoded() -> (any ProtobufMessage)? {
            request.flatMap { try? $0.payload.decoded(as: $0.type) }
        }
        let method = endpoint.method.name
        if let reason = LockedOutClients.reason(
            method: method, error,
            passesOldestChecks: (decoded() as? TxnRequest).map {
                handler.access.passesOldestChecks($0, context)
            } == true), !metadata.isProbe
        {
            handler.authLog.lockedOut.note(method: method, reason, from: remoteAddress.withoutPort)
            // Only a known user gets a log message for each call.
            if reason != .noPermission { return }
        }
        let login = request?.type == AuthenticateRequest.self ? decoded() : nil
        handler.authLog.callFailed(
            error, from: remoteAddress,
            user: (login as? AuthenticateRequest)?.name ?? handler.access.userName(context),
            write: MethodDescriptor.reads.contains(method)
                ? nil : "\(method) \(decoded().map(SlowCallLog.content) ?? "")")
    }

    /// Ends the call with the status that this member's release of etcd has for `error`.
    package func fail(_ error: ServerError) {
        fail(GRPCStatus(error, of: endpoint.interceptor.memberStatus.serverVersion))
    }

    /// Ends the call from outside its service, which is notified through `onClose`.
    package func interrupt(_ status: GRPCStatus) {
        noteDuration(succeeded: false, nil)
        let callback = onClose
        guard end(status) else { return }
        transport.fail(status)
        callback?()
    }

    /// Marks a call that does not end by itself, such as a watch. Such a call fails when the member
    /// stops, so that it does not delay the shutdown. Its request no longer holds back further
    /// requests of its client.
    package func lastsUntilStop() {
        guard !isFinished, !isEndless else { return }
        isEndless = true
        dispatcher.add(self)
        reservation = nil
        transport.beginWaiting()
    }

    package func memberStops() { interrupt(.memberStops) }

    package func memberStalls() {
        if endsWithStall { interrupt(GRPCStatus(.unavailable, "etcdserver: member has stalled")) }
    }

    /// Stops the delivery of streamed requests until `resumeRequests`.
    package func holdRequests() { if !isFinished { transport.holdRequests() } }
    package func resumeRequests() { if !isFinished { transport.resumeRequests() } }

    // MARK: CallTransportDelegate

    package func transportClosed() {
        noteDuration(succeeded: false, nil)
        let callback = onClose
        guard end(.canceled) else { return }
        callback?()
    }

    package func transportBecameWritable() { onWritable?() }

    // MARK: ReplyReceiver

    package func receive(_ reply: Reply, token: UInt64) { received(reply) }

    package func timedOut(token: UInt64) {
        if token == deadline {
            deadline = nil
            interrupt(.deadlineExceeded)
        } else {
            replyTimedOut()
        }
    }

    // MARK: ReadIndexWaiter

    package func barrierEnded(_ failure: ServerError?) {
        // The call may have ended, while others wait for the same barrier.
        guard let read = pendingRead else { return }
        pendingRead = nil
        guard let failure else { return read.body() }
        if let onFailure = read.onFailure { onFailure(failure) } else { fail(failure) }
    }

    /// Records the end of the call, and releases the callbacks, which breaks their reference
    /// cycles. Returns false if the call had already ended.
    private func end(_ status: GRPCStatus) -> Bool {
        if let audit, let reply = pendingReply, !isFinished,
            status.code == .canceled || status.code == .deadlineExceeded,
            audit.takeOver(reply, from: dispatcher)
        {
            pendingReply = nil
        }
        // Even after the end: a service may begin to wait after the client has disconnected.
        stopWaiting()
        if isFinished { return false }
        isFinished = true
        invitesRetry = status.code == .unavailable
        countUsage(requestBytes: requestBytes, at: requestBytes == nil ? .now() : start)
        endpoint.counters.callEnded(status.code, startedAt: start)
        if status.code != .ok { logIfDenied(status) }
        audit?.note(status)
        trace?.end(status)
        if let deadline { dispatcher.cancel(deadline) }
        deadline = nil
        leaderLossMonitor?.remove(self)
        if isEndless { dispatcher.remove(self) }
        slot = nil
        decodedRequest = nil
        reservation = nil
        onClose = nil
        onWritable = nil
        return true
    }
}
