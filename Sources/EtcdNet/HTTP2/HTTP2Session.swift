//  The handler of an HTTP/2 connection. Passes input to libnghttp2, which parses and serialises
//  frames, and sends its output in one buffer per event loop iteration.

import CNGHTTP2
import NIOCore
import RuntimeCore

final class HTTP2Session: ChannelDuplexHandler, ServerConnection, RequestHolder {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    let loop: ListenerLoop
    let handler: any HTTPHandler
    let grpcHandler: (any GRPCServerHandler)?
    let info: ConnectionInfo
    /// The fields of the request whose head is arriving.
    let fields = RequestFields()
    var fieldCheck = HTTP2FieldCheck()
    var fieldAllowance = HeaderBlockLimiter()
    var resets = TokenBucket(
        burst: HTTP2Limits.resetBurst, perSecond: HTTP2Limits.resetsPerSecond)
    var expensiveRequests = TokenBucket.expensiveRequests
    private(set) var context: ChannelHandlerContext?
    /// The libnghttp2 session; freed with this object, never inside one of its callbacks.
    private(set) var session: OpaquePointer?
    /// Open streams, in no particular order.
    private var streams: [HTTP2Stream] = []
    var hasStreams: Bool { !streams.isEmpty }
    /// Held bytes of incomplete requests, counted by the streams (`HTTP2Stream.mayHold`).
    var collectedBytes = 0
    let collectedBytesMax: Int
    /// Held bytes of heads and responses (`HTTP2Stream.expectEnd`, `holdResponse`).
    var streamBytes = 0
    /// Received bytes of bodies. Pings are no progress.
    var progress = 0
    var clientPings: ClientPings
    var serverPings: ServerPings
    var pingTimer: Scheduled<Void>?

    /// Input that waits for the end of the event loop iteration, or of a pause.
    private var input = ByteBuffer()
    private var output = ByteBuffer()
    private var writer: SocketWriter?
    private var isQueuedForFlush = false
    private var isFlushing = false
    private var isClosing = false
    private var isDraining = false
    /// Whether new streams are served: until the client has received the first GOAWAY.
    private var isAdmitting = true
    private var hasFailed = false
    /// The client has sent GOAWAY.
    var clientIsLeaving = false
    private var channelIsWritable = true
    private var holdsRead = false
    /// Ends a pause because of a rate limit.
    private var pause: Scheduled<Void>?
    /// The work of the current turn, which ends with `flush` (`HTTP2Limits.turnWork`).
    var work = 0
    private var isTurnOver: Bool { work >= HTTP2Limits.turnWork }
    /// Whether a part of the input had to wait, so that no more is read.
    private var hasBacklog = false
    /// Streams that have become writable.
    private var writableStreams: [HTTP2Stream] = []

    init(loop: ListenerLoop, handler: any HTTPHandler, info: ConnectionInfo) {
        self.loop = loop
        self.handler = handler
        self.info = info
        grpcHandler = handler.grpcHandler
        let settings = loop.settings.http2
        collectedBytesMax = settings.collectedBytesMax
        clientPings = ClientPings(shortestMilliseconds: settings.clientPingMilliseconds)
        serverPings = ServerPings(settings, now: .now())
        session = HTTP2Library.makeSession(owner: self)
    }

    deinit { nghttp2_session_del(session) }

    // MARK: Channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        channelIsWritable = context.channel.isWritable
        if !info.isTLS { writer = SocketWriter(context.channel) }
        loop.add(self)
        if session == nil { return closeNow() }
        flushSoon()
        startPinging()
        if loop.isDraining { drain() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? ChannelEvent, event == .inputClosed {
            flush()
            closeNow()
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isClosing, !hasFailed else { return }
        serverPings.heard(now: .now())
        var received = unwrapInboundIn(data)
        if input.readableBytes == 0 { input = received } else { input.writeBuffer(&received) }
        flushSoon()
    }

    /// No later handler needs this event.
    func channelReadComplete(context: ChannelHandlerContext) {}

    /// Passes input to libnghttp2 until a rate limit is reached or the turn is over.
    func processInput() {
        guard input.readableBytes > 0 else { return }
        // NIO can reuse its receive buffer only if there is no other reference to it.
        var received = exchange(&input, with: ByteBuffer())
        while received.readableBytes > 0, !isClosing, !hasFailed {
            hasBacklog = pause != nil || isTurnOver
            if hasBacklog { return swap(&received, &input) }
            let taken = received.readWithUnsafeReadableBytes { bytes in
                let count = min(bytes.count, HTTP2Limits.sliceBytes)
                let result = nghttp2_session_mem_recv(
                    session, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), count)
                return (count, result)
            }
            if taken < 0 {
                // libnghttp2 has queued a GOAWAY, unless the client does not speak HTTP/2 at all.
                hasFailed = true
            } else if resets.isExhausted || fieldAllowance.excess.isExhausted
                || expensiveRequests.isExhausted || info.memory.isExceeded(.requests)
            {
                pauseIfNeeded()
            }
        }
    }

