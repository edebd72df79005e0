//  One short exchange: gets a connection, collects the response and enforces the timeout.

import EtcdNet
import NIOCore
import NIOHTTP1

/// One HTTP request whose response is collected in memory. Use on its event loop only. Its dial or
/// timer retains it until the promise is completed.
final class HTTPClientCall: HTTPClientExchange {
    /// The timeout starts again if at least this many bytes were transferred before it expired. So
    /// a long body can pass a slow link, but a server cannot hold a call open by sending a few
    /// bytes at a time.
    private static let progressBytes: UInt64 = 64 << 10

    private let request: HTTPClientRequest
    private let address: HTTPClientAddress
    private let pool: HTTPClientPool
    private let keepsConnection: Bool
    private let timeout: TimeAmount
    private let maximumBody: Int
    private var promise: EventLoopPromise<HTTPClientResponse>?
    private var timer: Scheduled<Void>?
    private var connection: HTTPClientConnection?
    private var isReused = false
    /// `transferredBytes` when the timer was started.
    private var transferredBefore: UInt64 = 0
    private var response = HTTPClientResponse(status: 0, headers: [:], body: ByteBuffer())

    init(
        _ request: HTTPClientRequest, to address: HTTPClientAddress, pool: HTTPClientPool,
        keepsConnection: Bool, timeout: TimeAmount, maximumBody: Int,
        promise: EventLoopPromise<HTTPClientResponse>
    ) {
        self.request = request
        self.address = address
        self.pool = pool
        self.keepsConnection = keepsConnection
        self.timeout = timeout
        self.maximumBody = maximumBody
        self.promise = promise
    }

    func start() {
        if let kept = pool.take(address) {
            isReused = true
            send(on: kept)
        } else {
            dial()
        }
    }

    private func dial() {
        isReused = false
        response.hasDialled = true
        timer?.cancel()
        pool.connect(address, timeout: timeout) { result in
            switch result {
            case .success(let connection): self.send(on: connection)
            case .failure(let error): self.finish(.failure(error))
            }
        }
    }

    private func send(on connection: HTTPClientConnection) {
        if let users = request.serverUsers, connection.channel.peerUser.map(users.contains) != true
        {
            connection.discard()
            let reason = "dial \(address.description): the socket belongs to another user"
            return finish(.failure(HTTPClientError(.connect, reason)))
        }
        self.connection = connection
        startTimer()
        connection.onIdle = keepsConnection ? { [pool] in pool.keep($0) } : nil
        connection.send(request, for: self)
    }

    /// A measure of progress: the transferred bytes of the request and response bodies. A short
    /// request body is not counted, which saves a system call.
    private var transferredBytes: UInt64 {
        let isLong = request.body.readableBytes >= Self.progressBytes
        let sent = isLong ? connection?.channel.acknowledgedBytes ?? 0 : 0
        return sent + UInt64(response.body.readableBytes)
    }

    private func startTimer() {
        transferredBefore = transferredBytes
        timer = pool.loop.assumeIsolated().scheduleTask(in: timeout) { self.timedOut() }
    }

    private func timedOut() {
        if transferredBytes >= transferredBefore + Self.progressBytes { return startTimer() }
        let error = HTTPClientError(
            .timeout, "\(request.method) \(address.description)\(request.target): timeout")
        // A firewall that has dropped this connection has probably dropped the idle ones, too.
        if isReused { pool.discardIdle(address) }
        connection?.abort(error)
        finish(.failure(error))
    }

    func head(_ head: HTTPResponseHead) {
        response.status = Int(head.status.code)
        response.headers = head.headers
        let announced = head.headers.first(name: "Content-Length").flatMap { Int($0) } ?? 0
        if announced > maximumBody, request.method != "HEAD" { rejectBody() }
    }

    func body(_ part: ByteBuffer) {
        if response.body.readableBytes + part.readableBytes > maximumBody {
            rejectBody()
        } else {
            response.body.writeImmutableBuffer(part)
        }
    }

    private func rejectBody() {
        connection?.abort(
            HTTPClientError(
                .tooLarge,
                "\(address.description)\(request.target): response over \(maximumBody) bytes"))
    }

    func ended() { finish(.success(response)) }

    func failed(_ error: HTTPClientError, nothingReceived: Bool) {
        connection = nil
        if isReused, nothingReceived, request.maySendAgain, error.kind == .closed, promise != nil {
            dial()
        } else {
            finish(.failure(error))
        }
    }

    private func finish(_ result: Result<HTTPClientResponse, HTTPClientError>) {
        guard let promise else { return }
        self.promise = nil
        connection = nil
        timer?.cancel()
        timer = nil
        promise.completeWith(result.mapError { $0 as any Error })
    }
}
