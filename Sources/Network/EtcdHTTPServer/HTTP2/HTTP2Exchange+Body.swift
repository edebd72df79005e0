//  Delivers the body of an HTTP/2 request, other than a gRPC call, to its handler.

import NIOCore
import NIOHTTP1
import RuntimeCore

extension HTTP2Exchange {
    /// Handles the complete request head: calls the handler's `plan`.
    func begin(endsStream: Bool) {
        guard let session else { return }
        guard !fields.isTooLarge else {
            respond(
                status: 431, headers: ["Content-Type": "text/html; charset=utf-8"],
                body: ByteBuffer(
                    string: "<h1>HTTP Error 431</h1><p>Request Header Field(s) Too Large</p>"))
            return
        }
        guard let request = fields.head(session.info) else {
            session.reject(self)
            return
        }
        if request.target == "*", request.method == "OPTIONS" {
            respond(status: 200, headers: [:], body: ByteBuffer())
            return
        }
        guard loop.settings.origins.admits(request, to: session.handler, responder: self) else {
            return
        }
        self.request = request
        let plan = session.handler.plan(for: request, responder: self)
        guard isOpen else { return }
        switch plan {
        case .ignore, .webSocket:
            session.handler.handle(request, body: ByteBuffer(), responder: self)
        case .collect(let maximum):
            if endsStream {
                session.handler.handle(request, body: ByteBuffer(), responder: self)
            } else {
                body = .collector(ByteBuffer(), maximum: maximum)
                expectEnd()
                session.sendContinue(self)
            }
        case .stream(let sink):
            if endsStream {
                sink.complete()
            } else {
                body = .sink(sink)
                setHeldBytes(sink.heldBytes)
                session.sendContinue(self)
            }
        }
    }

    /// Handles a received part of the body.
    func take(_ bytes: UnsafeRawBufferPointer) {
        switch body {
        case .discarding:
            consume(bytes.count)
        case .collector(var collected, let maximum):
            defer { consume(bytes.count) }
            // Keeps `collected` the only reference, so that appending does not copy.
            body = .discarding
            let count = collected.readableBytes + bytes.count
            guard count <= maximum else {
                release()
                return respondTooLarge(maximum: maximum)
            }
            let stated = remainingLength.map { count + min($0, maximum - count) }
            setHeldBytes(
                count,
                of: stated.map { ConnectionMemory.bodyCopies * $0 }
                    ?? ConnectionMemory.unstatedRequestBytes)
            collected.writeBytes(bytes)
            body = .collector(collected, maximum: maximum)
        case .sink:
            keep(bytes)
            feedSink()
            countRequest()
        }
    }

    /// Queues `bytes` for the sink. Joins small parts, because a frame may have only a single byte.
    private func keep(_ bytes: UnsafeRawBufferPointer) {
        // Modified in place: a second reference would cause a copy for every added part.
        guard let last = waitingParts.last?.readableBytes, last < HTTP2Limits.joinedPartBytes else {
            waitingParts.append(ByteBuffer(bytes: bytes))
            return
        }
        _ = waitingParts.modify(waitingParts.index(before: waitingParts.endIndex)) {
            $0.writeBytes(bytes)
        }
    }

    /// Handles the end of the body.
    func finishBody() {
        guard let session else { return }
        switch body {
        case .discarding:
            break
        case .collector(let collected, _):
            body = .discarding
            guard isOpen, let request else { return release() }
            serveRequest()
            func handle() { session.handler.handle(request, body: collected, responder: self) }
            if collected.readableBytes > MemoryBudget.smallBytes {
                decodeInTurn(handle)
            } else {
                handle()
            }
        case .sink(let sink):
            guard !sinkIsBusy, waitingParts.isEmpty else { return }
            complete(sink)
        }
    }

    private func complete(_ sink: any HTTPBodySink) {
        body = .discarding
        serveRequest()
        sink.complete()
    }

    /// Passes one part at a time to the sink. The flow-control window is extended when the sink has
    /// processed it.
    ///
    /// If the sink completes immediately, `whenComplete` calls back before it returns. The loop
    /// then continues without recursion, so that waiting parts do not grow the stack.
    private func feedSink() {
        guard !isFeeding else { return }
        isFeeding = true
        defer { isFeeding = false }
        while !sinkIsBusy, case .sink(let sink) = body {
            guard let part = waitingParts.popFirst() else {
                if requestHasEnded { complete(sink) }
                return
            }
            sinkIsBusy = true
            bytesInSink = part.readableBytes
            sink.receive(part).hop(to: loop.eventLoop).assumeIsolated().whenComplete { _ in
                self.sinkFinishedPart(sink)
            }
        }
    }

    private func sinkFinishedPart(_ sink: any HTTPBodySink) {
        let count = bytesInSink
        sinkIsBusy = false
        bytesInSink = 0
        if let session {
            setHeldBytes(sink.heldBytes)
            consume(count)
            session.flushSoon()
        }
        feedSink()
    }

    private func respondTooLarge(maximum: Int) {
        exceedsLimit = true
        respond(
            status: 413, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: HTTP1ErrorResponse.bodyTooLarge(maximum: maximum).body))
    }
}
