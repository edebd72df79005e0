//  The common part of HTTP/1.1 and WebSocket connections: processes input only as far as the client
//  receives its output, and writes once per event loop iteration.

import EtcdNet
import NIOCore

/// The base class of the handlers of HTTP/1.1 and WebSocket connections. Use on `loop` only. NIO
/// calls only the handler methods that this class declares, and their overrides. It does not call a
/// handler method that only a subclass declares.
class BufferedConnection: ChannelDuplexHandler, ServerConnection, RequestHolder {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Closing { case no, afterFlush, lastWrite, lingering, closed }

    final let loop: ListenerLoop
    final var context: ChannelHandlerContext?
    final var closing = Closing.no
    /// Whether to half-close first after the last write: closing immediately could reset the
    /// connection, and the client could lose the end of the output.
    final var lingers = true

    // Input.
    final var input = ByteBuffer()
    final var isProcessing = false
    final var isReading = false
    final var holdsRead = false
    /// Whether the receiver of a body or message is not ready for more.
    final var sinkIsBusy = false
    private final var receivedBytes = 0

    // Output.
    final var output = ByteBuffer()
    final var hasUnflushedWrites = false
    final var channelIsWritable = true
    private final var isQueuedForFlush = false

    init(loop: ListenerLoop) { self.loop = loop }

    /// Processes `input` as far as possible. Callable at any time on the event loop.
    func process() {}

    /// Whether to stop reading.
    var mustNotRead: Bool { false }

    /// The client has received enough output to continue.
    func becameWritable() {}

    /// The client has half-closed the connection.
    func inputClosed() { closeNow() }

    func drain() { closeNow() }

    func closeNow() {
        guard let context, closing != .closed else { return }
        closing = .closed
        context.close(promise: nil)
    }

    func connectionLost() {
        context = nil
        closing = .closed
        loop.remove(self)
        reportHeldBytes()
        output = ByteBuffer()
    }

    // MARK: Unfinished requests

    /// The memory of the unfinished request, without `input`.
    var requestBytes: Int { 0 }

    var awaitsClient: Bool { false }

    func dropUnfinished() { closeNow() }

    final var clientAddress: String { context?.channel.remoteAddress?.endpointText ?? "" }

    /// Reports the memory of the unfinished request to the event loop's `UnfinishedRequests`. Call
    /// it after input was processed or discarded.
    final func reportHeldBytes() {
        let bytes =
            closing == .no ? requestBytes + (input.readableBytes > 0 ? input.capacity : 0) : 0
        loop.unfinished.update(self, bytes: bytes, receivedBytes: receivedBytes)
    }

    // MARK: ChannelHandler

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        channelIsWritable = context.channel.isWritable
        loop.add(self)
    }

    final func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        isReading = true
        guard closing == .no else { return }
        var received = unwrapInboundIn(data)
        receivedBytes += received.readableBytes
        if input.readableBytes == 0 {
            input = received
        } else {
            input.discardReadBytes()
            input.writeBuffer(&received)
        }
        process()
    }

    final func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flush()
        // NIO can reuse the receive buffer only if there is no other reference to it.
        if input.readableBytes == 0 { input = ByteBuffer() }
    }

    /// Called when the channel asks for the next read. Delays that read while `mustNotRead` is
    /// true, which applies backpressure to the client.
    final func read(context: ChannelHandlerContext) {
        if mustNotRead { holdsRead = true } else { context.read() }
    }

    final func resumeReading() {
        guard holdsRead, !mustNotRead, let context else { return }
        holdsRead = false
        context.read()
    }

    final func channelWritabilityChanged(context: ChannelHandlerContext) {
        channelIsWritable = context.channel.isWritable
        if channelIsWritable {
            becameWritable()
            process()
        }
        context.fireChannelWritabilityChanged()
    }

    final func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? ChannelEvent, event == .inputClosed {
            inputClosed()
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    // MARK: Output

    final func flushSoon() {
        guard !isQueuedForFlush, !isReading else { return }
        isQueuedForFlush = true
        loop.flushLater(self)
    }

    final func flush() {
        isQueuedForFlush = false
        guard let context else { return }
        switch closing {
        case .no:
            let wasFull = output.readableBytes >= HTTPServerLimits.outputHighWater
            writeOutput(context)
            if hasUnflushedWrites {
                hasUnflushedWrites = false
                context.flush()
            }
            if wasFull, channelIsWritable { becameWritable() }
        case .afterFlush:
            closing = .lastWrite
            let written = context.eventLoop.makePromise(of: Void.self)
            written.futureResult.assumeIsolated().whenComplete { _ in self.lastWriteDone() }
            let last = output
            output = ByteBuffer()
            context.writeAndFlush(wrapOutboundOut(last), promise: written)
        case .lastWrite, .lingering, .closed:
            break
        }
    }

    /// Writes a large part to the channel without copying it.
    final func writeLarge(_ part: ByteBuffer) {
        guard let context else { return }
        writeOutput(context)
        context.write(wrapOutboundOut(part), promise: nil)
        hasUnflushedWrites = true
        flushSoon()
    }

    private final func writeOutput(_ context: ChannelHandlerContext) {
        guard output.readableBytes > 0 else { return }
        let buffer = output
        output = ByteBuffer()
        hasUnflushedWrites = true
        context.write(wrapOutboundOut(buffer), promise: nil)
        loop.recycle(buffer)
    }

    private final func lastWriteDone() {
        guard let context, closing == .lastWrite else { return }
        guard lingers else { return closeNow() }
        closing = .lingering
        context.close(mode: .output, promise: nil)
        let delay = TimeAmount.milliseconds(HTTPServerLimits.lingerMilliseconds)
        loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in self?.closeNow() }
    }
}
