//  One exchange with a long request body, which is read while it is sent.

import NIOCore
import NIOHTTP1

/// One HTTP request whose body is read from a source part by part. Use on its event loop only. Its
/// dial or timer retains it until the promise is completed.
final class HTTPClientUploadCall: HTTPClientExchange, HTTPClientUpload {
    /// The maximum number of body parts in memory. One part is read while the previous one is sent;
    /// more would only cost memory.
    static let partsMax = 2

    private enum Phase {
        case sending
        /// The whole request has been written.
        case sent
        /// The server has responded early; the rest of the request is not sent.
        case responding
    }

    private let request: HTTPClientRequest
    private let pool: HTTPClientPool
    private let stallTimeout: TimeAmount
    private let responseTimeout: TimeAmount
    private let maximumBody: Int
    private var origin = ""
    /// The promise of `response`; `nil` after the exchange has ended.
    private var promise: EventLoopPromise<HTTPClientResponse>?
    let response: EventLoopFuture<HTTPClientResponse>
    private var source: (any HTTPClientBodySource)?
    private var connection: HTTPClientConnection?
    private var phase = Phase.sending
    /// Bytes that the source has not supplied yet.
    private var remainingLength: Int
    /// The number of parts that have been requested from the source and not yet taken by the
    /// kernel. At most `partsMax`.
    private var parts = 0
    private var isWaiting = false
    private var deadline: NIODeadline
    private var timer: Scheduled<Void>?
    private var received = HTTPClientResponse(status: 0, headers: [:], body: ByteBuffer())
    private let length: Int

    init(
        _ request: HTTPClientRequest, length: Int, body: any HTTPClientBodySource,
        pool: HTTPClientPool, stallTimeout: TimeAmount, responseTimeout: TimeAmount,
        maximumBody: Int
    ) {
        precondition(length >= 0)
        self.request = request
        self.length = length
        remainingLength = length
        source = body
        self.pool = pool
        self.stallTimeout = stallTimeout
        self.responseTimeout = responseTimeout
        self.maximumBody = maximumBody
        deadline = .now() + stallTimeout
        let promise = pool.loop.makePromise(of: HTTPClientResponse.self)
        self.promise = promise
        response = promise.futureResult
    }

    func start(to address: HTTPClientAddress) {
        origin = address.description
        pool.connect(address, timeout: stallTimeout) { result in
            switch result {
            case .success(let connection):
                if self.promise == nil {
                    connection.discard()
                    return
                }
                self.connection = connection
                self.setTimeout(self.stallTimeout)
                connection.begin(self.request, length: self.length, for: self)
                self.requestPart()
            case .failure(let error): self.finish(.failure(error))
            }
        }
    }

    /// Ends the exchange before it starts.
    func reject(_ error: HTTPClientError) { finish(.failure(error)) }

    func cancel() {
        pool.loop.preconditionInEventLoop()
        fail(.cancelled, "given up")
    }

    // MARK: The request

    private func requestPart() {
        guard phase == .sending, !isWaiting, parts < Self.partsMax, let source else { return }
        isWaiting = true
        parts += 1
        source.nextPart().assumeIsolated().whenComplete { result in
            self.isWaiting = false
            guard self.phase == .sending, self.promise != nil else { return }
            switch result {
            case .success(let part?): self.send(part)
            case .success(nil): self.sourceEnded()
            case .failure(let error): self.fail(.source, "\(error)")
            }
        }
    }

    private func send(_ part: ByteBuffer) {
        remainingLength -= part.readableBytes
        guard remainingLength >= 0, let connection else {
            return fail(.source, "the body is longer than the announced \(length) bytes")
        }
        // A failed write closes the connection, which calls `failed`.
        connection.sendPart(part).assumeIsolated().whenSuccess {
            self.parts -= 1
            self.noteProgress()
            self.requestPart()
        }
        requestPart()
    }

    private func sourceEnded() {
        parts -= 1
        guard remainingLength == 0 else {
            return fail(.source, "the body is \(remainingLength) bytes shorter than announced")
        }
        source = nil
        phase = .sent
        connection?.finishRequest()
        setTimeout(responseTimeout)
    }

    // MARK: Time

    private func noteProgress() {
        if phase == .sending { deadline = .now() + stallTimeout }
    }

    private func setTimeout(_ time: TimeAmount) {
        timer?.cancel()
        deadline = .now() + time
        startTimer(in: time)
    }

    private func startTimer(in time: TimeAmount) {
        let bound = NIOLoopBound(self, eventLoop: pool.loop)
        timer = pool.loop.scheduleTask(in: time) { bound.value.checkTime() }
    }

    /// Fails the exchange if its deadline has passed, or restarts the timer if progress has moved
    /// the deadline. This avoids a new timer for each part.
    private func checkTime() {
        let left = deadline - .now()
        if left > .nanoseconds(0) { startTimer(in: left) } else { fail(.timeout, "timeout") }
    }

    // MARK: The response

    func head(_ head: HTTPResponseHead) {
        if phase == .sending {
            // An early response to an incomplete body, mostly an error.
            phase = .responding
            source = nil
            setTimeout(stallTimeout)
        }
        received.status = Int(head.status.code)
        received.headers = head.headers
    }

    func body(_ part: ByteBuffer) {
        if received.body.readableBytes + part.readableBytes > maximumBody {
            fail(.tooLarge, "response over \(maximumBody) bytes")
        } else {
            received.body.writeImmutableBuffer(part)
        }
    }

    func ended() { finish(.success(received)) }

    func failed(_ error: HTTPClientError, nothingReceived: Bool) { finish(.failure(error)) }

    private func fail(_ kind: HTTPClientError.Kind, _ reason: String) {
        let connection = connection
        let text = "\(request.method) \(origin)\(request.target): \(reason)"
        finish(.failure(HTTPClientError(kind, text)))
        connection?.discard()
    }

    private func finish(_ result: Result<HTTPClientResponse, HTTPClientError>) {
        guard let promise else { return }
        self.promise = nil
        source = nil
        connection = nil
        timer?.cancel()
        timer = nil
        promise.completeWith(result.mapError { $0 as any Error })
    }
}
