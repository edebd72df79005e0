//  Passes the requests of an HTTP/2 connection to the streams that serve them.

import CNGHTTP2
import NIOCore
import RuntimeCore

extension HTTP2Session {
    func fieldReceived(_ name: RequestFields.Text, _ value: RequestFields.Text, isRequest: Bool) {
        guard headerLimiter.admits(name.bytes.count + value.bytes.count, now: now) else {
            return isRequest ? fields.stop() : fieldCheck.stop()
        }
        fieldCheck.add(name: name.bytes, value: value.bytes)
        if isRequest { fields.add(name: name, value: value) }
    }

    /// Creates the stream of a request whose fields are complete. Most requests are gRPC calls.
    func headersComplete(_ id: Int32, endsStream: Bool) {
        defer { fields.removeAll() }
        guard fieldCheck.isValid(endsStream: endsStream) else {
            return reset(id, NGHTTP2_PROTOCOL_ERROR)
        }
        if let grpcHandler, !fields.isTooLarge, fields.isGRPC, admitsCall {
            let stream = GRPCServerStream(id: id, session: self)
            stream.remainingLength = fieldCheck.statedLength
            add(stream)
            grpcHandler.begin(stream, fields: fields)
            if endsStream { stream.endRequest() }
        } else {
            let exchange = HTTP2Exchange(id: id, session: self, fields: copiedFields())
            exchange.remainingLength = fieldCheck.statedLength
            add(exchange)
            exchange.requestHasEnded = endsStream
            let before = streamBytes
            exchange.begin(endsStream: endsStream)
            // Long responses spend the work budget, so that the limit of memory applies in time.
            work += max(0, streamBytes - before) * HTTP2Limits.outputWork / HTTP2Limits.writtenBytes
        }
    }

    /// Whether the arriving gRPC call passes the check of origins. A call from a web page that is
    /// not allowed is treated as a plain HTTP request, and is rejected as such.
    private var admitsCall: Bool {
        guard fields.value(of: "origin") != nil else { return true }
        guard let head = copiedFields().head(info) else { return false }
        return loop.settings.origins.rejection(of: head) == nil
    }

    private func copiedFields() -> HTTP2RequestFields {
        var copy = HTTP2RequestFields(isTooLarge: fields.isTooLarge)
        fields.forEach { name, value in copy.add(name: name, value: value) }
        return copy
    }

    /// Handles a part of a body; `stream` is `nil` if it has been closed.
    func received(
        _ bytes: UnsafeRawBufferPointer, streamID: Int32, _ stream: HTTP2Stream?,
        endsStream: Bool
    ) {
        guard let stream, !stream.isRejected else { return consume(bytes.count, streamID) }
        guard stream.accepts(bytes.count) else {
            consume(bytes.count, streamID)
            return reject(stream)
        }
        receivedBodyBytes += bytes.count
        stream.requestIsEnding = endsStream
        stream.received(bytes)
    }

    /// Validates the trailers of a request, which are otherwise ignored.
    func trailersComplete(_ stream: HTTP2Stream, endsStream: Bool) {
        guard fieldCheck.isValid(endsStream: endsStream) else { return reject(stream) }
        bodyComplete(stream)
    }

    /// Handles the end of a request body.
    func bodyComplete(_ stream: HTTP2Stream) {
        guard !stream.isRejected else { return }
        let isComplete = stream.remainingLength ?? 0 == 0
        if isComplete || stream.isDiscardingRest { stream.endRequest() } else { reject(stream) }
    }

    /// Returns `count` bytes to the flow-control windows of the stream and the connection.
    func consume(_ count: Int, _ streamID: Int32) {
        guard context != nil else { return }
        nghttp2_session_consume_stream(session, streamID, count)
        extendWindow(by: count)
    }

    /// Extends the connection's flow-control window, but not while the client's requests in
    /// execution exceed their memory limit. Reading continues meanwhile, because the client may
    /// acknowledge responses or cancel requests.
    private func extendWindow(by count: Int) {
        guard count > 0, context != nil else { return }
        guard info.memory.isExceeded(.requests) else {
            nghttp2_session_consume_connection(session, count)
            return
        }
        let isWaiting = withheldWindowBytes > 0
        withheldWindowBytes += count
        if isWaiting { return }
        let owner = NIOLoopBound(self, eventLoop: loop.eventLoop)
        info.memory.whenRequestsFit { owner.eventLoop.execute { owner.value.releaseWindow() } }
    }

    private func releaseWindow() {
        extendWindow(by: exchange(&withheldWindowBytes, with: 0))
        flushSoon()
    }

    func streamClosed(_ stream: HTTP2Stream) {
        remove(stream)
        // Returns unprocessed bytes to the connection's flow-control window, which would stay
        // reduced.
        extendWindow(by: stream.abandonedBytes)
        stream.close()
    }
}
