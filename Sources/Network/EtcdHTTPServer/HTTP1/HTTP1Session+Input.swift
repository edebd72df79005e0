//  The input of an HTTP/1.1 connection: heads, bodies and backpressure.

import NIOCore
import NIOHTTP1
import RuntimeCore

extension HTTP1Session {
    /// Processes one request or part of a body. Returns false if it cannot continue.
    func step() -> Bool {
        switch phase {
        case .stopped:
            input = ByteBuffer()
            return false
        case .body(let decoder, let target):
            return sinkIsBusy ? false : stepBody(decoder, target)
        case .head:
            guard mayParseHead else { return false }
            do throws(HTTP1ErrorResponse) {
                guard let head = try headToBegin() else { return false }
                let isExclusive = !head.isSafe || head.body != .none || head.wantsUpgrade
                guard exchanges.isEmpty || !isExclusive else {
                    waitingHead = head
                    return false
                }
                waitingHead = nil
                begin(head, isExclusive: isExclusive)
            } catch {
                reject(error)
            }
            return true
        }
    }

    private func headToBegin() throws(HTTP1ErrorResponse) -> HTTP1Head? {
        if let waitingHead { return waitingHead }
        return try nextHead()
    }

    var mayParseHead: Bool {
        !isDraining && !hasExclusive && channelIsWritable
            && exchanges.count < Limits.httpPipelinedRequestsMax
            && exchanges.heldBytes < HTTPServerLimits.outputHighWater
    }

    // MARK: Head

    private func nextHead() throws(HTTP1ErrorResponse) -> HTTP1Head? {
        if lastMethodWasPOST, scanned == 0 { skipStrayLineEnds() }
        guard input.readableBytes > 0 else { return nil }
        guard let length = input.withUnsafeReadableBytes({ endOfHead(in: $0) }) else {
            guard input.readableBytes <= HTTPServerLimits.headerBytesMax else { throw .tooLarge }
            if !requestLineIsChecked, lineStart > 0 {
                requestLineIsChecked = true
                try input.withUnsafeReadableBytes { raw in
                    Result { () throws(HTTP1ErrorResponse) in
                        try HTTP1HeadParser.check(requestLine: raw)
                    }
                }.get()
            }
            return nil
        }
        guard length <= HTTPServerLimits.headerBytesMax else { throw .tooLarge }
        let head = try input.withUnsafeReadableBytes { raw in
            Result { () throws(HTTP1ErrorResponse) in
                try HTTP1HeadParser.parse(UnsafeRawBufferPointer(rebasing: raw[..<length]))
            }
        }.get()
        input.moveReaderIndex(forwardBy: length)
        headBytes = length
        lineStart = 0
        scanned = 0
        requestLineIsChecked = false
        headSince = nil
        lastMethodWasPOST = head.method == "POST"
        return head
    }

    /// Returns the length up to and including the first empty line. The next search resumes where
    /// this one ended.
    private func endOfHead(in raw: UnsafeRawBufferPointer) -> Int? {
        while let end = raw.position(of: ASCII.lineFeed, from: scanned) {
            let length = end - lineStart
            scanned = end + 1
            if length == 0 || (length == 1 && raw[lineStart] == ASCII.carriageReturn) {
                return scanned
            }
            lineStart = scanned
        }
        scanned = raw.count
        return nil
    }

    /// Old clients send a line end after the body of a POST. Go skips up to four such bytes.
    private func skipStrayLineEnds() {
        for _ in 0..<4 {
            guard let byte = input.getInteger(at: input.readerIndex, as: UInt8.self),
                byte == ASCII.lineFeed || byte == ASCII.carriageReturn
            else { break }
            input.moveReaderIndex(forwardBy: 1)
        }
        if input.readableBytes > 0 { lastMethodWasPOST = false }
    }

    private func begin(_ head: HTTP1Head, isExclusive: Bool) {
        let exchange = HTTP1Exchange(session: self, head: head)
        exchange.requestBytes += headBytes
        exchanges.append(exchange)
        if exchanges.count == 1 { waitsIndefinitely = false }
        hasExclusive = isExclusive
        hasBegunRequest = true
        if head.expectation == .unknown {
            phase = .stopped
            exchange.respondWithoutBody(
                "HTTP/1.1 417 Expectation Failed\r\nConnection: close\r\n",
                end: "Content-Length: 0\r\n", closes: true)
            return
        }
        if head.target == "*", head.method == "OPTIONS", head.body == .none {
            phase = head.keepAlive ? .head : .stopped
            exchange.respondWithoutBody(
                "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n",
                end: head.keepAlive ? "" : "Connection: close\r\n", closes: !head.keepAlive)
            return
        }
        var request = HTTPRequestHead(
            method: head.method, target: head.target, headers: HTTPHeaders(head.fields),
            version: head.isHTTP10 ? .http10 : .http11, connection: info)
        if head.wantsUpgrade {
            request.requestsWebSocket = WebSocketHandshake.isRequested(by: request.headers)
        }
        if head.body == .none {
            phase = head.keepAlive ? .head : .stopped
            serve(request, exchange)
        } else {
            beginBody(of: request, head, exchange)
        }
    }

    private func serve(_ request: HTTPRequestHead, _ exchange: HTTP1Exchange) {
        guard loop.settings.origins.admits(request, to: handler, responder: exchange) else {
            return
        }
        switch handler.plan(for: request, responder: exchange) {
        case .collect, .ignore:
            guard exchange.isOpen else { return }
            handler.handle(request, body: ByteBuffer(), responder: exchange)
        case .stream(let sink):
            sink.complete()
        case .webSocket(let plan):
            upgrade(exchange, of: request, to: plan)
        }
    }

    /// Sends an error response to an invalid request, after the responses to earlier ones.
    private func reject(_ rejection: HTTP1ErrorResponse) {
        phase = .stopped
        headSince = nil
        let exchange = HTTP1Exchange(session: self, head: HTTP1Head())
        exchanges.append(exchange)
        exchange.reject(rejection)
    }

    // MARK: Time limit

    /// Enforces the header timeout with at most one timer per connection. The timer starts when an
    /// incomplete head arrives. If it fires while the head of a later request is incomplete, it is
    /// set again for the time that this request has left.
    func updateHeadTimeout() {
        guard case .head = phase, waitingHead == nil, input.readableBytes > 0, mayParseHead,
            !waitsForMemory, !hasInputForNextTurn
        else {
            headSince = nil
            return
        }
        guard headSince == nil else { return }
        headSince = .now()
        if !headTimerIsSet { setHeadTimer(after: loop.settings.headerTimeout) }
    }

    private func setHeadTimer(after delay: TimeAmount) {
        headTimerIsSet = true
        loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in
            self?.headTimerFired()
        }
    }

    private func headTimerFired() {
        headTimerIsSet = false
        guard let since = headSince, closing == .no else { return }
        let left = since + loop.settings.headerTimeout - .now()
        if left > .zero { setHeadTimer(after: left) } else { closeNow() }
    }
}
