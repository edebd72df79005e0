//  The handler of an HTTP/2 connection. Passes input to libnghttp2, which parses and serialises
//  frames, and sends its output in one buffer per event loop iteration.

import CNGHTTP2
import EtcdNet
import NIOCore
import RuntimeCore

final class HTTP2Session: ChannelDuplexHandler, ServerConnection, RequestHolder {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The phases of a connection. A connection only moves down this list, and may skip phases.
    private enum Phase: Comparable {
        case serving
        /// The client has sent GOAWAY. The connection closes with its last stream.
        case clientLeaving
        /// The server has sent the first GOAWAY of a graceful shutdown, and still accepts streams.
        case announcingShutdown
        /// The server has sent the second GOAWAY. The connection closes with its last stream.
        case draining
        /// libnghttp2 has reported an error. Input is ignored, and the GOAWAY is yet to be sent.
        case failed
        /// The last stream of a graceful shutdown has ended. The server closes its sending side
        /// after the last write, and discards input until the client closes, too.
        case halfClosing
        /// Nothing more is read or written, although the channel may still be open.
        case closed
    }

    /// Whether received bytes are passed to libnghttp2. The socket is read only while they are.
    private enum InputState: Equatable {
        case flowing
        /// The work budget is spent. The rest waits until other connections have been served.
        case yielding
        /// The client has exceeded the rate limit of large header blocks, until `pauseTimer` fires.
        case paused
    }

    private enum FlushState {
        case idle
        /// The `ListenerLoop` or its `TurnQueue` will call `flush`.
        case scheduled
        /// `flush` is running, and schedules itself again if more output is queued meanwhile.
        case running(mustRepeat: Bool)
    }

    let loop: ListenerLoop
    let handler: any HTTPHandler
    let grpcHandler: (any GRPCServerHandler)?
    let info: ConnectionInfo
    let memory: ConnectionMemory
    /// The fields of the request whose head is arriving.
    let fields = RequestFields()
    var fieldCheck = HTTP2FieldCheck()
    var headerLimiter = HeaderBlockLimiter()
    private(set) var context: ChannelHandlerContext?
    /// The libnghttp2 session; freed with this object, never inside one of its callbacks.
    private(set) var session: OpaquePointer?
    /// Open streams, in no particular order.
    private(set) var streams: [HTTP2Stream] = []
    var hasStreams: Bool { !streams.isEmpty }
    /// The number of streams whose requests are unfinished (`HTTP2Stream.isUnfinished`).
    var unfinishedStreams = 0
    var windows: HTTP2Windows
    /// The total of received body bytes. It measures the progress of unfinished requests, so pings
    /// and other frames do not count.
    var receivedBodyBytes = 0
    /// Processed bytes that have not been returned to the connection's flow-control window.
    var withheldWindowBytes = 0
    var clientPings: ClientPings
    var serverPings: ServerPings
    var pingTimer: TimerQueue.Timer?

    /// Input that waits for the end of the event loop iteration, or of a pause.
    private var input = ByteBuffer()
    private var output = ByteBuffer()
    /// The size at which `output` is sent. It is fixed for each buffer, because one that became
    /// full without spending work would leave the remaining output unscheduled.
    private var writtenBytes = HTTP2Limits.writtenBytes
    private var writer: SocketWriter?
    /// The memory of the output that waits in the channel and in the kernel, and that of an
    /// incomplete header block.
    private var queuedBytes = 0 {
        didSet { memory.outputBytes += queuedBytes - oldValue }
    }
    private var blockBytes = 0 {
        didSet { memory.heldBytes += blockBytes - oldValue }
    }
    private var phase = Phase.serving
    private var inputState = InputState.flowing
    private var flushState = FlushState.idle
    /// Whether the channel has asked for a read that was not passed on.
    private var holdsRead = false
    private var pauseTimer: Scheduled<Void>?
    /// The work since the end of the last `flush`, in the units of `HTTP2Limits.workBudget`.
    var work = 0
    /// Streams that have become writable.
    private var writableStreams: [HTTP2Stream] = []

