//  One exchange that streams its response to a delegate, with backpressure: a request of a proxy,
//  or the stream of a peer.

import NIOCore
import NIOHTTP1

/// One HTTP request whose response is passed to a delegate part by part. Use on its event loop
/// only.
final class HTTPClientRelayCall: HTTPClientExchange, HTTPClientRelay {
    private let request: HTTPClientRequest
    private let pool: HTTPClientPool
    private let keepsConnection: Bool
    private let limits: HTTPClientRelayLimits
    /// Receives the response; `nil` after `ended` or `cancel`.
    private var delegate: (any HTTPClientStreamDelegate)?
    private var connection: HTTPClientConnection?
    private(set) var timesSent = 0
    private var isReused = false
    private var isPaused = false
    private var hasHead = false
    /// When the exchange times out. Extended by progress in either direction.
    private var deadline = NIODeadline.distantFuture
    private var timer: Scheduled<Void>?
    private var timerDeadline = NIODeadline.distantFuture

    init(
        _ request: HTTPClientRequest, pool: HTTPClientPool, keepsConnection: Bool,
        limits: HTTPClientRelayLimits, delegate: any HTTPClientStreamDelegate
    ) {
        self.request = request
        self.pool = pool
        self.keepsConnection = keepsConnection
        self.limits = limits
        self.delegate = delegate
    }

    func start(to address: HTTPClientAddress) {
        pool.loop.assumeIsolated().execute {
            guard self.delegate != nil else { return }
            if let kept = self.pool.take(address) {
                self.isReused = true
                self.send(on: kept)
            } else {
                self.dial(address)
            }
        }
    }

    /// Ends the exchange with `error` instead of starting it. The delegate is called in a later
    /// task, when the caller already has this object.
    func reject(_ error: HTTPClientError) {
        pool.loop.assumeIsolated().execute { self.end(error) }
    }

    func cancel() {
        pool.loop.preconditionInEventLoop()
        delegate = nil
        stopTimer()
        connection?.discard()
        connection = nil
    }

    func pause() {
        isPaused = true
        connection?.reads = false
    }

    func resume() {
        isPaused = false
        connection?.reads = true
        setTimeout(limits.read)
    }

    private func dial(_ address: HTTPClientAddress) {
        isReused = false
        pool.connect(address, timeout: limits.dial) { result in
            switch result {
            case .success(let connection):
                if self.delegate == nil {
                    connection.discard()
                } else {
                    self.send(on: connection)
                }
            case .failure(let error): self.end(error)
            }
        }
    }

    private func send(on connection: HTTPClientConnection) {
        self.connection = connection
        timesSent += 1
        connection.onIdle = keepsConnection ? { [pool] in pool.keep($0) } : nil
        setTimeout(limits.write)
        let written = pool.loop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenSuccess {
            if self.connection === connection, !self.hasHead { self.setTimeout(self.limits.head) }
        }
        connection.send(request, for: self, written: written)
    }

    // MARK: Time

    /// Lets the exchange fail after `time` from now; `nil` for never.
    private func setTimeout(_ time: TimeAmount?) {
        deadline = time.map { .now() + $0 } ?? .distantFuture
        // One timer that is extended if there was progress, instead of a new timer for each part.
        if time == nil || deadline < timerDeadline { stopTimer() }
        if time != nil, timer == nil { startTimer() }
    }

    private func startTimer() {
        timerDeadline = deadline
        timer = pool.loop.assumeIsolated().scheduleTask(deadline: deadline) { self.checkTime() }
    }

    private func checkTime() {
        stopTimer()
        if isPaused || connection == nil { return }
        guard deadline <= .now() else { return startTimer() }
        let place = connection.map { "\($0.address.description)\(request.target)" } ?? ""
        connection?.abort(HTTPClientError(.timeout, "\(request.method) \(place): timeout"))
    }

    private func stopTimer() {
        timer?.cancel()
        timer = nil
        timerDeadline = .distantFuture
    }

    // MARK: The response

    func head(_ head: HTTPResponseHead) {
        hasHead = true
        setTimeout(limits.read)
        delegate?.started(status: Int(head.status.code), headers: head.headers)
    }

    func body(_ part: ByteBuffer) {
        if limits.read != nil { setTimeout(limits.read) }
        delegate?.received(part)
    }

    func ended() { end(nil) }

    func failed(_ error: HTTPClientError, nothingReceived: Bool) {
        let address = connection?.address
        connection = nil
        if isReused, nothingReceived, request.maySendAgain, error.kind == .closed,
            delegate != nil, let address
        {
            stopTimer()
            dial(address)
        } else {
            end(error)
        }
    }

    private func end(_ error: HTTPClientError?) {
        stopTimer()
        connection = nil
        guard let delegate else { return }
        self.delegate = nil
        delegate.ended(error)
    }
}
