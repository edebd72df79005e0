//  An outgoing HTTP/2 connection for gRPC calls: a libnghttp2 client session in a channel handler.

import CNGHTTP2
import EtcdNet
import EtcdTLS
package import NIOCore
package import NIOHTTP1
package import RuntimeCore

/// Timeouts and limits of one connection.
package struct GRPCClientSettings: Sendable {
    /// The time limit from the start of connecting to the server's SETTINGS frame, including the
    /// TLS handshake.
    package var dialTimeout = TimeAmount.seconds(2)
    /// Time without input, while a call is open, after which a PING is sent; `nil` for never.
    package var keepAlive: TimeAmount?
    package var keepAliveTimeout = TimeAmount.seconds(6)
    /// Whether to send PINGs while no call is open, too.
    package var pingsWithoutCalls = false
    /// The longest accepted message.
    package var messageBytesMax = Int(Int32.max)
    /// The budget for which long responses wait before they arrive; `nil` if they never wait.
    package var budget: MemoryBudget?
    /// Selects the proxy through which connections are tunnelled.
    package var proxies = HTTPProxyChoice.ofProcess

    package init() {}
}

/// An HTTP/2 connection to a gRPC server, which carries any number of calls. Use on its event loop
/// only.
package final class GRPCClientConnection: ChannelInboundHandler {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    /// The size at which collected output is written to the channel.
    private static let writtenBytes = 256 << 10

    private let address: HTTPClientAddress
    private let settings: GRPCClientSettings
    let loop: any EventLoop
    private let dialDeadline: NIODeadline
    private var context: ChannelHandlerContext?
    /// The libnghttp2 session. Freed with this object, never inside one of its callbacks.
    private var session: OpaquePointer?
    private var calls: [Int32: GRPCClientCall] = [:]
    /// Completed by the server's SETTINGS frame.
    private var ready: EventLoopPromise<NIOLoopBound<GRPCClientConnection>>?
    private var timer: Scheduled<Void>?
    /// When the server has last sent anything.
    package private(set) var lastReceived = NIODeadline.now()
    private var begunAt: NIODeadline?
    /// The time until the server's SETTINGS frame arrived, which is one or two round trips.
    private(set) var roundTrip = TimeAmount.zero
    private var isReading = false
    private var isFlushing = false
    private var isQueuedForFlush = false
    /// Whether the connection takes no new calls, because the server has sent GOAWAY or
    /// `startDraining` was called.
    private var isDraining = false
    private var status: GRPCStatus?

    init(
        _ address: HTTPClientAddress, _ settings: GRPCClientSettings, loop: any EventLoop,
        dialDeadline: NIODeadline,
        ready: EventLoopPromise<NIOLoopBound<GRPCClientConnection>>
    ) {
        self.address = address
        self.settings = settings
        self.loop = loop
        self.ready = ready
        self.dialDeadline = dialDeadline
        session = HTTP2ClientLibrary.makeSession(
            owner: self,
            streamWindow: settings.budget == nil
                ? HTTP2Library.distantWindow : HTTP2Library.narrowWindow)
        // Only the windows of the calls limit the memory.
        if session != nil {
            HTTP2Library.widenWindow(of: 0, to: HTTP2Library.distantWindow, in: session)
        }
    }

    deinit { nghttp2_session_del(session) }

    /// Whether new calls are possible.
    package var isUsable: Bool { context != nil && status == nil && !isDraining }

    /// Whether a new call would begin at once, without waiting for the server's limit of streams.
    package var hasRoom: Bool {
        isUsable
            && calls.count
                < nghttp2_session_get_remote_settings(
                    session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS)
    }

    package var hasCalls: Bool { !calls.isEmpty }

    // MARK: Calls

    /// Begins a call. Its receiver is not called before this function returns.
    ///
    /// - Parameters:
    ///   - path: such as `/etcdserverpb.KV/Range`.
    ///   - timeout: for the whole call, also sent to the server; `nil` for none.
    ///   - client: the account of the client to which the responses are forwarded, if any.
    package func begin(
        _ path: String, metadata: HTTPHeaders, timeout: TimeAmount?,
        client: ClientMemory? = nil, receiver: any GRPCClientCallDelegate
    ) -> GRPCClientCall {
        var id: Int32 = -1
        if isUsable {
            var provider = nghttp2_data_provider()
            provider.read_callback = HTTP2ClientLibrary.supplyBody
            var block = fields(path, metadata, timeout)
            block.withFields { fields, count in
                id = nghttp2_submit_request(session, nil, fields, count, &provider, nil)
            }
        }
        let call = GRPCClientCall(
            self, id: id, messageBytesMax: settings.messageBytesMax, receiver: receiver)
        guard id > 0 else {
            let status = status ?? lost("takes no more calls")
            loop.assumeIsolated().execute { call.closed(reset: 0, connectionStatus: status) }
            return call
        }
        call.memory = client ?? settings.budget.map { ClientMemory(client: "", budget: $0) }
        call.isForwarded = client != nil
        calls[id] = call
        if let timeout {
            call.timer = loop.assumeIsolated().scheduleTask(in: timeout) { [weak call] in
                call?.abort(.deadlineExceeded)
            }
        }
        flushSoon()
        return call
    }

    /// The value of `:authority`. For a unix socket it is the name of the socket file, as with
    /// etcd's client.
    private var authority: String {
        guard case .unix(let path, _) = address, let name = path.split(separator: "/").last,
            name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-._:".contains($0)) })
        else { return address.hostHeader }
        return String(name)
    }

    private func fields(_ path: String, _ metadata: HTTPHeaders, _ timeout: TimeAmount?)
        -> HTTP2FieldBlock
    {
        var block = HTTP2FieldBlock()
        block.add(name: ":method", value: "POST")
        block.add(name: ":scheme", value: address.secureHost == nil ? "http" : "https")
        block.add(name: ":path", value: path)
        block.add(name: ":authority", value: authority)
        block.add(name: "content-type", value: "application/grpc")
        block.add(name: "te", value: "trailers")
        block.add(name: "user-agent", value: "etcd-swift")
        if let timeout {
            // gRPC's format: at most eight digits and a unit.
            let milliseconds = min(max(1, timeout.nanoseconds / 1_000_000), 1 << 42)
            let text =
                milliseconds < 100_000_000 ? "\(milliseconds)m" : "\(milliseconds / 60_000 + 1)M"
            block.add(name: "grpc-timeout", value: text)
        }
        block.add(metadata)
        return block
    }

    func outputChanged(_ id: Int32, resumes: Bool) {
        if resumes { nghttp2_session_resume_data(session, id) }
        flushSoon()
    }

    /// Extends the flow-control window of one call.
    func consume(_ count: Int, _ id: Int32) {
        nghttp2_session_consume_stream(session, id, count)
        flushSoon()
    }

    func widenWindow(of id: Int32, to bytes: Int) {
        HTTP2Library.widenWindow(of: id, to: Int32(bytes), in: session)
        flushSoon()
    }

    func reset(_ id: Int32) {
        nghttp2_submit_rst_stream(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), id, NGHTTP2_CANCEL.rawValue)
        flushSoon()
    }

    /// Accepts no further calls, and closes when the open ones have ended.
    package func startDraining() {
        isDraining = true
        flushSoon()
    }

    /// Ends the connection; calls that are open fail.
    package func close() { end(GRPCStatus.canceled) }

    // MARK: libnghttp2 callbacks

    func call(_ id: Int32) -> GRPCClientCall? { calls[id] }

    func streamClosed(_ id: Int32, code: UInt32) {
        calls.removeValue(forKey: id)?.closed(reset: code, connectionStatus: status)
    }

    func settingsReceived() {
        if ready != nil, let begunAt { roundTrip = loop.now - begunAt }
        ready?.succeed(NIOLoopBound(self, eventLoop: loop))
        ready = nil
    }

    func drain() { isDraining = true }

    // MARK: Channel

    package func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { begin() }
    }

    package func handlerRemoved(context: ChannelHandlerContext) {
        // If connecting failed, `dial` reports the reason.
        if begunAt != nil { end(lost("is closed")) }
        self.context = nil
    }

    package func channelActive(context: ChannelHandlerContext) {
        begin()
        context.fireChannelActive()
    }

    private func begin() {
        begunAt = loop.now
        guard session != nil else { return end(GRPCStatus(.internal, "out of memory")) }
        timer = loop.assumeIsolated().scheduleTask(deadline: dialDeadline) { [weak self] in
            self?.dialTimedOut()
        }
        flushSoon()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        end(lost("closed the connection"))
        context.fireChannelInactive()
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(lost(TLSFailure.clientText(error)))
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastReceived = .now()
        guard status == nil else { return }
        isReading = true
        let received = unwrapInboundIn(data)
        let taken = received.withUnsafeReadableBytes { bytes in
            nghttp2_session_mem_recv(
                session, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), bytes.count)
        }
        isReading = false
        if taken < 0 {
            end(lost("does not speak HTTP/2: \(String(cString: nghttp2_strerror(Int32(taken))))"))
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        flush()
        context.fireChannelReadComplete()
    }

    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { flush() }
        context.fireChannelWritabilityChanged()
    }

    // MARK: Output

    private func flushSoon() {
        guard !isQueuedForFlush, !isReading, context != nil else { return }
        isQueuedForFlush = true
        loop.assumeIsolated().execute { self.flush() }
    }

    private func flush() {
        isQueuedForFlush = false
        guard !isFlushing, let context, status == nil else { return }
        isFlushing = true
        defer { isFlushing = false }
        var output = ByteBuffer()
        while context.channel.isWritable {
            var bytes: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &bytes)
            guard count > 0 else { break }
            output.writeBytes(UnsafeRawBufferPointer(start: bytes, count: count))
            if output.readableBytes >= Self.writtenBytes {
                context.writeAndFlush(wrapOutboundOut(output), promise: nil)
                output = ByteBuffer()
            }
        }
        if output.readableBytes > 0 {
            context.writeAndFlush(wrapOutboundOut(output), promise: nil)
        }
        let isOver =
            nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0
        if isOver || (isDraining && calls.isEmpty) {
            end(lost(ready == nil ? "ended the connection" : "does not speak HTTP/2"))
        }
    }

    // MARK: Ends

    /// Returns the status of calls whose connection has failed.
    private func lost(_ reason: String) -> GRPCStatus {
        GRPCStatus(.unavailable, "\(address.description): \(reason)")
    }

    private func end(_ status: GRPCStatus) {
        guard self.status == nil else { return }
        self.status = status
        timer?.cancel()
        timer = nil
        ready?.fail(status)
        ready = nil
        let open = calls
        calls = [:]
        for call in open.values { call.closed(reset: 0, connectionStatus: status) }
        context?.close(promise: nil)
    }

    private func dialTimedOut() {
        if ready != nil {
            return end(lost("\(HTTPClientError.timeoutText) waiting for HTTP/2 SETTINGS"))
        }
        keepAlive()
    }

    /// Sends a PING whenever nothing has arrived from the server for `settings.keepAlive`.
    private func keepAlive() {
        guard let interval = settings.keepAlive else { return }
        let silence = NIODeadline.now() - lastReceived
        let isIdle = calls.isEmpty && !settings.pingsWithoutCalls
        if isIdle || silence < interval {
            let wait = isIdle ? interval : interval - silence
            timer = loop.assumeIsolated().scheduleTask(in: wait) { [weak self] in
                self?.keepAlive()
            }
            return
        }
        let requested = NIODeadline.now()
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nil)
        flush()
        timer = loop.assumeIsolated().scheduleTask(in: settings.keepAliveTimeout) { [weak self] in
            guard let self else { return }
            if self.lastReceived < requested {
                self.end(
                    self.lost(
                        "keepalive ping failed to receive ACK within \(HTTPClientError.timeoutText)"
                    ))
            } else {
                self.keepAlive()
            }
        }
    }
}
