//  Asks `AccessControl` about HTTP requests: those of the v2 API, the console and the pages.
//
//  This member may not yet have applied a change of users that another member has acknowledged, and
//  the apply role checks no permission of a v2 request. Writes and quorum reads are therefore
//  checked after a ReadIndex barrier, which lets this member catch up.

import EtcdAuth
import EtcdHTTPServer
import EtcdNet
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import Synchronization

import struct NIOHTTP1.HTTPHeaders

/// Checks permissions. Shared by all event loops; results arrive on the event loop of the request.
final class HTTPAccess: Sendable {
    /// How long writes of keys may skip the ReadIndex barrier, once a barrier has shown that the
    /// user root does not exist. That is safe, because enabling authentication from that state
    /// takes longer: it needs several writes and a password hash.
    private static let openMilliseconds: UInt64 = 10

    private let handler: RequestHandler
    private let dispatchers: ReplyDispatchers
    private let callers: CallerIdentification
    /// The end of the current `openMilliseconds`, in nanoseconds of the monotonic clock.
    private let openUntil = Atomic<UInt64>(0)

    init(handler: RequestHandler, dispatchers: ReplyDispatchers) {
        self.handler = handler
        self.dispatchers = dispatchers
        callers = CallerIdentification(handler: handler, dispatchers: dispatchers)
    }

    /// Passes the caller to `then` if it meets the requirement, and otherwise `nil`.
    func check(
        _ exchange: Exchange, _ requirement: Requirement, then: @escaping (Caller?) -> Void
    ) {
        if handler.access.ignoresCredentials(for: requirement) { return then(Caller()) }
        callers.identify(exchange, for: requirement) { caller in
            then(self.handler.access.denial(requirement, caller.context) == nil ? caller : nil)
        }
    }

    /// Calls `body` if the caller meets the requirement, and otherwise responds with 401.
    func require(_ requirement: Requirement, _ exchange: Exchange, _ body: @escaping () -> Void) {
        check(exchange, requirement) { $0 == nil ? self.reject(exchange) : body() }
    }

    /// Returns whether a caller who has passed `check` earlier meets a requirement now.
    func stillPermits(_ caller: Caller, _ requirement: Requirement) -> Bool {
        let context = callers.isCurrent(caller) ? caller.context : Caller().context
        return handler.access.denial(requirement, context) == nil
    }

    /// Returns whether the request fails the requirement even if its password is correct.
    func deniesHead(_ head: HTTPRequestHead, _ requirement: Requirement) -> Bool {
        handler.access.denial(requirement, callers.claim(of: head, for: requirement)) != nil
    }

    // MARK: rejections

    /// Responds with 401 to an unauthorized request for a path other than a key. Logs the rejection
    /// unless the request is a GET.
    func reject(_ exchange: Exchange) {
        // Monitors read statistics all the time.
        if exchange.method != "GET" {
            handler.authLog.v2PathDenied(
                exchange.path, user: claimedName(exchange.head), from: exchange.remoteAddress)
        }
        exchange.respond(
            status: 401, contentType: ContentType.json,
            body: messageJSON("Insufficient credentials"))
    }

    /// The user that a request names by any of its credentials; empty if it names none.
    func claimedName(_ head: HTTPRequestHead) -> String {
        guard let token = head.token else { return certifiedName(head) }
        return BasicCredentials(token)?.name.text
            ?? handler.access.userName(CallContext(token: token))
    }

    // MARK: barriers

    /// Returns whether a request can be rejected without a barrier: it has no credentials, it fails
    /// the requirement, and the member has no leader, so a barrier would not succeed soon.
    func deniesWithoutLeader(_ exchange: Exchange, _ requirement: Requirement) -> Bool {
        handler.status.leader == .none && exchange.head.token == nil
            && certifiedName(exchange.head).isEmpty
            && deniesHead(exchange.head, requirement)
    }

    /// The name in the client's certificate while there are v2 users; otherwise empty.
    private func certifiedName(_ head: HTTPRequestHead) -> String {
        handler.access.hasV2Users ? head.connection.commonName ?? "" : ""
    }

