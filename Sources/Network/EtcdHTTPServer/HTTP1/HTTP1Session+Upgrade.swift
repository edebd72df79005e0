//  Upgrades an HTTP/1.1 connection to WebSocket.

import NIOCore

extension HTTP1Session {
    /// Responds to a handshake and replaces this handler by a `WebSocketSession`, which takes over
    /// unsent output and unread input. `exchange` must be the only one.
    func upgrade(_ exchange: HTTP1Exchange, of request: HTTPRequestHead, to plan: WebSocketPlan) {
        guard let context, closing == .no, exchanges.first === exchange else { return }
        if inputEnded {
            // A half-closed client cannot use the WebSocket, but still receives earlier responses.
            exchange.detach()
            exchanges.removeFirst()
            return closeAfterFlush(lingering: false)
        }
        write(for: exchange) {
            $0.writeString(
                WebSocketHandshake.response(to: request.headers, subprotocol: plan.subprotocol))
        }
        exchange.detach()
        exchanges.removeFirst()
        let rest = input
        let session = WebSocketSession(
            loop: loop, memory: info.memory, plan: plan, output: output, isReading: isReading)
        input = ByteBuffer()
        output = ByteBuffer()
        let pipeline = context.pipeline.syncOperations
        do {
            try pipeline.addHandlers([session, session.catcher], position: .after(self))
        } catch {
            return closeNow()
        }
        if holdsRead { context.read() }
        if rest.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(rest)) }
        pipeline.removeHandler(self, promise: nil)
    }
}
