//  /v2/keys: turns requests into proposals, reads and watches.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import EtcdUsage
import EtcdV2Store
import NIOHTTP1
import RuntimeCore

/// Serves the key space of one member. Called on event loops.
final class V2KeysHandler: Sendable {
    static let methods = ["HEAD", "GET", "PUT", "POST", "DELETE"]
    private static let tooDeepText =
        "the key is too deep: the paths of its missing parent directories exceed 32 KiB together"

    let handler: RequestHandler
    let dispatchers: ReplyDispatchers
    let responses: V2Responses
    private let access: HTTPAccess
    private let admission: RequestAdmission
    /// `nil` if clients are not counted.
    let ledgers: ClientLedgers?

    init(
        handler: RequestHandler, dispatchers: ReplyDispatchers, responses: V2Responses,
        access: HTTPAccess, admission: RequestAdmission, ledgers: ClientLedgers?
    ) {
        self.ledgers = ledgers
        self.handler = handler
        self.dispatchers = dispatchers
        self.responses = responses
        self.access = access
        self.admission = admission
    }

    /// Serves one request for `/v2/keys`.
    ///
    /// - Parameter key: the path after `/v2/keys`.
    /// - Parameter form: the body if it is a form, otherwise empty.
    func serve(_ exchange: Exchange, key: Bytes, form: Bytes) {
        guard exchange.allows(V2KeysHandler.methods) else { return }
        var exchange = exchange
        guard handler.status.may(.serveV2) else {
            exchange.client.fields.append((HTTPHeaders.refusedField, "1"))
            return responses.respond(exchange.client, failure: .dataDiffers)
        }
        if exchange.wantsExactBytes {
            // A cache would give such a response to other clients that read the same URL.
            exchange.client.fields += [
                (Exchange.exactHeader, handler.v2.keepsAllBytes ? "1" : "reads"),
                ("Cache-Control", "no-store"),
            ]
        }
        let request: V2KeysRequest
        do throws(V2Error) {
            request = try V2KeysRequest(
                method: exchange.method, key: key,
                parameters: V2Parameters(form: form, query: exchange.query),
                now: { handler.clock.now().wall })
        } catch {
            count(exchange)
            responses.respond(exchange.client, error: error)
            return
        }
        if request.operation.recursive { exchange.client.audit?.record.set("recursive", "true") }
        func proceed(_ failure: ServerError?) {
            if let failure { return responses.respond(exchange.client, failure: failure) }
            authorize(exchange, request, key: key)
        }
        if access.deniesWithoutLeader(exchange, .v2Keys(request.operation, key: key)) {
            return rejectCredentials(exchange)
        }
        switch request.operation.method {
        case .get: proceed(nil)
        case .quorumGet: access.awaitBarrier(exchange, then: proceed)
        default: access.catchUpForKeys(exchange, then: proceed)
        }
    }

    private func authorize(_ exchange: Exchange, _ request: V2KeysRequest, key: Bytes) {
        if handler.access.areV2KeysOpen { return perform(exchange, request, key: key, Caller()) }
        access.check(exchange, .v2Keys(request.operation, key: key)) { caller in
            guard let caller else { return self.rejectCredentials(exchange) }
            self.perform(exchange, request, key: key, caller)
        }
    }

    private func perform(
        _ exchange: Exchange, _ request: V2KeysRequest, key: Bytes, _ caller: Caller
    ) {
        let operation = request.operation
        let account = count(exchange, user: caller.name, valueBytes: operation.value.count)
        // A watcher takes memory for each level of its path, too.
        if operation.method == .put || operation.method == .post || operation.wait,
            handler.v2State.hasCostlyParents(operation.path)
        {
            return responses.respond(
                exchange.client, error: V2Error(.invalidField, cause: V2KeysHandler.tooDeepText))
        }
        guard admission.admits(exchange, key: key) else { return }
        switch operation.method {
        case .get where operation.wait: watch(exchange, request, key: key, caller, account)
        case .get, .quorumGet: respondLocally(exchange, operation, caller, account)
        default:
            let size = operation.path.count + operation.value.count
            account?.count(Use(bytes: size, isWrite: true), of: operation.usedKeys)
            // The body is held twice.
            if case let limit = exchange.memory.budget.requestBytesMax(copies: 2), size > limit {
                let cause = "the limit is \(limit) bytes: \(MemoryBudget.requestLimitText)"
                return responses.respond(
                    exchange.client, error: V2Error(.invalidField, cause: cause))
            }
            let bytes = Limits.executionCopies * size
            guard bytes > MemoryBudget.smallBytes else {
                return write(exchange, request, caller, account)
            }
            exchange.withMemory(bytes, .execution) {
                self.write(exchange, request, caller, account, holding: $0)
            }
        }
    }

    /// Rejects a request whose body is not a valid form.
    func reject(_ exchange: Exchange, form reason: String) {
        count(exchange)
        responses.respond(exchange.client, error: V2Error(.invalidForm, cause: reason))
    }

    func rejectCredentials(_ exchange: Exchange) {
        count(exchange)
        handler.authLog.v2KeyDenied(
            exchange.path.dropFirst(HTTPRouter.keysPath.count),
            user: access.claimedName(exchange.head), from: exchange.remoteAddress)
        responses.respond(
            exchange.client, error: V2Error(.unauthorized, cause: "Insufficient credentials"))
    }

