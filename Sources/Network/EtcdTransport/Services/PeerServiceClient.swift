//  Sends service requests to another member, mostly the leader, over its peer port
//  (Protocol/grpc-v3.md 8 and 9, Protocol/peer-and-disk.md 2).

package import EtcdHTTPClient
package import EtcdMembership
package import EtcdProto
package import NIOCore
import NIOHTTP1
package import Raft
import RuntimeCore

/// A client for the peer ports of other members. It tries the URLs of one member in order, until
/// one responds. Callable from any thread.
///
/// Futures belong to the event loop that the caller specifies, and fail only with
/// `PeerServiceError`. The timeout covers all URLs: each gets an equal share of the remaining time,
/// as the timeout of `HTTPClient.execute`. If the leader has changed, the caller must find the new
/// leader and retry.
package final class PeerServiceClient: Sendable {
    private let client: HTTPClient
    private let clusterIDText: String
    private let lineage: @Sendable () -> LineageID
    /// The request limiter for each event loop of callers. The limiter may belong to another loop,
    /// which then sends the request.
    private let limiters: [ObjectIdentifier: NIOLoopBoundBox<RequestLimiter>]
    private let batches: [ObjectIdentifier: NIOLoopBoundBox<PendingKeepAlives>]

    /// - Parameters:
    ///   - lineage: returns this member's lineage. Hashes from another lineage are rejected.
    ///   - loops: the loops of the callers. Only the first few loops send requests, so that more
    ///     loops do not mean more concurrent requests or more idle connections.
    package init(
        client: HTTPClient, clusterID: UInt64,
        lineage: @escaping @Sendable () -> LineageID = { .unknown }, loops: [any EventLoop]
    ) {
        self.lineage = lineage
        self.client = client
        clusterIDText = String(clusterID, radix: 16)
        let senders = loops.prefix(RequestLimiter.loopsMax)
        let shares = senders.map { loop in
            NIOLoopBoundBox.makeBoxSendingValue(
                RequestLimiter(loop: loop, loopCount: senders.count), eventLoop: loop)
        }
        limiters = Dictionary(
            loops.enumerated().map { (ObjectIdentifier($1), shares[$0 % shares.count]) },
            uniquingKeysWith: { first, _ in first })
        batches = Dictionary(
            loops.map {
                (ObjectIdentifier($0), .makeBoxSendingValue(PendingKeepAlives(), eventLoop: $0))
            },
            uniquingKeysWith: { first, _ in first })
    }

    // MARK: Requests

    /// Sends a keep-alive for a lease. Returns its new TTL in seconds.
    ///
    /// - Parameter patience: the time limit of each HTTP request, without the time that it waits in
    ///   the limiter's queue.
    package func keepAlive(
        _ lease: Int64, at urls: [String], on loop: any EventLoop, timeout: TimeAmount,
        patience: TimeAmount? = nil
    ) -> EventLoopFuture<Int64> {
        var query = PeerServiceRequest(
            "POST", "/leases", "application/protobuf", body: LeaseKeepAliveRequest(id: lease))
        query.patience = patience
        return send(query, at: urls, on: loop, timeout: timeout) {
            (response) throws(PeerServiceError) in
            let message: LeaseKeepAliveResponse = try PeerServiceResponse.lease(response)
            guard message.id == lease else { throw .failed("lease: renew id mismatch") }
            return message.ttl
        }
    }

    /// Like `keepAlive`, but shares one request with the other keep-alives of the current event
    /// loop iteration. Call it on `loop`.
    package func keepAliveInBatch(
        _ lease: Int64, at urls: [String], on loop: any EventLoop, timeout: TimeAmount,
        patience: TimeAmount
    ) -> EventLoopFuture<Int64> {
        guard let pending = batches[ObjectIdentifier(loop)]?.value,
            pending.refusal.map({ $0.leader != urls || $0.until < loop.now }) ?? true
        else { return keepAlive(lease, at: urls, on: loop, timeout: timeout, patience: patience) }
        if pending.waiting[urls] == nil {
            loop.assumeIsolated().execute {
                self.sendBatch(
                    of: pending, at: urls, on: loop, timeout: timeout, patience: patience)
            }
        }
        let promise = loop.makePromise(of: Int64.self)
        pending.waiting[urls, default: []].append((lease, promise))
        if pending.waiting[urls]?.count == KeepAliveBatch.countMax {
            sendBatch(of: pending, at: urls, on: loop, timeout: timeout, patience: patience)
        }
        return promise.futureResult
    }

    private func sendBatch(
        of pending: PendingKeepAlives, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount,
        patience: TimeAmount
    ) {
        guard let renewals = pending.waiting.removeValue(forKey: urls) else { return }
        func sendSingly(_ renewal: PendingKeepAlives.KeepAlive) {
            keepAlive(renewal.lease, at: urls, on: loop, timeout: timeout, patience: patience)
                .cascade(to: renewal.promise)
        }
        if renewals.count == 1 { return sendSingly(renewals[0]) }
        let batch = KeepAliveBatch(renewals: renewals.map { LeaseKeepAliveResponse(id: $0.lease) })
        var query = PeerServiceRequest(
            "POST", "/leases/renewals", "application/protobuf", body: batch)
        query.patience = patience
        send(query, at: urls, on: loop, timeout: timeout) { response -> KeepAliveBatch? in
            try? PeerServiceResponse.lease(response) as KeepAliveBatch
        }.assumeIsolated().whenComplete { result in
            switch result {
            case .failure(let error): for renewal in renewals { renewal.promise.fail(error) }
            case .success(let response?) where response.renewals.map(\.id) == renewals.map(\.lease):
                for (renewal, outcome) in zip(renewals, response.renewals) {
                    switch outcome.ttl {
                    case 1...: renewal.promise.succeed(outcome.ttl)
                    case KeepAliveBatch.notFound:
                        renewal.promise.fail(PeerServiceError.leaseNotFound)
                    case KeepAliveBatch.unfinished: sendSingly(renewal)
                    default: renewal.promise.fail(PeerServiceError.notPrimary)
                    }
                }
            case .success:
                pending.refusal = (urls, loop.now + PendingKeepAlives.refusalLife)
                for renewal in renewals { sendSingly(renewal) }
            }
        }
    }

    /// Returns the remaining time of a lease, and its keys if requested.
    ///
    /// - Parameter patience: as for `keepAlive`.
    package func timeToLive(
        _ lease: Int64, withKeys: Bool, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount, patience: TimeAmount? = nil
    ) -> EventLoopFuture<LeaseTimeToLiveResponse> {
        let request = LeaseTimeToLiveRequest(id: lease, keys: withKeys)
        var query = PeerServiceRequest(
            "POST", "/leases/internal", "application/protobuf",
            body: LeaseInternalRequest(request: request), maximumResponse: 64 << 20)
        query.patience = patience
        return send(query, at: urls, on: loop, timeout: timeout) {
            (response) throws(PeerServiceError) in
            let message: LeaseInternalResponse = try PeerServiceResponse.lease(response)
            guard let inner = message.response, inner.id == lease else {
                throw .failed("lease: TTL id mismatch")
            }
            return inner
        }
    }

    /// Asks a former leader how much time each lease had left when its term `term` ended. The
    /// result is empty if that member runs etcd.
    package func leaseTimes(
        term: Term, at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<LeaseTimes> {
        let query = PeerServiceRequest(
            "POST", "/leases/times", "application/protobuf",
            body: LeaseTimesRequest(term: term.rawValue), maximumResponse: 64 << 20)
        return send(query, at: urls, on: loop, timeout: timeout) {
            (response) throws(PeerServiceError) in
            response.status == 404 ? LeaseTimes() : try PeerServiceResponse.lease(response)
        }
    }

    /// Promotes a learner to a voter. Returns the new member list.
    ///
    /// - Parameter token: the auth token of the requesting client, if any.
    package func promote(
        _ member: MemberID, token: String?, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount
    ) -> EventLoopFuture<[Member]> {
        var query = PeerServiceRequest("POST", "/members/promote/\(member.rawValue)")
        query.isRepeatable = false
        if let token { query.headers.add(name: "Authorization", value: token) }
        return send(query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.promotion)
    }

    /// Returns the hash of a member's key space at a revision, or at its latest for 0.
    package func hashKV(
        _ request: HashKVRequest, at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<HashKVResponse> {
        var query = PeerServiceRequest("GET", "/members/hashkv")
        query.headers = [
            "Content-Type": "application/json", PeerHeader.clusterID: clusterIDText,
        ]
        query.body = ByteBuffer(bytes: HashKVText.write(request))
        return send(query, at: urls, on: loop, timeout: timeout) {
            [clusterIDText, lineage] response throws(PeerServiceError) in
            // Older releases of etcd ignore the cluster ID in the request.
            let cluster = response.headers.first(name: PeerHeader.clusterID)
            if let cluster, cluster != clusterIDText { throw .clusterMismatch }
            if PeerProgram(response.headers).lineage?.differs(from: lineage()) == true {
                throw .clusterMismatch
            }
            return try PeerServiceResponse.hashKV(response)
        }
    }

    /// Returns the status of a member. If the member runs etcd, the status has only its version.
    package func status(at urls: [String], on loop: any EventLoop, timeout: TimeAmount)
        -> EventLoopFuture<StatusResponse>
    {
        let query = PeerServiceRequest("GET", "/members/status")
        return send(query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.status)
            .flatMap { status in
                if let status { return loop.makeSucceededFuture(status) }
                return self.send(
                    PeerServiceRequest("GET", "/version"), at: urls, on: loop, timeout: timeout,
                    PeerServiceResponse.version)
            }
    }

    /// Returns whether the member reports a downgrade of the cluster in progress.
    package func downgradeEnabled(
        at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<Bool> {
        let query = PeerServiceRequest("GET", "/downgrade/enabled")
        return send(
            query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.downgradeEnabled)
    }

    // MARK: Sending

    private typealias Reader<Value> =
        @Sendable (HTTPClientResponse) throws(PeerServiceError) -> Value

    private func send<Value: Sendable>(
        _ query: PeerServiceRequest, at urls: [String], on callersLoop: any EventLoop,
        timeout: TimeAmount, _ read: @escaping Reader<Value>
    ) -> EventLoopFuture<Value> {
        let limiter = limiters[ObjectIdentifier(callersLoop)]
        let loop = limiter?.eventLoop ?? callersLoop
        let promise = loop.makePromise(of: Value.self)
        let deadline = NIODeadline.now() + timeout
        let begin: @Sendable () -> Void = {
            let attempt = ServiceAttempts(
                query: query, urls: urls, deadline: deadline, client: self.client,
                loop: loop, read: read, promise: promise)
            guard let limiter = limiter?.value else { return attempt.run() }
            let isTaken = limiter.enter(for: urls) {
                promise.futureResult.assumeIsolated().whenComplete { _ in limiter.leave(for: urls) }
                attempt.run()
            }
            if !isTaken {
                promise.fail(PeerServiceError.failed("too many requests to one member"))
            }
        }
        if loop.inEventLoop {
            begin()
        } else {
            loop.execute(begin)
        }
        return promise.futureResult.hop(to: callersLoop)
    }
}

/// A request without its address.
struct PeerServiceRequest: Sendable {
    let method: String
    let target: String
    var headers: HTTPHeaders = [:]
    var body = ByteBuffer()
    var isRepeatable = true
    /// The time limit for each URL; `nil` if each may use its whole share of the timeout.
    var patience: TimeAmount?
    let maximumResponse: Int

    init(_ method: String, _ target: String) {
        self.method = method
        self.target = target
        maximumResponse = 1 << 20
    }

    init(
        _ method: String, _ target: String, _ type: String, body message: some ProtobufMessage,
        maximumResponse: Int = 64 << 10
    ) {
        self.method = method
        self.target = target
        self.maximumResponse = maximumResponse
        headers = ["Content-Type": type]
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        body = ByteBuffer(bytes: bytes)
    }

    func request(to origin: String) -> HTTPClientRequest {
        HTTPClientRequest(
            method: method, origin: origin, target: target, headers: headers, body: body,
            isRepeatable: isRepeatable)
    }
}

/// One request that tries the URLs of a member in turn. Use on its event loop only.
private final class ServiceAttempts<Value: Sendable> {
    private let query: PeerServiceRequest
    private var urls: ArraySlice<String>
    private let deadline: NIODeadline
    private let client: HTTPClient
    private let loop: any EventLoop
    private let read: @Sendable (HTTPClientResponse) throws(PeerServiceError) -> Value
    private let promise: EventLoopPromise<Value>
    private var failure = PeerServiceError.unreachable("no address is known")

    init(
        query: PeerServiceRequest, urls: [String], deadline: NIODeadline, client: HTTPClient,
        loop: any EventLoop,
        read: @escaping @Sendable (HTTPClientResponse) throws(PeerServiceError) -> Value,
        promise: EventLoopPromise<Value>
    ) {
        self.query = query
        self.urls = urls[...]
        self.deadline = deadline
        self.client = client
        self.loop = loop
        self.read = read
        self.promise = promise
    }

    func run() {
        let left = deadline - .now()
        guard left > .nanoseconds(0) else { return promise.fail(PeerServiceError.timeout) }
        guard let url = urls.first else { return promise.fail(failure) }
        // An unresponsive address must not use up the time of the others.
        let share = TimeAmount.nanoseconds(left.nanoseconds / Int64(urls.count))
        urls.removeFirst()
        client.execute(
            query.request(to: url), on: loop, timeout: min(share, query.patience ?? share),
            maximumBody: query.maximumResponse
        ).assumeIsolated().whenComplete { result in
            switch result {
            case .success(let response): self.responded(response)
            case .failure(let error):
                let isTimeout = (error as? HTTPClientError)?.kind == .timeout
                self.failure = isTimeout ? .timeout : .unreachable("\(error)")
                self.run()
            }
        }
    }

    private func responded(_ response: HTTPClientResponse) {
        do throws(PeerServiceError) {
            promise.succeed(try read(response))
        } catch {
            promise.fail(error)
        }
    }
}
