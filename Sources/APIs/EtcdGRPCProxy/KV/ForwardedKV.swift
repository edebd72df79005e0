//  The KV service of the proxy.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore
import Synchronization

/// Forwards KV requests, and adds the namespace to their keys. Caches the responses to serializable
/// ranges.
final class ForwardedKV: Sendable {
    private let forwarder: Forwarder
    private let namespace: KeyNamespace
    private let metrics: ProxyCounters
    let cache: RangeCache
    /// Serves linearizable reads without a member (--experimental-leasing-prefix).
    private let leasing: LeasingKV?
    /// Whether responses to serializable reads must not have lower revisions than earlier responses
    /// (--experimental-serializable-ordering).
    private let isOrdered: Bool
    /// The highest revision of any response so far.
    private let latest = Atomic<Int64>(0)
    /// The proxy rejects an empty key itself. With the prefix of a namespace, the members would
    /// accept it.
    private static let emptyKey = GRPCStatus(.invalidArgument, "etcdserver: key is not provided")

    init(
        _ forwarder: Forwarder, namespace: KeyNamespace, cache: RangeCache, isOrdered: Bool,
        leasing: LeasingKV?, metrics: ProxyCounters
    ) {
        self.forwarder = forwarder
        self.namespace = namespace
        self.cache = cache
        self.isOrdered = isOrdered
        self.leasing = leasing
        self.metrics = metrics
    }

    var methods: [MethodDescriptor] {
        [
            .serving(RangeRequest.method, body: range),
            .serving(RangeRequest.streamingMethod, body: rangeStream),
            .serving(PutRequest.method, body: put),
            .serving(DeleteRangeRequest.method, body: deleteRange),
            .serving(TxnRequest.method, body: txn),
            .serving(CompactionRequest.method, body: compact),
        ]
    }

    // MARK: Methods

    @Sendable private func range(_ request: RangeRequest, _ call: ServerCall<RangeResponse>) {
        // A cached response would bypass the check of the user's permissions.
        let isCached = request.serializable && call.metadata.token == nil
        if isCached {
            if let response = cache.response(to: request) {
                metrics.cacheHits.add()
                return call.respond(response)
            }
            metrics.cacheMisses.add()
        }
        let sent = NIODeadline.now()
        perform(.range(request), for: call) { response in
            guard case .range(let response) = response else { return }
            if isCached { self.cache.add(response, to: request, now: sent) }
            call.respond(response)
        }
    }

    @Sendable private func rangeStream(
        _ request: RangeRequest, _ call: ServerCall<RangeStreamResponse>
    ) {
        if request.key.isEmpty { return call.fail(Self.emptyKey) }
        guard case .range(let request) = namespace.toCluster(.range(request)) else { return }
        forwarder.relay(request.streamingMethod, request, for: call) { response in
            guard let kvs = response.rangeResponse?.kvs else { return }
            response.rangeResponse?.kvs = self.namespace.fromCluster(kvs)
        }
    }

    @Sendable private func put(_ request: PutRequest, _ call: ServerCall<PutResponse>) {
        perform(.put(request), for: call) { response in
            if case .put(let response) = response { call.respond(response) }
        }
    }

    @Sendable private func deleteRange(
        _ request: DeleteRangeRequest, _ call: ServerCall<DeleteRangeResponse>
    ) {
        perform(.deleteRange(request), for: call) { response in
            if case .deleteRange(let response) = response { call.respond(response) }
        }
    }

    @Sendable private func txn(_ request: TxnRequest, _ call: ServerCall<TxnResponse>) {
        perform(.txn(request), for: call) { response in
            if case .txn(let response) = response { call.respond(response) }
        }
    }

    @Sendable private func compact(
        _ request: CompactionRequest, _ call: ServerCall<CompactionResponse>
    ) {
        forwarder.request(request, for: call) { response in
            self.cache.removeAll()
            call.respond(response)
        }
    }

    // MARK: Requests

    /// Sends a request to a member, and passes the response of the same kind to `body`.
    private func perform<Reply>(
        _ request: RequestOp.Request, for call: ServerCall<Reply>,
        then body: @escaping (ResponseOp.Response) -> Void
    ) {
        if request.key?.isEmpty == true { return call.fail(Self.emptyKey) }
        var touched = KeySpan.written(by: request)
        if case .txn(let txn) = request {
            // A client that has compared an outdated value must be able to read the current one.
            touched += txn.compare.map { KeySpan($0.key, $0.rangeEnd) }
        }
        if !touched.isEmpty { cache.remove(touched) }
        let begun = latest.load(ordering: .sequentiallyConsistent)
        send(request, for: call) { response in
            let revision = response.revision
            // A write must not be sent twice.
            if self.isOrdered, revision < begun, KeySpan.written(by: request).isEmpty,
                let current = request.linearizable
            {
                return self.perform(current, for: call, then: body)
            }
            self.latest.max(revision, ordering: .sequentiallyConsistent)
            if !touched.isEmpty { self.cache.remove(touched, revision: revision) }
            body(response)
        }
    }

    private func send<Reply>(
        _ request: RequestOp.Request, for call: ServerCall<Reply>,
        then body: @escaping (ResponseOp.Response) -> Void
    ) {
        if let leasing { return leasing.perform(request, for: call, then: body) }
        func forward<Request: ClientRequest>(
            _ request: Request, _ kind: @escaping (Request.Response) -> ResponseOp.Response
        ) {
            forwarder.request(request, for: call) { body(self.namespace.fromCluster(kind($0))) }
        }
        switch namespace.toCluster(request) {
        case .range(let range): forward(range, ResponseOp.Response.range)
        case .put(let put): forward(put, ResponseOp.Response.put)
        case .deleteRange(let delete): forward(delete, ResponseOp.Response.deleteRange)
        case .txn(let txn): forward(txn, ResponseOp.Response.txn)
        }
    }

    /// Discards all cached responses, because permissions have changed.
    func discardResponses() {
        cache.removeAll()
        leasing?.discardResponses()
    }

    /// Notes the revision of a response that the proxy has received for itself.
    func note(revision: Int64) { latest.max(revision, ordering: .sequentiallyConsistent) }
}

extension RequestOp.Request {
    /// The key of the request; `nil` for a transaction.
    fileprivate var key: Bytes? {
        switch self {
        case .range(let range): range.key
        case .put(let put): put.key
        case .deleteRange(let delete): delete.key
        case .txn: nil
        }
    }

    /// This request with its serializable reads made linearizable; `nil` if it has no such reads.
    fileprivate var linearizable: RequestOp.Request? {
        switch self {
        case .range(var range):
            if !range.serializable { return nil }
            range.serializable = false
            return .range(range)
        case .txn(var txn):
            func changed(_ operations: [RequestOp]) -> [RequestOp] {
                operations.map { RequestOp(request: $0.request?.linearizable ?? $0.request) }
            }
            txn.success = changed(txn.success)
            txn.failure = changed(txn.failure)
            return .txn(txn) == self ? nil : .txn(txn)
        case .put, .deleteRange: return nil
        }
    }
}

extension ResponseOp.Response {
    fileprivate var revision: Int64 {
        switch self {
        case .range(let range): range.header?.revision ?? 0
        case .put(let put): put.header?.revision ?? 0
        case .deleteRange(let delete): delete.header?.revision ?? 0
        case .txn(let txn): txn.header?.revision ?? 0
        }
    }
}
