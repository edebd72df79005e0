//  Lets the steps of a TLS handshake wait for their turn. Each may take milliseconds, and any
//  stranger can cause thousands of them.

import EtcdNet
import NIOCore
import Synchronization

/// The handler in front of the TLS handler, until the handshake has ended. It passes input on when
/// the event loop's `TurnQueue` allows it. Use on that loop only.
final class TLSHandshakeGate: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// The longest round trip for which a full listener waits.
    private static let roundTripMax = TimeAmount.milliseconds(450)

    private let loop: ListenerLoop
    private var context: ChannelHandlerContext?
    /// The input that waits for its turn, and the events that wait behind it.
    private var input: ByteBuffer?
    private var holdsReadComplete = false
    private var holdsInputClosed = false
    private var holdsRead = false
    /// When the client should have responded to the first step; `nil` before that step.
    private var responseDue: NIODeadline?
    /// Set by `TLSHandshake` during the last step.
    var isComplete = false

    init(loop: ListenerLoop) { self.loop = loop }

    /// Whether the client has sent nothing, or has been given enough time to finish the handshake.
    var isIdle: Bool {
        if isWaiting || isComplete { return false }
        return responseDue.map { loop.eventLoop.now >= $0 } ?? true
    }

    private var isWaiting: Bool { input != nil }
    private var hasBegun: Bool { responseDue != nil }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isComplete { return context.fireChannelRead(data) }
        let wasWaiting = isWaiting
        input.setOrWriteImmutableBuffer(unwrapInboundIn(data))
        if wasWaiting { return }
        if !hasBegun { loop.shared.waitingHandshakes.add(1, ordering: .sequentiallyConsistent) }
        loop.turns.run(.handshake, step)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if isWaiting { holdsReadComplete = true } else { context.fireChannelReadComplete() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if isWaiting, event as? ChannelEvent == .inputClosed {
            holdsInputClosed = true
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func read(context: ChannelHandlerContext) {
        if isWaiting { holdsRead = true } else { context.read() }
    }

    private func step() {
        if !hasBegun {
            loop.shared.waitingHandshakes.subtract(1, ordering: .sequentiallyConsistent)
        }
        guard let input = input.take(), let context, context.channel.isActive else { return }
        // A client that has given up before the first step cannot finish, so it gets no signature.
        let isWanted = hasBegun || !holdsInputClosed
        if !hasBegun {
            // A longer wait would let strangers keep members in the kernel's queue for seconds.
            let roundTrip = min(context.channel.roundTrip ?? Self.roundTripMax, Self.roundTripMax)
            responseDue = loop.eventLoop.now + ConnectionLimiter.roomInterval + roundTrip * 2
        }
        if isWanted { context.fireChannelRead(wrapInboundOut(input)) }
        if exchange(&holdsReadComplete, with: false) { context.fireChannelReadComplete() }
        if holdsInputClosed { context.fireUserInboundEventTriggered(ChannelEvent.inputClosed) }
        if exchange(&holdsRead, with: false) { context.read() }
        if isComplete { context.pipeline.syncOperations.removeHandler(self, promise: nil) }
    }
}
