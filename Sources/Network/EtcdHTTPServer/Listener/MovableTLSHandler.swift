//  Lets the TLS session of a connection continue in a channel of another event loop.

import NIOCore
import NIOSSL

/// Takes the place of a `NIOSSLServerHandler` in a pipeline, and passes all events to it. That
/// handler cannot be moved itself, because it ends its session when it leaves a pipeline.
///
/// This relies on one property of the handler: after the handshake it uses only the context that
/// each call gives it. `MovedStreamTests` would trap otherwise.
final class MovableTLSHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// `nil` after `move`. Input is then discarded, and writes fail.
    private var session: NIOSSLServerHandler?
    private let isMoved: Bool

    init(_ session: NIOSSLServerHandler?, isMoved: Bool = false) {
        self.session = session
        self.isMoved = isMoved
    }

    /// Returns the handler for the other channel. Call it after the handshake, when all output has
    /// been sent, and not from within an event of the pipeline.
    func move() -> MovableTLSHandler { MovableTLSHandler(session.take(), isMoved: true) }

    func handlerAdded(context: ChannelHandlerContext) {
        if !isMoved { session?.handlerAdded(context: context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        session?.handlerRemoved(context: context)
    }

    func channelActive(context: ChannelHandlerContext) {
        if isMoved { context.fireChannelActive() } else { session?.channelActive(context: context) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        guard let session else { return context.fireChannelInactive() }
        session.channelInactive(context: context)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        session?.channelRead(context: context, data: data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        session?.channelReadComplete(context: context)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let session else { return context.fireUserInboundEventTriggered(event) }
        session.userInboundEventTriggered(context: context, event: event)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if let session {
            session.write(context: context, data: data, promise: promise)
        } else {
            promise?.fail(ChannelError.outputClosed)
        }
    }

    func flush(context: ChannelHandlerContext) { session?.flush(context: context) }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard let session else { return context.close(mode: mode, promise: promise) }
        session.close(context: context, mode: mode, promise: promise)
    }
}