    var now: NIODeadline { loop.eventLoop.now }

    private func pauseIfNeeded() {
        let now = now
        let waits = [
            resets.wait(now: now), fieldAllowance.wait(now: now), expensiveRequests.wait(now: now),
            info.memory.isExceeded(.requests) ? HTTP2Limits.requestMemoryWait : nil,
        ].compactMap(\.self)
        guard let wait = waits.max() else { return }
        pause = loop.eventLoop.assumeIsolated().scheduleTask(in: wait) {
            self.pause = nil
            self.flush()
        }
    }

    /// Stops reading requests while the client does not receive its responses.
    func read(context: ChannelHandlerContext) {
        if isClosing {
            // After a half-close, reads on to detect the client's close.
            if isDraining { context.read() }
            return
        }
        holdsRead = !channelIsWritable || pause != nil || hasBacklog
        if !holdsRead { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        channelIsWritable = context.channel.isWritable
        if channelIsWritable {
            if holdsRead { read(context: context) }
            flushSoon()
        }
        context.fireChannelWritabilityChanged()
    }

    // MARK: Output

    func flushSoon() {
        guard !isQueuedForFlush, context != nil else { return }
        isQueuedForFlush = true
        if !isFlushing { loop.flushLater(self) }
    }

    func flush() {
        if isFlushing { return }
        processInput()
        isQueuedForFlush = false
        guard !isClosing, let context else { return }
        isFlushing = true
        while pump(), !isTurnOver {}
        isFlushing = false
        guard !isClosing, self.context != nil else { return }
        loop.unfinished.update(
            self, bytes: collectedBytes + streamBytes + openBlockBytes, progress: progress)
        if holdsRead { read(context: context) }
        defer { work = 0 }
        if isTurnOver, hasBacklog || nghttp2_session_want_write(session) != 0 {
            isQueuedForFlush = true
            return loop.flushAfterPause(self)
        }
        if isQueuedForFlush { loop.flushLater(self) }
        if hasFailed || wantsNothing { closeAfterLastWrite(context) }
    }

    private var wantsNothing: Bool {
        nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0
    }

    /// Collects libnghttp2's output while the channel is writable and the turn lasts. Sends all but
    /// the last part.
    func prepareOutput() {
        while channelIsWritable, !isClosing, output.readableBytes < HTTP2Limits.writtenBytes,
            nghttp2_session_want_write(session) != 0
        {
            var bytes: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &bytes)
            guard count > 0 else {
                if count < 0 { hasFailed = true }
                break
            }
            if output.capacity == 0 { output = loop.takeBuffer() }
            output.writeBytes(UnsafeRawBufferPointer(start: bytes, count: count))
            guard output.readableBytes >= HTTP2Limits.writtenBytes else { continue }
            work += loop.outputWork
            if !isTurnOver { send() }
        }
    }

    /// Sends the output. Returns true if streams were notified that they are writable, and may have
    /// added more.
    private func pump() -> Bool {
        prepareOutput()
        send()
        guard !writableStreams.isEmpty else { return false }
        work += loop.outputWork
        for stream in exchange(&writableStreams, with: []) { stream.clientTookEnough() }
        return true
    }

    private func send() {
        guard output.readableBytes > 0, let context else { return }
        let buffer = exchange(&output, with: ByteBuffer())
        if let writer {
            writer.write(buffer, orQueueIn: context)
        } else {
            context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
        }
        loop.recycle(buffer)
    }

    func becameWritable(_ stream: HTTP2Stream) { writableStreams.append(stream) }

    // MARK: Unfinished requests