    /// Calls `then` with `nil` when this member has applied all changes that were acknowledged
    /// before now. Otherwise calls it with an error, at the latest after the request timeout or
    /// when the client has disconnected.
    func awaitBarrier(_ exchange: Exchange, then: @escaping (ServerError?) -> Void) {
        let hasUsers = handler.access.hasV2Users || handler.v3.auth.isEnabled
        let waiter = BarrierWaiter(handler, dispatchers.dispatcher(of: exchange.eventLoop), then)
        let responder = exchange.client.responder
        // A request may wait both before and after its body.
        let earlier = responder.onClose
        responder.onClose = { [weak waiter, weak audit = exchange.client.audit] in
            // A client must not hide a rejection by leaving before it.
            if waiter?.isWaiting == true, hasUsers { audit?.note("incomplete", isDenied: true) }
            waiter?.end(.timeout)
            earlier?()
        }
        waiter.join()
    }

    /// Like `awaitBarrier`, for use before a write. Calls `then` at once if this member is the
    /// undisputed leader (with `nil`), or else if its storage is full (with an error).
    func catchUp(_ exchange: Exchange, then: @escaping (ServerError?) -> Void) {
        if handler.status.leadsUndisputed { return then(nil) }
        if handler.status.isStorageFull { return then(.noSpace) }
        awaitBarrier(exchange, then: then)
    }

    /// Like `catchUp`, before a write of keys. Without a user root, one barrier serves all such
    /// writes for `openMilliseconds`.
    func catchUpForKeys(_ exchange: Exchange, then: @escaping (ServerError?) -> Void) {
        if handler.status.leadsUndisputed { return then(nil) }
        let now = handler.clock.monotonic()
        if handler.access.areV2KeysOpen,
            now.nanoseconds < openUntil.load(ordering: .sequentiallyConsistent)
        {
            return then(nil)
        }
        catchUp(exchange) { failure in
            if failure == nil, self.handler.access.areV2KeysOpen, !self.hasRoot {
                let end = now.advanced(byMilliseconds: Self.openMilliseconds)
                self.openUntil.store(end.nanoseconds, ordering: .sequentiallyConsistent)
            }
            then(failure)
        }
    }

    /// Whether a user root exists, so that a single request could enable authentication.
    private var hasRoot: Bool {
        V2AuthRecords.user(Bytes("root"), in: handler.v2State) != nil
            || !handler.settings.isV2Open && handler.v3.auth.userNames.contains("root")
    }
}

/// Waits for a barrier, across changes of the leader. Confined to its event loop.
private final class BarrierWaiter: ReadIndexWaiter, ReplyReceiver {
    private let handler: RequestHandler
    private let dispatcher: ReplyDispatcher
    private let deadline: Instant
    /// Called at the end of the wait, and `nil` afterwards. It retains the request.
    private var body: ((ServerError?) -> Void)?
    private var batch: ReadIndexBatch?
    /// The timer for `deadline`, which is set after a change of the leader. Until then the timeout
    /// of `batch` applies.
    private var timer: UInt64?

    init(
        _ handler: RequestHandler, _ dispatcher: ReplyDispatcher,
        _ body: @escaping (ServerError?) -> Void
    ) {
        self.handler = handler
        self.dispatcher = dispatcher
        self.body = body
        deadline = handler.clock.monotonic().advanced(
            byMilliseconds: handler.requestTimeoutMilliseconds)
    }

    var isWaiting: Bool { body != nil }

    func join() { batch = dispatcher.awaitBarrier(self, of: handler) }

    func barrierEnded(_ failure: ServerError?) {
        batch = nil
        guard failure == .leaderChanged, isWaiting else { return end(failure) }
        if timer == nil {
            let left = deadline.nanoseconds(since: handler.clock.monotonic())
            timer = dispatcher.register(self, timeoutMilliseconds: left / 1_000_000)
        }
        join()
    }

    func receive(_ reply: Reply, token: UInt64) {}

    func timedOut(token: UInt64) { end(handler.proposer.errorAfterFullTimeout()) }

    /// Ends the wait. Only the first call has an effect.
    func end(_ failure: ServerError?) {
        batch.take()?.leave()
        if let timer = timer.take() { dispatcher.cancel(timer) }
        body.take()?(failure)
    }
}
