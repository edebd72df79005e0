//  Serves linearizable reads without asking a member, by etcd's leasing protocol
//  (--experimental-leasing-prefix).
//
//  Each key has a leasing key: the same key with the leasing prefix. While a proxy owns the leasing
//  key, it may serve the key's value from its cache. Another proxy that wants to write the key
//  first sets the leasing key's value to REVOKE, and waits until the owner has deleted the leasing
//  key. All writers must therefore use the same leasing prefix.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

actor LeasingKV {
    private struct Owned {
        /// The create revision of the leasing key.
        let revision: Int64
        /// The response to a read of the key; `nil` after a write.
        var response: RangeResponse?
        /// When that read began, and the member checked its permission.
        let requested: ContinuousClock.Instant
    }

    /// A read in progress, whose response will be cached unless the key is written meanwhile.
    private final class PendingRead {
        let key: Bytes
        var isOutdated = false

        init(_ key: Bytes) { self.key = key }
    }

    /// The time to live of the lease, which ends the ownership of a proxy that has failed.
    private static let leaseSeconds: Int64 = 60
    private static let requestTimeout = TimeAmount.seconds(30)
    /// Delay between the attempts to write a key that another proxy owns.
    private static let retryDelay = Duration.milliseconds(10)
    /// Time during which a key is not acquired again after another proxy has written it.
    private static let revokeDelay = Duration.seconds(2)
    private static let revoked = Bytes("REVOKE")

    private let client: Client
    private let namespace: KeyNamespace
    /// Converts keys to leasing keys.
    private let leasing: KeyNamespace
    /// The session whose lease holds the leasing keys; `nil` while the proxy cannot own keys.
    private var session: Session?
    private var owned: [Bytes: Owned] = [:]
    private var reads: [ObjectIdentifier: PendingRead] = [:]
    /// The keys of unfinished writes.
    private var writes: [UInt64: [KeySpan]] = [:]
    private var lastWrite: UInt64 = 0
    private var revocations: [Bytes: ContinuousClock.Instant] = [:]

    /// How long a response is served from the cache. The time is limited because the proxy does not
    /// notice all changes of permissions.
    private let ageMax: Duration
    /// When permissions have last changed.
    private let discarded = Locked(ContinuousClock.now)

    init(_ client: Client, prefix: Bytes, namespace: KeyNamespace, ageMax: Duration) {
        self.ageMax = ageMax
        self.client = client
        self.namespace = namespace
        leasing = KeyNamespace(prefix)
    }

    /// Sends a request of a client, and passes the response to `body` on the call's event loop.
    /// Errors end the call.
    nonisolated func perform<Reply>(
        _ request: RequestOp.Request, for call: ServerCall<Reply>,
        then body: @escaping (ResponseOp.Response) -> Void
    ) {
        let bound = NIOLoopBound((call: call, body: body), eventLoop: call.eventLoop)
        let options = call.metadata.forwarded
        let task = Task {
            do throws(GRPCStatus) {
                let response = try await self.perform(request, options)
                bound.eventLoop.execute { bound.value.body(response) }
            } catch {
                bound.eventLoop.execute { bound.value.call.fail(error) }
            }
        }
        call.onClose = { task.cancel() }
    }

    func perform(
        _ request: RequestOp.Request, _ options: CallOptions
    ) async throws(GRPCStatus) -> ResponseOp.Response {
        if case .range(let range) = request, range == RangeRequest(key: range.key) {
            return .range(try await read(range.key, options))
        }
        let keys = KeySpan.written(by: request)
        if !keys.isEmpty { return try await write(request, keys, options) }
        // The result of a transaction is also the response to a single request.
        let response = try await send(TxnRequest(success: [RequestOp(request: request)]), options)
        return try LeasingKV.only(response)
    }

    private func send(
        _ txn: TxnRequest, _ options: CallOptions = CallOptions()
    ) async throws(GRPCStatus) -> TxnResponse {
        guard case .txn(let request) = namespace.toCluster(.txn(txn)) else { return TxnResponse() }
        var options = options
        options.deadline = options.deadline ?? .now() + Self.requestTimeout
        let response: TxnResponse = try await client.call(request.method, request, options: options)
        guard case .txn(let result) = namespace.fromCluster(.txn(response)) else { return response }
        return result
    }

    /// The response to the first operation, with the header of the transaction.
    private static func only(_ txn: TxnResponse) throws(GRPCStatus) -> ResponseOp.Response {
        switch txn.responses.first?.response {
        case .range(var range)?:
            range.header = txn.header
            return .range(range)
        case .put(var put)?:
            put.header = txn.header
            return .put(put)
        case .deleteRange(var delete)?:
            delete.header = txn.header
            return .deleteRange(delete)
        case .txn(var inner)?:
            inner.header = txn.header
            return .txn(inner)
        case nil: throw GRPCStatus(.internal, "the member sent a transaction without a response")
        }
    }

    // MARK: Reads

    /// Invalidates the cached responses of all earlier reads.
    nonisolated func discardResponses() { discarded.withLock { $0 = .now } }

    private var lease: Int64 { session?.lease ?? 0 }
    private var isLeased: Bool { NIODeadline.now() < session?.validUntil ?? .distantPast }

    private func read(
        _ key: Bytes, _ options: CallOptions
    ) async throws(GRPCStatus) -> RangeResponse {
        // A cached response would bypass the check of the user's permissions.
        let mayRepeat = isLeased && (options.token ?? "").isEmpty
        let now = ContinuousClock.now
        if mayRepeat, let own = owned[key], let response = own.response,
            now - own.requested < ageMax, own.requested > discarded.withLock({ $0 })
        {
            return response
        }
        let get = RequestOp(request: .range(RangeRequest(key: key)))
        let isRecent = revocations[key].map { .now - $0 < Self.revokeDelay } ?? false
        guard mayRepeat, !isRecent else {
            return try Self.range(try await send(TxnRequest(success: [get]), options))
        }
        let read = PendingRead(key)
        read.isOutdated = writes.values.contains { $0.contains { $0.contains(key) } }
        reads[ObjectIdentifier(read)] = read
        defer { reads[ObjectIdentifier(read)] = nil }
        let own = leasing.key(key)
        let lease = lease
        let response = try await send(
            TxnRequest(
                compare: [
                    Compare(target: .create, key: own, targetUnion: .createRevision(0)),
                    // A key with a lease can expire without a write, so it is not cached.
                    Compare(target: .lease, key: key, targetUnion: .lease(0)),
                ],
                success: [get, RequestOp(request: .put(PutRequest(key: own, lease: lease)))],
                failure: [get, RequestOp(request: .range(RangeRequest(key: own)))]), options)
        let range = try Self.range(response)
        if read.isOutdated || lease != self.lease { return range }
        if response.succeeded {
            owned[key] = Owned(
                revision: response.header?.revision ?? 0, response: range, requested: now)
        } else if case .range(let found)? = response.responses.last?.response,
            let record = found.kvs.first, record.lease == lease, range.kvs.first?.lease ?? 0 == 0
        {
            owned[key] = Owned(revision: record.createRevision, response: range, requested: now)
        }
        return range
    }

    private static func range(_ txn: TxnResponse) throws(GRPCStatus) -> RangeResponse {
        guard case .range(let range) = try only(txn) else {
            throw GRPCStatus(.internal, "the member sent another response than requested")
        }
        return range
    }

    // MARK: Writes

    private func write(
        _ request: RequestOp.Request, _ keys: [KeySpan], _ options: CallOptions
    ) async throws(GRPCStatus) -> ResponseOp.Response {
        lastWrite += 1
        let number = lastWrite
        writes[number] = keys
        defer { writes[number] = nil }
        for read in reads.values where keys.contains(where: { $0.contains(read.key) }) {
            read.isOutdated = true
        }
        for key in owned.keys where keys.contains(where: { $0.contains(key) }) {
            owned[key]?.response = nil
        }
        // The highest create revisions of leasing keys that do not prevent the write.
        var known = keys.map { $0.end.isEmpty ? owned[$0.key]?.revision ?? 0 : 0 }
        while true {
            let response = try await send(
                TxnRequest(
                    compare: zip(keys, known).map { keys, revision in
                        Compare(
                            result: .less, target: .create, key: leasing.key(keys.key),
                            targetUnion: .createRevision(revision &+ 1),
                            rangeEnd: leasing.end(keys.end))
                    },
                    success: [RequestOp(request: request)],
                    failure: keys.map { keys in
                        RequestOp(
                            request: .range(
                                RangeRequest(
                                    key: leasing.key(keys.key), rangeEnd: leasing.end(keys.end))))
                    }), options)
            if response.succeeded { return try Self.only(response) }
            let found = response.responses.map { $0.response?.range?.kvs ?? [] }
            let others = found.joined().filter { $0.lease != lease || lease == 0 }
            if others.isEmpty {
                known = found.map { $0.map(\.createRevision).max() ?? 0 }
                continue
            }
            for record in others where record.value != Self.revoked {
                try await revoke(record, options)
            }
            try? await Task.sleep(for: Self.retryDelay)
            if Task.isCancelled { throw .canceled }
        }
    }

    /// Asks the owner of a leasing key to delete it.
    private func revoke(_ record: KeyValue, _ options: CallOptions) async throws(GRPCStatus) {
        let put = PutRequest(key: record.key, value: Self.revoked, ignoreLease: true)
        _ = try await send(
            TxnRequest(
                compare: [LeasingKV.isUnchanged(record)],
                success: [RequestOp(request: .put(put))]), options)
    }

    private static func isUnchanged(_ record: KeyValue) -> Compare {
        Compare(
            target: .create, key: record.key, targetUnion: .createRevision(record.createRevision))
    }

    // MARK: Ownership

    /// Maintains the lease and the watch that the proxy needs to own keys. Runs until the task is
    /// cancelled.
    func run() async {
        while !Task.isCancelled {
            try? await own()
            try? await Task.sleep(for: .seconds(1))
        }
    }

    /// Holds a lease and watches the leasing keys. Returns when the lease or the watch has ended.
    private func own() async throws(GRPCStatus) {
        let first = namespace.key(leasing.key(.empty))
        let request = WatchCreateRequest(key: first, rangeEnd: RangeEnd.of(prefix: first))
        let stream = client.watch(request)
        guard let created = try await stream.next(), !created.canceled else { return }
        try await Session.run(client, seconds: Self.leaseSeconds) { session throws(GRPCStatus) in
            try await self.follow(stream, during: session)
        }
    }

    private func follow(
        _ stream: ClientStream<WatchResponse>, during session: Session
    ) async throws(GRPCStatus) {
        self.session = session
        // Gives up the keys before the lease is revoked, which lets other proxies write them.
        defer {
            self.session = nil
            owned = [:]
        }
        while let response = try await stream.next(), !response.canceled {
            for event in response.events { await receive(event) }
        }
    }

    private func receive(_ event: Event) async {
        guard let record = event.kv.map(namespace.fromCluster), record.value == Self.revoked,
            record.lease == lease, lease != 0, let key = leasing.fromCluster(record.key)
        else { return }
        owned[key] = nil
        for read in reads.values where read.key == key { read.isOutdated = true }
        revocations = revocations.filter { .now - $0.value < Self.revokeDelay }
        revocations[key] = .now
        let delete = RequestOp(request: .deleteRange(DeleteRangeRequest(key: record.key)))
        while !Task.isCancelled {
            let txn = TxnRequest(compare: [LeasingKV.isUnchanged(record)], success: [delete])
            if (try? await send(txn)) != nil { return }
            try? await Task.sleep(for: Self.retryDelay)
        }
    }
}
