//  Moves a response stream to another event loop.
//
//  A channel of NIO cannot change its loop. So the other loop gets a second channel for the same
//  socket, which only writes. The first channel stays with its listener, which counts it and may
//  close it, and discards all further input. Each of the two channels closes the other.

import Glibc
import NIOCore
import NIOPosix

extension HTTP1Session {
    /// Whether the newest request has the connection for itself.
    var canMove: Bool {
        if case .body = phase { return false }
        return exchanges.count == 1 && !inputEnded && (!info.isTLS || loop.settings.movesStreams)
    }

    /// Calls `begin` on `target` with the exchange that replaces `exchange`. Closes the connection
    /// if that fails, for example for lack of a file descriptor.
    func move(
        _ exchange: HTTP1Exchange, to target: any EventLoop,
        _ begin: @escaping @Sendable (HTTP1Exchange) -> Void
    ) {
        phase = .stopped
        flush()
        // Earlier output must have left before the other channel writes.
        let sent = context?.writeAndFlush(wrapOutboundOut(ByteBuffer()))
        sent?.assumeIsolated().whenComplete { [self] _ in
            loop.eventLoop.assumeIsolated().execute { self.handOver(exchange, to: target, begin) }
        }
    }

    private func handOver(
        _ exchange: HTTP1Exchange, to target: any EventLoop,
        _ begin: @escaping @Sendable (HTTP1Exchange) -> Void
    ) {
        guard closing == .no, let first = context?.channel, let socket = first.duplicateSocket()
        else { return closeNow() }
        // This loop keeps no reference to the TLS session.
        nonisolated(unsafe) let tls = try? first.pipeline.syncOperations
            .handler(type: MovableTLSHandler.self).move()
        // The stream has no part in the listener's memory budget, which strangers may use up.
        let info = ConnectionInfo(
            remoteAddress: info.remoteAddress, localAddress: info.localAddress, isTLS: info.isTLS)
        var head = HTTP1Head()
        head.isHTTP10 = exchange.isHTTP10
        head.keepAlive = exchange.keepAlive
        let high = HTTPServerLimits.outputHighWater
        ClientBootstrap(group: target)
            .channelOption(.autoRead, value: false)
            .channelOption(.writeBufferWaterMark, value: .init(low: high / 4, high: high))
            .channelInitializer { second in
                target.makeCompletedFuture {
                    if let tls { try second.pipeline.syncOperations.addHandler(tls) }
                }
            }
            .withConnectedSocket(socket)
            .flatMapThrowing { [handler, head] second in
                let session = HTTP1Session(
                    loop: ListenerLoop(eventLoop: target, settings: ListenerSettings()),
                    handler: handler, info: info)
                session.link(second, to: first)
                try second.pipeline.syncOperations.addHandler(session)
                let exchange = HTTP1Exchange(session: session, head: head)
                session.exchanges.append(exchange)
                begin(exchange)
                session.phase = .stopped
            }
            .whenFailure { _ in first.close(promise: nil) }
    }

    /// Makes the channel of this session and the listener's channel close each other.
    private func link(_ second: any Channel, to first: any Channel) {
        second.closeFuture.whenComplete { _ in if first.isActive { first.close(promise: nil) } }
        let session = NIOLoopBoundBox<HTTP1Session?>(self, eventLoop: second.eventLoop)
        second.closeFuture.whenComplete { _ in session.value = nil }
        first.closeFuture.whenComplete { _ in
            guard second.isActive else { return }
            second.eventLoop.execute {
                session.value?.flush()
                second.closeAbruptly()
            }
        }
    }
}

extension Channel {
    /// Returns another descriptor of the channel's socket, which the caller must close.
    fileprivate func duplicateSocket() -> CInt? {
        let socket = self as? any NIOTransportAccessibleChannelCore<CInt>
        let copy = try? socket?.withUnsafeTransport { fcntl($0, F_DUPFD_CLOEXEC, 0) }
        return copy.flatMap { $0 >= 0 ? $0 : nil }
    }
}