    /// Responds with a read from the local store. If there is no memory for the response, it reads
    /// again when there is.
    ///
    /// - Parameter reservation: the memory for which the read has waited, if it has.
    private func respondLocally(
        _ exchange: Exchange, _ read: V2Request, _ caller: Caller, _ account: ClientAccount?,
        holding reservation: MemoryReservation? = nil
    ) {
        defer { withExtendedLifetime(reservation) {} }
        var client = exchange.client
        let listing: V2Listing
        switch handler.v2.find(read) {
        case .success(let found): listing = found
        case .failure(let error):
            account?.count(responseBytes: 0, to: read)
            return responses.respond(client, error: error)
        }
        let now = handler.clock.now().wall
        var event = listing.event(now: now, isShallow: true)
        guard maySee(event, caller) else { return rejectCredentials(exchange) }
        event.isExact = exchange.wantsExactBytes
        let excerptBytes = exchange.head.excerptBytes
        if let excerptBytes {
            event.node.value = event.node.value?.prefix(excerptBytes)
            // A cache would give the cut values to clients that read the same URL.
            client.fields.append(("Cache-Control", "no-store"))
        }
        if reservation == nil, let bytes = missingBytes(for: event, listing, exchange.memory) {
            return exchange.withMemory(bytes, .responses) {
                self.respondLocally(exchange, read, caller, account, holding: $0)
            }
        }
        account?.count(responseBytes: event.node.value?.count ?? 0, to: read)
        guard event.node.isDirectory else {
            return responses.respond(client, event: event, memory: exchange.memory)
        }
        var list = V2EventParts(
            listing, now: now, isExact: event.isExact, valueBytesMax: excerptBytes ?? .max,
            strippingPrefixLength: V2KeysRequest.keyPrefix.count)
        if read.recursive, exchange.head.headers.contains(name: Exchange.hiddenHeader),
            case let key = exchange.path.dropFirst(HTTPRouter.keysPath.count),
            handler.access.showsHiddenV2Keys(below: key, caller.context)
        {
            list.showsHidden = true
            client.fields += [(Exchange.hiddenHeader, "1"), ("Cache-Control", "no-store")]
        }
        responses.respond(
            client, list: list, storeIndex: event.storeIndex, of: handler.v2State,
            memory: exchange.memory
        ) { account?.count(responseBytes: $0, to: read, isFirst: false) }
    }

    /// Returns the memory that a response has to wait for; `nil` if it may be sent now. A list
    /// needs only its buffer, however long it is.
    private func missingBytes(for event: V2Event, _ listing: V2Listing, _ memory: ClientMemory)
        -> Int?
    {
        var buffer: Int { memory.budget.bufferBytes(for: .responses) }
        if event.node.isDirectory {
            return memory.admits(min(listing.bytesMax, buffer), .responses) ? nil : buffer
        }
        let size = V2ResponseMemory.Size(of: event)
        if memory.admits(size.bytes, .responses) { return nil }
        return responses.unsent.addedBytes(by: size) + buffer
    }

    private func write(
        _ exchange: Exchange, _ request: V2KeysRequest, _ caller: Caller, _ account: ClientAccount?,
        holding reservation: MemoryReservation? = nil
    ) {
        let client = exchange.client
        let memory = exchange.memory
        ReplyWait.forReply(exchange, handler, dispatchers) { address in
            handler.v2.propose(request.operation, address: address)
        } then: { [self] reply in
            defer { withExtendedLifetime(reservation) {} }
            switch reply {
            case .v2(.success(var event), let raftIndex, let raftTerm):
                client.audit?.record.isRenewal = event.isRenewal
                account?.wrote(event)
                // A user who may only write gets no value that was there before.
                if !maySee(event, caller) { event.removeValues(exceptNew: !event.isRefresh) }
                // Only now the key of a POST is known.
                client.audit?.record.keys = [
                    NamedKeys(event.node.key.dropFirst(V2KeysRequest.keyPrefix.count))
                ]
                responses.respond(
                    client, event: event, raftIndex: raftIndex, raftTerm: raftTerm, memory: memory,
                    noValueOnSuccess: request.noValueOnSuccess)
            case .v2(.failure(let error), _, _): responses.respond(client, error: error)
            case .failed(let error): responses.respond(client, failure: error)
            default: responses.respond(client, failure: .unknownMethod)
            }
        }
    }

    private func maySee(_ event: V2Event, _ caller: Caller) -> Bool {
        handler.access.denial(.v2Content(event), caller.context) == nil
    }

    private func watch(
        _ exchange: Exchange, _ request: V2KeysRequest, key: Bytes, _ caller: Caller,
        _ account: ClientAccount?
    ) {
        let waiter = V2WatchWaiter(
            v2State: handler.v2State, dispatcher: dispatchers.dispatcher(of: exchange.eventLoop),
            responder: exchange.client.responder, isStream: request.operation.stream,
            memory: exchange.memory, unsent: responses.unsent, account: account,
            isPermitted: { [access] in
                access.stillPermits(caller, .v2Keys(request.operation, key: key))
            }, maySee: { [self] in maySee($0, caller) })
        switch waiter.begin(request.operation) {
        case .success(let storeIndex):
            responses.startWatch(exchange.client, storeIndex: storeIndex)
            waiter.started()
        case .failure(let error): responses.respond(exchange.client, error: error)
        }
    }
}

extension Exchange {
    /// In a response, its value is `1` if the cluster also keeps such bytes when they are written.
    fileprivate static let exactHeader = "X-Etcd-Swift-Exact"
    /// Asks for the hidden nodes in a recursive list, as `ctl export` does.
    fileprivate static let hiddenHeader = "X-Etcd-Swift-Hidden"

    /// Whether the client reads keys and values that are not UTF-8, as `ctl export` does.
    fileprivate var wantsExactBytes: Bool { head.headers.contains(name: Self.exactHeader) }
}

extension V2Event {
    /// Removes the values, for a client that may not read them.
    mutating func removeValues(exceptNew: Bool = false) {
        previous?.value = nil
        if !exceptNew { node.value = nil }
    }
}
