//  Authorization for the v2 API (Protocol/http-v2.md 7). A request has the roles of the user that
//  it names, or the role `guest` if it names none.
//
//  While only v3 authentication is enabled, it protects the v2 API as well: the role root gives all
//  access, and any user may read members and statistics. Permissions for v3 keys give none for v2
//  keys, which are other data even if they have the same names. A client certificate never
//  identifies a v3 user here: etcd gives it no rights over HTTP, so reverse proxies often present
//  the certificates of powerful users.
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
final class V2Access: Sendable {
    /// How long writes of keys may skip the ReadIndex barrier, once a barrier has shown that the
    /// user root does not exist. That is safe, because enabling authentication from that state
    /// takes longer: it needs several writes and a password hash.
    private static let openMilliseconds: UInt64 = 10

    private let handler: RequestHandler
    private let dispatchers: ReplyDispatchers
    /// The end of the current `openMilliseconds`, in nanoseconds of the monotonic clock.
    private let openUntil = Atomic<UInt64>(0)

    /// Whether `--enable-v2` is given. As in etcd, no v3 user is then needed to read keys, members
    /// and statistics, or to write keys. A client certificate then identifies a v2 user.
    private let isExplicit: Bool

    init(handler: RequestHandler, dispatchers: ReplyDispatchers, isExplicit: Bool) {
        self.handler = handler
        self.dispatchers = dispatchers
        self.isExplicit = isExplicit
    }

    var isEnabled: Bool { handler.v2State.isAuthEnabled }

    /// Whether any client may use the keys.
    var isOpen: Bool { !isEnabled && !respectsV3Users }

    /// Whether every request needs the credentials of a v3 user.
    var requiresV3User: Bool { !isEnabled && respectsV3Users }

    private var respectsV3Users: Bool { !isExplicit && handler.v3.auth.isEnabled }

    /// Returns whether a write needs a v3 user with the role root, and its headers name no such
    /// user. The password is not checked.
    func lacksV3Root(_ head: HTTPRequestHead) -> Bool {
        guard requiresV3User else { return false }
        let claimed = BasicCredentials(head.headers.first(name: "authorization") ?? "")
        let context =
            claimed.map { CallContext(commonName: $0.name.text) } ?? CallContext(token: head.token)
        return handler.access.adminPermissionError(context) != nil
    }

    /// Calls `body` if the caller may read members, statistics and whether v2 users are enabled;
    /// otherwise responds with an error.
    func whenReader(_ exchange: Exchange, _ body: @escaping () -> Void) {
        guard requiresV3User else { return body() }
        identifyForV3(exchange) { context in
            self.handler.access.authenticationError(context) == nil
                ? body() : self.reject(exchange)
        }
    }

    /// Whether the caller has the role root. While v2 authentication is off, every caller has it,
    /// unless v3 authentication is enabled: both APIs manage the same cluster, so the v2 API must
    /// not bypass the permissions of the v3 API.
    func checkRoot(_ exchange: Exchange, then: @escaping (Bool) -> Void) {
        guard isEnabled else { return checkV3Root(exchange, then: then) }
        identify(exchange) { identity in
            if case .user(let user) = identity {
                then((user.roles ?? []).contains(V2Role.root))
            } else {
                then(false)
            }
        }
    }

    /// Passes `nil` to `then` if the caller is authenticated, or if authentication is disabled.
    /// Otherwise passes the API whose credentials are needed, `v2` or `v3`. As in the gateway, a
    /// certificate does not identify a v3 user.
    func checkLogin(_ exchange: Exchange, then: @escaping (String?) -> Void) {
        if handler.v3.auth.isEnabled {
            let context = CallContext(token: exchange.head.headers.first(name: "authorization"))
            return then(handler.access.authenticationError(context) == nil ? nil : "v3")
        }
        guard isEnabled else { return then(nil) }
        identify(exchange) { identity in
            if case .user = identity { then(nil) } else { then("v2") }
        }
    }

    private func checkV3Root(_ exchange: Exchange, then: @escaping (Bool) -> Void) {
        guard handler.v3.auth.isEnabled else { return then(true) }
        identifyForV3(exchange) { then(self.handler.access.adminPermissionError($0) == nil) }
    }

