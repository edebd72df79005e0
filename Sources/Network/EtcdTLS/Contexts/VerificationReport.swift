//  Reports why a dialled server is not trusted, which the error of SwiftNIO SSL does not include.

import NIOCore
import NIOTLS

/// A handler behind `NIOSSLClientHandler` until the handshake is complete.
final class VerificationReport: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// Why the server's certificate was rejected. The verifier sets it during the handshake.
    var failure: TLSError?

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.fireErrorCaught(failure ?? error)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        context.fireUserInboundEventTriggered(event)
        if case .handshakeCompleted? = event as? TLSUserEvent {
            context.pipeline.syncOperations.removeHandler(self, promise: nil)
        }
    }
}
