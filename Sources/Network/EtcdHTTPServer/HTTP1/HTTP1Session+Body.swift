//  Handles the request bodies of an HTTP/1.1 connection: collects, streams or discards them.

import NIOCore

extension HTTP1Session {
    func beginBody(of request: HTTPRequestHead, _ head: HTTP1Head, _ exchange: HTTP1Exchange) {
        let decoder = HTTP1BodyDecoder(head.body)
        let discard = HTTP1BodyTarget.discarding(allowance: HTTPServerLimits.discardedBodyMax)
        let expectsContinue = head.expectation == .proceed && !head.isHTTP10
        // Until `100 Continue` the client sends no body.
        phase = .body(decoder, expectsContinue ? .discarding(allowance: 0) : discard)
        guard loop.settings.origins.admits(request, to: handler, responder: exchange) else {
            return
        }
        let plan = handler.plan(for: request, responder: exchange)
        // The response has ended or the connection has closed.
        guard exchange.isOpen, closing == .no else { return }
        switch plan {
        case .ignore:
            handler.handle(request, body: ByteBuffer(), responder: exchange)
        case .collect(let maximum):
            if let announced = decoder.remaining, announced > maximum {
                exchange.reject(.bodyTooLarge(maximum: maximum))
                return
            }
            phase = .body(
                decoder,
                .collector(
                    HTTP1BodyCollector(
                        head: request, exchange: exchange, maximum: maximum,
                        announced: decoder.remaining)))
            if expectsContinue { sendContinue(exchange) }
        case .stream(let sink):
            phase = .body(decoder, .sink(sink))
            if expectsContinue { sendContinue(exchange) }
        case .webSocket:
            // It would be unclear whether the body contains the first WebSocket frames.
            exchange.reject(.malformed)
        }
    }

    private func sendContinue(_ exchange: HTTP1Exchange) {
        write(for: exchange) { $0.writeStaticString("HTTP/1.1 100 Continue\r\n\r\n") }
    }

    /// Returns false if more input is needed.
    func stepBody(_ decoder: HTTP1BodyDecoder, _ target: HTTP1BodyTarget) -> Bool {
        var decoder = decoder
        do throws(HTTP1ErrorResponse) {
            switch try decoder.next(from: &input) {
            case .needsMore:
                phase = .body(decoder, target)
                return false
            case .part(let part):
                phase = .body(decoder, target)
                deliver(part, to: target, decoder)
            case .end:
                phase = keepsReading ? .head : .stopped
                complete(target)
            }
        } catch {
            fail(target, error)
        }
        return true
    }

    /// Whether the connection reads further requests after the current body. That body belongs to
    /// the newest request, because no other request can have an incomplete body.
    private var keepsReading: Bool { exchanges.last?.keepAlive ?? answeredRequestKeepsAlive }

    private func deliver(
        _ part: ByteBuffer, to target: HTTP1BodyTarget, _ decoder: HTTP1BodyDecoder
    ) {
        switch target {
        case .collector(let collector):
            if !collector.append(part) {
                collector.exchange.reject(.bodyTooLarge(maximum: collector.maximum))
            }
        case .sink(let sink):
            sinkIsBusy = true
            let accepted = sink.receive(part).hop(to: loop.eventLoop)
            accepted.assumeIsolated().whenComplete { _ in
                self.sinkIsBusy = false
                self.process()
            }
        case .discarding(let allowance):
            let left = allowance - part.readableBytes
            guard left >= 0 else {
                // The response either announces the close or has been sent: no error response is
                // needed.
                discardedTooMuch()
                return
            }
            phase = .body(decoder, .discarding(allowance: left))
        }
    }

    /// Stops reading, because a discarded body exceeds its allowance.
    private func discardedTooMuch() {
        phase = .stopped
        input = ByteBuffer()
        if exchanges.isEmpty { closeAfterFlush(lingering: true) }
    }

    private func complete(_ target: HTTP1BodyTarget) {
        switch target {
        case .collector(let collector):
            guard collector.exchange.isOpen else { return }
            collector.exchange.requestBytes += collector.body.readableBytes
            handler.handle(
                collector.head, body: collector.body, responder: collector.exchange)
        case .sink(let sink):
            exchanges.last?.requestBytes += sink.heldBytes
            sink.complete()
        case .discarding:
            break
        }
    }

    func fail(_ target: HTTP1BodyTarget, _ rejection: HTTP1ErrorResponse) {
        phase = .stopped
        input = ByteBuffer()
        target.fail(.malformed)
        guard let exchange = exchanges.first, exchange.state == .waiting else {
            closeAfterFlush(lingering: true)
            return
        }
        exchange.reject(rejection)
    }

    /// Discards the rest of a request body, because the response to that request has ended.
    func respondedBeforeEndOfBody(keepAlive: Bool) {
        guard case .body(let decoder, let target) = phase else { return }
        answeredRequestKeepsAlive = keepAlive
        if case .discarding = target { return }
        phase = .body(decoder, .discarding(allowance: HTTPServerLimits.discardedBodyMax))
    }

    /// Returns whether the connection must close if `exchange` responds now, because too much of
    /// the request body is still unread.
    func leavesTooMuchUnread(after exchange: HTTP1Exchange) -> Bool {
        switch phase {
        case .body(let decoder, .discarding(let allowance)) where exchanges.last === exchange:
            return allowance == 0 || (decoder.remaining ?? 0) > allowance
        case .body(let decoder, _) where exchanges.last === exchange:
            return (decoder.remaining ?? 0) > HTTPServerLimits.discardedBodyMax
        case .stopped where exchanges.last === exchange:
            return true
        default:
            return false
        }
    }
}
