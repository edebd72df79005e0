//  The KV service: serves reads on the event loop that received them, and sends writes through the
//  Raft log.

import EtcdBackend
import EtcdHTTPServer
import EtcdMVCC
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// The KV service. It is a class, because every pending call refers to it.
package final class KVService: Sendable {
    /// The maximum number of keys that a request may read on the event loop, which takes about 0.5
    /// ms. A request with more keys runs in the background, so that it does not delay other calls.
    static let keysServedInline = 1_000

    let handler: RequestHandler

    package init(handler: RequestHandler) { self.handler = handler }

    private static let name = "etcdserverpb.KV"

    package var methods: [MethodDescriptor] {
        var range = MethodDescriptor.unary(
            Self.name, "Range", gateway: "/v3/kv/range", body: self.range)
        // Learners serve serializable ranges; the replica checks that.
        range.isForLearners = true
        return [
            range,
            .serverStreaming(Self.name, "RangeStream", body: rangeStream),
            .unary(Self.name, "Put", gateway: "/v3/kv/put", body: put),
            .unary(Self.name, "DeleteRange", gateway: "/v3/kv/deleterange", body: deleteRange),
            .unary(Self.name, "Txn", gateway: "/v3/kv/txn", body: txn),
            .unary(Self.name, "Compact", gateway: "/v3/kv/compaction", body: compact),
        ]
    }

    // MARK: writes

    @Sendable private func put(_ request: PutRequest, _ call: ServerCall<PutResponse>) {
        if request.ignoreValue, call.reservation == nil {
            let bytes = Limits.executionCopies * (request.key.count + rewrittenBytes(of: request))
            return call.withMemory(min(max(1, bytes), call.memory.budget.limit), .execution) {
                self.put(request, call)
            }
        }
        call.count(write: UsedKeys(request.key))
        call.waitForResult(
            on: handler,
            { handler.kv.put(request, context: call.context, address: $0) },
            response: { if case .put(let response) = $0 { response } else { nil } })
    }

    @Sendable private func deleteRange(
        _ request: DeleteRangeRequest, _ call: ServerCall<DeleteRangeResponse>
    ) {
        let expected = expectedBytes(of: request)
        if call.mustReserve(expected: expected) {
            return call.withMemory(expected: expected) { self.deleteRange(request, call) }
        }
        call.count(write: UsedKeys(request.key, rangeEnd: request.rangeEnd))
        call.waitForResult(
            on: handler,
            { handler.kv.deleteRange(request, context: call.context, address: $0) },
            response: { if case .deleteRange(let response) = $0 { response } else { nil } })
    }

    /// Compacts the history. With `physical`, the request timeout applies only until the compaction
    /// is applied, because deleting the old revisions may take far longer.
    @Sendable private func compact(
        _ request: CompactionRequest, _ call: ServerCall<CompactionResponse>
    ) {
        call.waitForResult(
            on: handler, isBoundUntilApplied: request.physical,
            { handler.kv.compact(request, context: call.context, address: $0) },
            response: { if case .compaction(let response) = $0 { response } else { nil } })
    }

    // MARK: reads

    @Sendable private func range(_ request: RangeRequest, _ call: ServerCall<RangeResponse>) {
        let start = handler.kv.range(request)
        // This path avoids allocating a closure with a copy of the request.
        if case .success(.now) = start, call.trace == nil { return readRange(request, call) }
        call.waitToRead(on: handler, start) { self.readRange(request, call) }
    }

    private func readRange(_ request: RangeRequest, _ call: ServerCall<RangeResponse>) {
        guard let executor = executor(keysVisited(by: request)) else {
            return finish(request, call, handler.kv.readRange(request, context: call.context))
        }
        let expected = expectedBytes(of: request)
        if call.mustReserve(expected: expected) {
            return call.withMemory(expected: expected) { self.readRange(request, call) }
        }
        call.readInBackground(on: executor) {
            self.handler.kv.readRange(request, context: $0)
        } then: {
            self.finish(request, call, $0)
        }
    }

    /// Responds with the result of a read, unless it has to wait for memory.
    private func finish(
        _ request: RangeRequest, _ call: ServerCall<RangeResponse>,
        _ result: Result<RangeResponse, ServerError>
    ) {
        if case .success(let response) = result, !call.hasRoom(forResponse: response.memoryBytes) {
            return call.readAgain(after: response) { self.readRange(request, call) }
        }
        call.finish(result)
        call.count(read: request)
    }

    @Sendable private func txn(_ request: TxnRequest, _ call: ServerCall<TxnResponse>) {
        let expected = expectedBytes(of: request)
        if call.mustReserve(expected: expected) {
            return call.withMemory(expected: expected) { self.txn(request, call) }
        }
        guard handler.proposer.disputes.needsCurrentState(for: request) else {
            return serve(request, call)
        }
        call.waitToRead(on: handler, handler.reads.startLinearizableRead()) {
            if let error = self.handler.kv.rangeRevisionError(request, context: call.context) {
                return call.fail(error)
            }
            self.serve(request, call)
        }
    }

    private func serve(_ request: TxnRequest, _ call: ServerCall<TxnResponse>) {
        // Only the replica's checks determine whether it is a write or a read.
        let start = handler.kv.txn(
            request, context: call.context,
            address: call.addressForReply(
                of: handler, timeoutMilliseconds: handler.requestTimeoutMilliseconds
            ) { reply in
                if case .v3(.success(.txn(let response))) = reply {
                    call.countOperations(of: request, response)
                    call.respond(response)
                } else {
                    call.fail(.unknownMethod)
                }
            })
        switch start {
        case .success(.proposed(let id)): call.accepted(id)
        case .success(.read(let start)):
            call.changesNothing = true
            call.waitToRead(on: handler, .success(start)) { self.readTxn(request, call) }
        case .failure(let error): call.fail(error)
        }
    }

    private func readTxn(_ request: TxnRequest, _ call: ServerCall<TxnResponse>) {
        if let length = call.metadata.excerptBytes {
            // The response is short, but the values may be large.
            call.readInBackground(on: handler.reads.longReads) { context in
                self.handler.kv.readTxn(request, context: context).map { $0.excerpt(length) }
            } then: {
                self.finish(request, call, $0)
            }
        } else if let executor = executor(keysVisited(by: request)) {
            call.readInBackground(on: executor) {
                self.handler.kv.readTxn(request, context: $0)
            } then: {
                self.finish(request, call, $0)
            }
        } else {
            finish(request, call, handler.kv.readTxn(request, context: call.context))
        }
    }

    private func finish(
        _ request: TxnRequest, _ call: ServerCall<TxnResponse>,
        _ result: Result<TxnResponse, ServerError>
    ) {
        if case .success(let response) = result, !call.hasRoom(forResponse: response.memoryBytes) {
            return call.readAgain(after: response) { self.readTxn(request, call) }
        }
        if case .success(let response) = result { call.countOperations(of: request, response) }
        call.finish(result)
    }

    /// Returns where to execute a read; `nil` for the event loop.
    func executor(_ keysVisited: Int) -> BoundedExecutor? {
        if keysVisited > Self.keysServedInline { return handler.reads.longReads }
        return handler.v3.backend.mayBeCold ? handler.reads.coldReads : nil
    }

    func keysVisited(by request: RangeRequest) -> Int {
        handler.v3.reader.keysVisited(by: request)
    }

    private func keysVisited(by request: TxnRequest) -> Int {
        var keys = 0
        for comparison in request.compare where !comparison.rangeEnd.isEmpty {
            let range = RangeRequest(key: comparison.key, rangeEnd: comparison.rangeEnd)
            keys += keysVisited(by: range)
        }
        for operation in request.success + request.failure {
            switch operation.request {
            case .range(let range): keys += keysVisited(by: range)
            case .txn(let inner): keys += keysVisited(by: inner)
            case .put, .deleteRange, nil: break
            }
        }
        return keys
    }
}

extension TxnResponse {
    /// Returns the response with at most `length` bytes of the value in each range of one key.
    /// Longer ranges stay as they are, because cutting would copy them all into memory.
    fileprivate func excerpt(_ length: Int) -> TxnResponse {
        var result = self
        result.responses = responses.map { operation in
            guard case .range(var range) = operation.response, range.kvs.count == 1,
                var keyValue = range.kvs.first
            else { return operation }
            keyValue.value = keyValue.value.prefix(length)
            range.kvs = [keyValue]
            return ResponseOp(response: .range(range))
        }
        return result
    }
}

extension ServerCall {
    func finish(_ outcome: consuming Result<Response, ServerError>) {
        switch consume outcome {
        case .success(let response): respond(response)
        case .failure(let error): fail(error)
        }
    }
}
