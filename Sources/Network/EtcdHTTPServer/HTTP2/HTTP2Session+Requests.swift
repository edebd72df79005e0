//  Passes the requests of an HTTP/2 connection to the streams that serve them.

import CNGHTTP2
import EtcdNet
import NIOCore
import RuntimeCore

/// The state by which a connection chooses its flow-control windows.
struct HTTP2Windows {
    let openedAt: NIODeadline
    /// The time until the client acknowledged the first SETTINGS frame.
    var roundTrip: TimeAmount?
    /// Whether new streams begin with the window of the connection, not with the narrow one.
    var isWide = false
    /// Set while `isWide`, and for as long as the connection has more than the default window.
    var credit: MemoryBudget.WideWindow?

    /// The window of the connection.
    var bytes: Int32 { credit.map { Int32($0.bytes) } ?? HTTP2Library.window }
}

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
            let before = memory.outputBytes
            exchange.begin(endsStream: endsStream)
            // Long responses spend the work budget, so that the limit of memory applies in time.
            work +=
                max(0, memory.outputBytes - before) * HTTP2Limits.outputWork
                / HTTP2Limits.writtenBytes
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
        memory.transferredBytes += bytes.count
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
    /// execution exceed their limit. Reading continues meanwhile, because the client may
    /// acknowledge responses or cancel requests.
    func extendWindow(by count: Int) {
        guard count > 0, context != nil else { return }
        guard info.memory.executesTooMuch else {
            nghttp2_session_consume_connection(session, count)
            return
        }
        let isWaiting = withheldWindowBytes > 0
        withheldWindowBytes += count
        if isWaiting { return }
        let owner = NIOLoopBound(self, eventLoop: loop.eventLoop)
        info.memory.whenRequestsFit { owner.eventLoop.execute { owner.value.releaseWindow() } }
    }

    /// Returns `count` bytes to the flow-control window of one stream only.
    func extendWindow(of streamID: Int32, by count: Int) {
        nghttp2_session_consume_stream(session, streamID, count)
        flushSoon()
    }

    /// Chooses the flow-control window of new streams, after a large request has begun.
    ///
    /// With the narrow window, a large request cannot arrive before its memory is reserved, but
    /// takes one more round trip. So a connection gets the wide window after its first large
    /// request, and keeps it until a request has to wait.
    func chooseWindow(isWide: Bool) {
        let budget = loop.settings.budget
        guard isWide != windows.isWide, !isWide || !budget.isScarce(.requests) else { return }
        if isWide {
            windows.credit =
                windows.credit
                ?? HTTP2Library.wideWindow(roundTrip: windows.roundTrip ?? .zero, in: budget)
            guard windows.credit != nil else { return }
            HTTP2Library.widenWindow(of: 0, to: windows.bytes, in: session)
        } else if windows.bytes == HTTP2Library.window {
            windows.credit = nil
        }
        windows.isWide = isWide
        var setting = nghttp2_settings_entry(
            settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue),
            value: UInt32(isWide ? windows.bytes : HTTP2Library.narrowWindow))
        nghttp2_submit_settings(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), &setting, 1)
    }

    /// Sends the window updates that a narrower window has made due. libnghttp2 does that by
    /// itself only since 1.48.
    func settingsAcknowledged() {
        windows.roundTrip = windows.roundTrip ?? now - windows.openedAt
        for stream in streams { extendWindow(of: stream.id, by: 0) }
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
