//  Detects the protocol of a connection by its first bytes.

import EtcdNet
import NIOCore
import RuntimeCore

/// Waits for the first bytes, then replaces itself by the handler of their protocol.
final class ProtocolDetector: ChannelInboundHandler, RemovableChannelHandler, ServerConnection {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    enum Decision { case undecided, http1, http2, tls }

    static let http2Preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    private let loop: ListenerLoop
    private let handler: any HTTPHandler
    /// Describes the connection if this handler runs behind TLS; `nil` if the bytes come directly
    /// from the socket.
    private let knownInfo: ConnectionInfo?
    private var context: ChannelHandlerContext?
    private var memory: ClientMemory?
    private var received = ByteBuffer()
    private var isDecided = false
    private var timer: TimerQueue.Timer?

    init(loop: ListenerLoop, handler: any HTTPHandler, info: ConnectionInfo? = nil) {
        self.loop = loop
        self.handler = handler
        knownInfo = info
    }

    static func decision(_ bytes: ByteBufferView) -> Decision {
        guard let first = bytes.first else { return .undecided }
        // A TLS handshake record.
        if first == 0x16 { return bytes.count == 1 || bytes.dropFirst().first == 3 ? .tls : .http1 }
        guard bytes.prefix(http2Preface.count).elementsEqual(http2Preface.prefix(bytes.count))
        else { return .http1 }
        return bytes.count >= http2Preface.count ? .http2 : .undecided
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        memory = knownInfo?.memory ?? loop.openAccount(of: context.channel)
        loop.add(self)
        if let timeout = loop.settings.silenceTimeout { setTimer(in: timeout) }
        if loop.isDraining { closeNow() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? ChannelEvent, event == .inputClosed, !isDecided { closeNow() }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var part = unwrapInboundIn(data)
        guard !isDecided else { return context.fireChannelRead(data) }
        if received.readableBytes == 0 { received = part } else { received.writeBuffer(&part) }
        switch Self.decision(received.readableBytesView) {
        case .undecided: setTimer(in: loop.settings.headerTimeout)
        case .tls: startTLS()
        case .http1: hand(to: HTTP1Session(loop: loop, handler: handler, info: info(context)))
        case .http2: hand(to: HTTP2Session(loop: loop, handler: handler, info: info(context)))
        }
    }

    var idleChannel: (any Channel)? { loop.settings.admitsStrangers ? context?.channel : nil }

    func flush() {}
    func drain() { closeNow() }
    func closeNow() { context?.close(promise: nil) }

    private func info(_ context: ChannelHandlerContext) -> ConnectionInfo {
        knownInfo
            ?? ConnectionInfo(
                remoteAddress: context.channel.remoteAddress?.endpointText ?? "",
                localAddress: context.channel.localAddress?.endpointText ?? "",
                memory: memory, closed: context.channel.closeFuture)
    }

    private func hand(to session: some ChannelHandler) {
        leave { try $0.pipeline.syncOperations.addHandler(session, position: .after(self)) }
    }

    /// Starts a TLS handshake. Closes the connection instead if the listener has no TLS, or if the
    /// connection already uses TLS.
    private func startTLS() {
        guard let tls = loop.settings.tls, knownInfo == nil else { return closeNow() }
        leave { context in
            try TLSHandshake.install(
                in: context.pipeline.syncOperations, position: .after(self),
                TLSHandshake(loop: loop, handler: handler, tls: tls, memory: memory))
        }
    }

    /// Removes this handler after `add` has added others behind it, and passes them the received
    /// bytes.
    private func leave(adding add: (ChannelHandlerContext) throws -> Void) {
        guard let context else { return }
        isDecided = true
        loop.timers.cancel(timer)
        let first = received
        received = ByteBuffer()
        do {
            try add(context)
        } catch {
            return closeNow()
        }
        context.fireChannelRead(wrapInboundOut(first))
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    private func setTimer(in timeout: TimeAmount) {
        guard timer == nil else { return }
        timer = loop.timers.schedule(at: loop.eventLoop.now + timeout) {
            [weak self] in self?.closeNow()
        }
    }

    func connectionLost() {
        loop.timers.cancel(timer)
        context = nil
        loop.remove(self)
    }
}