    /// The size of an incomplete header block, before whose end no other frame can follow.
    private var openBlockBytes: Int {
        fields.isEmpty ? 0 : min(fieldAllowance.blockBytes, HTTP2Limits.headerListBytes)
    }

    var clientAddress: String { info.remoteAddress }

    var awaitsClient: Bool {
        if isClosing { return true }
        guard channelIsWritable, pause == nil, !hasBacklog else { return false }
        return openBlockBytes > 0 || streams.contains { $0.awaitsClient }
    }

    /// Resets only the streams with unfinished requests, if they are what the connection holds.
    func dropUnfinished() {
        let unfinished = streams.filter { $0.awaitsClient }
        guard !isClosing, openBlockBytes == 0, !unfinished.isEmpty else {
            closeNow()
            return connectionLost()
        }
        for stream in unfinished where stream.session != nil {
            reset(stream, NGHTTP2_ENHANCE_YOUR_CALM)
            // Now, because the reset cannot be sent to a client that does not read.
            streamClosed(stream)
        }
    }

    // MARK: Closing

    /// The acknowledgement proves that the client has received the GOAWAY before this ping.
    static let drainPing: [UInt8] = [1, 0, 0, 0, 0, 0, 0, 0]

    /// Closes the connection with two GOAWAY frames (RFC 9113 6.8). After the first the client
    /// opens no new streams here, and those already in flight are served. With only one they would
    /// be lost, and clients do not retry a write with an unknown result.
    func drain() {
        guard !isDraining, !isClosing else { return }
        isDraining = true
        nghttp2_submit_shutdown_notice(session)
        // Otherwise libnghttp2 would send the ping before the GOAWAY.
        flush()
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), Self.drainPing)
        flushSoon()
        let limit = TimeAmount.milliseconds(HTTPServerLimits.drainNoticeMilliseconds)
        loop.eventLoop.assumeIsolated().scheduleTask(in: limit) { [weak self] in
            self?.stopAdmitting()
        }
    }

    func stopAdmitting() {
        guard isDraining, isAdmitting, !isClosing else { return }
        isAdmitting = false
        let last = nghttp2_session_get_last_proc_stream_id(session)
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), last, NGHTTP2_NO_ERROR.rawValue, nil, 0)
        flushSoon()
    }

    func closeNow() {
        guard let context else { return }
        isClosing = true
        context.close(promise: nil)
    }

    private func closeAfterLastWrite(_ context: ChannelHandlerContext) {
        isClosing = true
        let isFault = hasFailed || !isDraining && !clientIsLeaving
        let written = context.eventLoop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenComplete { _ in
            if isFault {
                self.linger()
            } else if self.isDraining {
                self.closeOutput()
            } else {
                self.closeNow()
            }
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: written)
    }

    /// Half-closes first: closing immediately could reset the connection, and the client could lose
    /// the last responses.
    private func closeOutput() {
        guard let context else { return }
        context.close(mode: .output, promise: nil)
        let delay = TimeAmount.milliseconds(HTTPServerLimits.lingerMilliseconds)
        loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in self?.closeNow() }
    }

    /// Releases everything but the channel, which is closed later without being read. A client that
    /// deliberately violates the protocol would otherwise reconnect immediately, at the expense of
    /// other clients of this event loop.
    private func linger() {
        guard let context, loop.linger(context.channel) else { return closeNow() }
        connectionLost()
    }

    func connectionLost() {
        guard context != nil else { return }
        context = nil
        isClosing = true
        pingTimer?.cancel()
        pingTimer = nil
        pause?.cancel()
        pause = nil
        input = ByteBuffer()
        loop.remove(self)
        loop.unfinished.update(self, bytes: 0, progress: progress)
        while let stream = streams.last {
            remove(stream)
            stream.close()
        }
        writableStreams = []
        output = ByteBuffer()
    }

    // MARK: Streams

    func add(_ stream: HTTP2Stream) {
        stream.position = streams.count
        streams.append(stream)
        nghttp2_session_set_stream_user_data(
            session, stream.id, Unmanaged.passUnretained(stream).toOpaque())
    }

    func remove(_ stream: HTTP2Stream) {
        nghttp2_session_set_stream_user_data(session, stream.id, nil)
        streams.swapAt(stream.position, streams.count - 1)
        streams[stream.position].position = stream.position
        streams.removeLast()
    }
}