    init(loop: ListenerLoop, handler: any HTTPHandler, info: ConnectionInfo) {
        self.loop = loop
        self.handler = handler
        self.info = info
        grpcHandler = handler.grpcHandler
        let settings = loop.settings.http2
        memory = ConnectionMemory(info.memory)
        windows = HTTP2Windows(openedAt: loop.eventLoop.now)
        clientPings = ClientPings(shortestMilliseconds: settings.clientPingMilliseconds)
        serverPings = ServerPings(settings, now: .now())
        session = HTTP2ServerLibrary.makeSession(owner: self)
    }

    deinit { nghttp2_session_del(session) }

    private var acceptsInput: Bool { phase < .failed }
    private var isClosing: Bool { phase >= .halfClosing }
    private var isBudgetSpent: Bool { work >= HTTP2Limits.workBudget }
    private var channelIsWritable: Bool { context?.channel.isWritable ?? false }

    private func advance(to next: Phase) { phase = max(phase, next) }

    // MARK: Channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if !info.isTLS { writer = SocketWriter(context.channel) }
        loop.charge(ConnectionMemory.http2Bytes, to: info.memory, untilCloseOf: context.channel)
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
        guard acceptsInput else { return }
        serverPings.inputReceived(now: .now())
        var received = unwrapInboundIn(data)
        if input.readableBytes == 0 { input = received } else { input.writeBuffer(&received) }
        flushSoon()
    }

    /// Does not pass the event on, because no later handler needs it.
    func channelReadComplete(context: ChannelHandlerContext) {}

    /// Passes input to libnghttp2 until a pause begins or the work budget is spent.
    func processInput() {
        guard input.readableBytes > 0 else { return }
        // NIO can reuse its receive buffer only if there is no other reference to it.
        var received = exchange(&input, with: ByteBuffer())
        let end = received.readableBytes > HTTP2Limits.sliceBytes ? now + TurnQueue.turnTime : nil
        while received.readableBytes > 0, acceptsInput {
            if inputState != .paused { inputState = isBudgetSpent ? .yielding : .flowing }
            guard inputState == .flowing else { return swap(&received, &input) }
            let taken = received.readWithUnsafeReadableBytes { bytes in
                let count = min(bytes.count, HTTP2Limits.sliceBytes)
                let result = nghttp2_session_mem_recv(
                    session, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), count)
                return (count, result)
            }
            if let end, now >= end { work += HTTP2Limits.workBudget }
            if taken < 0 {
                // libnghttp2 has queued a GOAWAY, unless the client does not speak HTTP/2 at all.
                advance(to: .failed)
            } else if headerLimiter.isExhausted {
                pauseIfNeeded()
            }
        }
    }

    var now: NIODeadline { loop.eventLoop.now }

    private func pauseIfNeeded() {
        guard let wait = headerLimiter.wait(now: now) else { return }
        inputState = .paused
        pauseTimer = loop.eventLoop.assumeIsolated().scheduleTask(in: wait) {
            self.inputState = .flowing
            self.flush()
        }
    }

    /// Stops reading requests while the client does not receive its responses.
    func read(context: ChannelHandlerContext) {
        if isClosing {
            // After a half-close, reads on to detect the client's close.
            if phase == .halfClosing { context.read() }
            return
        }
        // The input of several reads collects only while the connection waits for a turn.
        let hasBacklog = input.readableBytes > 2 * loop.settings.readBytesMax
        holdsRead = !channelIsWritable || inputState != .flowing || hasBacklog
        if !holdsRead { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if channelIsWritable {
            queuedBytes = 0
            if holdsRead { read(context: context) }
            flushSoon()
        }
        context.fireChannelWritabilityChanged()
    }

    // MARK: Output

    /// Schedules `flush` for the end of this event loop iteration.
    func flushSoon() {
        guard context != nil else { return }
        switch flushState {
        case .idle:
            flushState = .scheduled
            loop.flushLater(self)
        case .scheduled: break
        case .running: flushState = .running(mustRepeat: true)
        }
    }

    /// Processes input and sends output until both are exhausted or the work budget is spent.
    func flush() {
        if case .running = flushState { return }
        processInput()
        guard !isClosing, let context else { return }
        flushState = .running(mustRepeat: false)
        while sendOutput(), !isBudgetSpent {}
        let endState = exchange(&flushState, with: .idle)
        guard !isClosing else { return }
        blockBytes = openBlockBytes
        loop.unfinished.update(
            self, hasRequests: unfinishedStreams > 0 || blockBytes > 0,
            receivedBytes: receivedBodyBytes)
        if holdsRead { read(context: context) }
        defer { work = 0 }
        if isBudgetSpent, inputState == .yielding || nghttp2_session_want_write(session) != 0 {
            flushState = .scheduled
            return loop.turns.append { self.flush() }
        }
        if case .running(mustRepeat: true) = endState { flushSoon() }
        if phase == .failed || wantsNothing { closeAfterLastWrite(context) }
    }

    private var wantsNothing: Bool {
        nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0
    }

    /// Collects libnghttp2's output while the channel is writable and the work budget lasts. Sends
    /// the output whenever it fills a buffer, and leaves the last part for `flush`.
    func prepareOutput() {
        while channelIsWritable, !isClosing, !isOutputFull,
            nghttp2_session_want_write(session) != 0
        {
            var bytes: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &bytes)
            guard count > 0 else {
                if count < 0 { advance(to: .failed) }
                break
            }
            if output.capacity == 0 {
                output = loop.takeBuffer()
                let isScarce = memory.client.budget.isScarce(.responses)
                writtenBytes = isScarce ? HTTP2Limits.scarceWrittenBytes : HTTP2Limits.writtenBytes
            }
            output.writeBytes(UnsafeRawBufferPointer(start: bytes, count: count))
            guard isOutputFull else { continue }
            work += HTTP2Limits.outputWork
            if !isBudgetSpent { send() }
        }
    }

    private var isOutputFull: Bool { output.readableBytes >= writtenBytes }

    /// Sends the output. Returns true if streams were notified that they are writable, and may have
    /// added more.
    private func sendOutput() -> Bool {
        prepareOutput()
        send()
        guard !writableStreams.isEmpty else { return false }
        work += HTTP2Limits.outputWork
        for stream in exchange(&writableStreams, with: []) { stream.becameWritable() }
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
        memory.transferredBytes += buffer.readableBytes
        if channelIsWritable {
            loop.recycle(buffer)
        } else {
            queuedBytes += buffer.capacity + TCPOptions.unsentBytesMax
        }
    }

    func becameWritable(_ stream: HTTP2Stream) { writableStreams.append(stream) }

    // MARK: Unfinished requests

    /// The size of the header block that is still arriving; 0 if there is none. HTTP/2 permits no
    /// other frame before the end of that block.
    private var openBlockBytes: Int {
        fields.isEmpty ? 0 : min(headerLimiter.blockBytes, HTTP2Library.headerListBytes)
    }

    var clientAddress: String { info.remoteAddress }

    var awaitsClient: Bool {
        if isClosing { return true }
        guard channelIsWritable, inputState == .flowing, withheldWindowBytes == 0 else {
            return false
        }
        return openBlockBytes > 0 || streams.contains { $0.awaitsClient }
    }

    var idleChannel: (any Channel)? {
        let isIdle = !hasStreams || awaitsClient || streams.contains { $0.hasUnsentOutput }
        return isIdle && loop.settings.admitsStrangers ? context?.channel : nil
    }

    func checkProgress() -> Bool {
        guard let context else { return false }
        let awaitsClient =
            !channelIsWritable || unfinishedStreams > 0 && awaitsClient
            || info.memory.bytes(of: .responses) > 0 && streams.contains { $0.hasUnsentOutput }
        memory.checkProgress(of: context.channel, awaitsClient: awaitsClient)
        // The progress of other streams must not keep the memory of stalled uploads.
        if info.memory.bytes(of: .requests) > 0, self.awaitsClient {
            let stalled = streams.reduce(0) { $0 + $1.checkUpload() }
            if stalled > info.memory.bytes(of: .requests) / 2 { info.memory.isStalled = true }
        }
        return info.memory.isStalled
    }

    /// Resets the streams whose requests are unfinished. Closes the whole connection if there are
    /// no such streams, or if a header block is incomplete.
    func dropUnfinished() {
        let unfinished = streams.filter { $0.awaitsClient }
        guard !isClosing, openBlockBytes == 0, !unfinished.isEmpty else {
            closeNow()
            return connectionLost()
        }
        for stream in unfinished where stream.session != nil {
            // Clients may retry a refused request, and gRPC reports it as UNAVAILABLE.
            let error = stream.isUnserved ? NGHTTP2_REFUSED_STREAM : NGHTTP2_ENHANCE_YOUR_CALM
            // A complete response stays valid only after NO_ERROR (RFC 9113 8.1).
            reset(stream, stream.isDiscardingRest ? NGHTTP2_NO_ERROR : error)
            // Releases the stream now, because a client that does not read never gets the reset.
            streamClosed(stream)
        }
    }

    // MARK: Closing

    /// The payload of the ping that follows the first GOAWAY. Its acknowledgement proves that the
    /// client has received the GOAWAY.
    static let drainPing: [UInt8] = [1, 0, 0, 0, 0, 0, 0, 0]

    /// Closes the connection gracefully, with two GOAWAY frames (RFC 9113 6.8). After the first
    /// frame the client opens no new streams, and the requests that are already on their way are
    /// still served. With a single GOAWAY those requests would be lost, and clients do not retry a
    /// write whose result is unknown.
    func drain() {
        guard phase < .announcingShutdown else { return }
        advance(to: .announcingShutdown)
        for stream in streams where stream.isDiscardingRest { reset(stream, NGHTTP2_NO_ERROR) }
        nghttp2_submit_shutdown_notice(session)
        // Otherwise libnghttp2 would send the ping before the GOAWAY.
        flush()
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), Self.drainPing)
        flushSoon()
        let limit = TimeAmount.milliseconds(HTTPServerLimits.drainNoticeMilliseconds)
        loop.timers.schedule(at: now + limit) { [weak self] in self?.stopAdmitting() }
    }

    /// Sends the second GOAWAY of `drain`, after which new streams are ignored.
    func stopAdmitting() {
        guard phase == .announcingShutdown else { return }
        advance(to: .draining)
        let last = nghttp2_session_get_last_proc_stream_id(session)
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), last, NGHTTP2_NO_ERROR.rawValue, nil, 0)
        flushSoon()
    }

    func goAwayReceived() { advance(to: .clientLeaving) }

    func closeNow() {
        guard let context else { return }
        advance(to: .closed)
        context.close(promise: nil)
    }

    private func closeAfterLastWrite(_ context: ChannelHandlerContext) {
        let close: () -> Void
        switch phase {
        case .announcingShutdown, .draining:
            advance(to: .halfClosing)
            close = closeOutput
        case .clientLeaving:
            advance(to: .closed)
            close = closeNow
        default:
            // While serving, libnghttp2 ends a session only for an error of the client.
            advance(to: .closed)
            close = linger
        }
        let written = context.eventLoop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenComplete { _ in close() }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: written)
    }

    /// Half-closes first: closing immediately could reset the connection, and the client could lose
    /// the last responses.
    private func closeOutput() {
        guard let context else { return }
        context.close(mode: .output, promise: nil)
        let delay = TimeAmount.milliseconds(HTTPServerLimits.lingerMilliseconds)
        loop.timers.schedule(at: now + delay) { [weak self] in self?.closeNow() }
    }

    /// Releases everything but the channel, which is no longer read and is closed after a delay.
    /// Without the delay, a client that deliberately violates the protocol would reconnect
    /// immediately, at the expense of the other clients of this event loop.
    private func linger() {
        guard let context, loop.linger(context.channel) else { return closeNow() }
        connectionLost()
    }

    func connectionLost() {
        guard context != nil else { return }
        context = nil
        advance(to: .closed)
        loop.timers.cancel(pingTimer.take())
        pauseTimer?.cancel()
        pauseTimer = nil
        input = ByteBuffer()
        loop.remove(self)
        loop.unfinished.update(self, hasRequests: false, receivedBytes: receivedBodyBytes)
        windows.credit = nil
        queuedBytes = 0
        blockBytes = 0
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
        stream.countRequest()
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
