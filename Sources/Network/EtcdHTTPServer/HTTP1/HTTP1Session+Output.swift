//  The output of an HTTP/1.1 connection: responses in the order of the requests.

import NIOCore

extension HTTP1Session {
    func isWritable(_ exchange: HTTP1Exchange) -> Bool {
        guard exchanges.first === exchange else {
            return exchange.held.readableBytes < memory.highWater
        }
        return channelIsWritable && !isOutputFull
    }

    /// Appends to the output, or to `held` if earlier responses have not ended.
    func write(for exchange: HTTP1Exchange, _ body: (inout ByteBuffer) -> Void) {
        guard exchanges.first === exchange else {
            body(&exchange.held)
            return countOutput()
        }
        // Moved out of `self` to avoid exclusivity checks and a copy on write.
        var buffer = output.capacity == 0 ? loop.takeBuffer() : output
        output = ByteBuffer()
        body(&buffer)
        output = buffer
        flushSoon()
    }

    /// Writes a large part to the channel without copying it.
    func writeLarge(_ part: ByteBuffer, for exchange: HTTP1Exchange) {
        guard exchanges.first === exchange else {
            exchange.held.writeImmutableBuffer(part)
            return countOutput()
        }
        writeLarge(part)
    }

    // MARK: Order of responses

    /// Whether the response of `exchange` must announce that the connection closes.
    func mustClose(after exchange: HTTP1Exchange) -> Bool {
        (isDraining && exchanges.last === exchange && waitingHead == nil)
            || leavesTooMuchUnread(after: exchange)
    }

    /// Called when a streamed response starts. Closes the connection if the client has half-closed
    /// it, because a client that has disconnected looks the same.
    func exchangeStarted() {
        if inputEnded { closeNow() }
    }

    func exchangeEnded(_ exchange: HTTP1Exchange) {
        guard exchanges.first === exchange else { return }
        while let front = exchanges.first, front.isDone {
            exchanges.removeFirst()
            if front.state == .aborted {
                flush()
                closeNow()
                return
            }
            if front.closesConnection {
                closeAfterFlush(lingering: front.lingers || hasUnreadInput)
                return
            }
            if exchanges.isEmpty { respondedBeforeEndOfBody(keepAlive: front.keepAlive) }
            sendHeldOutputOfFirst()
        }
        if exchanges.isEmpty {
            hasExclusive = false
            // The response head may have been sent before reading stopped, without announcing the
            // close.
            if case .stopped = phase { closeAfterFlush(lingering: true) }
        }
        process()
    }

    private var hasUnreadInput: Bool {
        if case .body = phase { return true }
        return input.readableBytes > 0 || holdsRead
    }

    private func sendHeldOutputOfFirst() {
        guard let next = exchanges.first, next.held.readableBytes > 0 else { return }
        let held = next.held
        next.held = ByteBuffer()
        if held.readableBytes <= HTTPServerLimits.copiedBodyMax {
            write(for: next) { $0.writeImmutableBuffer(held) }
        } else {
            writeLarge(held, for: next)
            if !next.isDone, channelIsWritable { next.onWritable?() }
        }
    }
}