    /// Whether the request may access `key`, and with `recursive` all keys below it.
    ///
    /// - Parameter key: the part of the URL after `/v2/keys`.
    func checkKey(
        _ exchange: Exchange, key: Bytes, recursive: Bool, then: @escaping (Bool) -> Void
    ) {
        guard isEnabled else {
            return isExplicit ? then(true) : checkV3Root(exchange, then: then)
        }
        let isWrite = exchange.method != "GET" && exchange.method != "HEAD"
        identify(exchange) { identity in
            let v2State = self.handler.v2State
            switch identity {
            case .unauthenticated: then(false)
            case .guest:
                // As in etcd, the permissions of `guest` are checked as if no request were
                // recursive.
                let role = V2AuthRecords.role(V2Role.guest, in: v2State)
                then(role?.allows(key, write: isWrite, recursive: false) ?? false)
            case .user(let user):
                then(
                    user.distinctRoles.contains { name in
                        V2AuthRecords.role(name, in: v2State)?.allows(
                            key, write: isWrite, recursive: recursive) ?? false
                    })
            }
        }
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
    /// `check`, and the member has no leader, so a barrier would not succeed soon.
    ///
    /// - Parameter check: `checkKey` or `checkRoot`, which decide at once without a password.
    func deniesWithoutLeader(_ exchange: Exchange, _ check: (@escaping (Bool) -> Void) -> Void)
        -> Bool
    {
        guard handler.status.leader == .none, exchange.head.token == nil,
            certifiedName(exchange.head).isEmpty
        else { return false }
        var isAllowed = true
        check { isAllowed = $0 }
        return !isAllowed
    }

    /// Like `deniesWithoutLeader`, for a request that needs the role root.
    func lacksRootWithoutLeader(_ exchange: Exchange) -> Bool {
        deniesWithoutLeader(exchange) { checkRoot(exchange, then: $0) }
    }

    /// Calls `then` with `nil` when this member has applied all changes that were acknowledged
    /// before now. Otherwise calls it with an error, at the latest after the request timeout or
    /// when the client has disconnected.
    func awaitBarrier(_ exchange: Exchange, then: @escaping (ServerError?) -> Void) {
        let hasUsers = isEnabled || handler.v3.auth.isEnabled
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
        if isOpen, now.nanoseconds < openUntil.load(ordering: .sequentiallyConsistent) {
            return then(nil)
        }
        catchUp(exchange) { failure in
            if failure == nil, self.isOpen, !self.hasRoot {
                let end = now.advanced(byMilliseconds: Self.openMilliseconds)
                self.openUntil.store(end.nanoseconds, ordering: .sequentiallyConsistent)
            }
            then(failure)
        }
    }

    /// Whether a user root exists, so that a single request could enable authentication.
    private var hasRoot: Bool {
        V2AuthRecords.user(Bytes("root"), in: handler.v2State) != nil
            || !isExplicit && handler.v3.auth.userNames.contains("root")
    }

    // MARK: identity

    private enum Identity {
        /// The credentials are invalid.
        case unauthenticated
        case guest
        case user(V2User)
    }

    /// The name in the client's certificate while there are v2 users; otherwise empty.
    private func certifiedName(_ head: HTTPRequestHead) -> String {
        isEnabled ? head.connection.commonName ?? "" : ""
    }

    private func identify(_ exchange: Exchange, then: @escaping (Identity) -> Void) {
        let v2State = handler.v2State
        func found(_ name: Bytes, otherwise: Identity) {
            guard let user = V2AuthRecords.user(name, in: v2State) else { return then(otherwise) }
            exchange.client.audit?.record.user = name.text
            then(.user(user))
        }
        let header = exchange.head.headers.first(name: "authorization") ?? ""
        if header.isEmpty {
            let name = Bytes(certifiedName(exchange.head))
            // Without --enable-v2, etcd has no v2 API, and so gives the certificate no rights. Its
            // user does not count as a guest either, because guests may have more rights.
            if !isExplicit, V2AuthRecords.user(name, in: v2State) != nil {
                return then(.unauthenticated)
            }
            return found(name, otherwise: .guest)
        }
        guard let credentials = BasicCredentials(header) else { return then(.unauthenticated) }
        verify(credentials, exchange) {
            V2AuthRecords.user(credentials.name, in: v2State)?.password
        } then: { isValid in
            isValid ? found(credentials.name, otherwise: .unauthenticated) : then(.unauthenticated)
        }
    }

    /// Passes the v3 credentials of a request to `then`: its token, or the name of the user whose
    /// correct password it contains. Passwords are accepted because v2 clients have no tokens.
    private func identifyForV3(_ exchange: Exchange, then: @escaping (CallContext) -> Void) {
        let handler = handler
        func found(_ context: CallContext) {
            exchange.client.audit?.record.user = handler.access.userName(context)
            then(context)
        }
        let head = exchange.head
        guard let credentials = BasicCredentials(head.headers.first(name: "authorization") ?? "")
        else { return found(CallContext(token: head.token)) }
        let name = credentials.name.text
        guard Bytes(name) == credentials.name, !credentials.password.isEmpty else {
            return then(CallContext())
        }
        verify(credentials, exchange) {
            try? handler.v3.auth.credentials(of: name).hash
        } then: { isValid in
            found(CallContext(commonName: isValid ? name : nil))
        }
    }

    /// Checks a password, and passes the result to `then`.
    ///
    /// - Parameter hash: returns the stored hash, or `nil` if there is no such user. Called again
    ///   after the comparison, during which the password may have changed.
    private func verify(
        _ credentials: BasicCredentials, _ exchange: Exchange, hash: @escaping () -> Bytes?,
        then: @escaping (Bool) -> Void
    ) {
        let password = credentials.password
        func fail() {
            handler.authLog.v2PasswordRejected(
                user: credentials.name.text, from: exchange.remoteAddress)
            then(false)
        }
        guard let stored = hash() else { return fail() }
        if handler.passwords.isVerified(password, stored) { return then(true) }
        // A password is valid UTF-8.
        guard Bytes(password.text) == password else { return fail() }
        ReplyWait.forWork(exchange, handler, dispatchers) { address in
            let requester = PasswordRequester(
                remoteAddress: exchange.remoteAddress, user: credentials.name.text)
            handler.passwords.compare(password, with: stored, for: requester, address: address)
        } then: { reply in
            if case .failed(let error) = reply {
                // The password may be correct, so the client must retry.
                return exchange.respond(
                    status: 503, contentType: ContentType.json, body: messageJSON(error.text),
                    extra: [("Retry-After", "1")])
            }
            guard case .passwordMatches(true) = reply else { return fail() }
            then(hash() == stored)
        }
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

extension V2User {
    /// The user's roles in their order, without duplicates. A record may list one role so often
    /// that reading each copy would be costly.
    var distinctRoles: [Bytes] {
        var seen: Set<Bytes> = []
        return (roles ?? []).filter { seen.insert($0).inserted }
    }
}
