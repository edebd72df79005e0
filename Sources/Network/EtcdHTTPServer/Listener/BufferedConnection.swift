//  The common part of HTTP/1.1 and WebSocket connections: processes input only as far as the client
//  receives its output, takes turns with other connections, and writes once per event loop
//  iteration.

import EtcdNet
import NIOCore
import RuntimeCore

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
    final let memory: ConnectionMemory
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
    /// The memory of a large request, from its first bytes until its response.
    private final var upload: MemoryReservation?
    /// Whether `beginWaiting` has been called for the current request.
    final var waitsIndefinitely = false

    // Output.
    final var output = ByteBuffer()
    /// Set for a connection without TLS whose socket has had no other handler that writes.
    final var writer: SocketWriter?
    final var hasUnflushedWrites = false
    final var channelIsWritable = true
    private final var isQueuedForFlush = false
    /// The bytes that were written to the channel since the last flush. Behind TLS, the channel's
    /// writability does not reflect them.
    private final var unflushedBytes = 0
    /// The memory of the buffers that the channel may still hold.
    private final var queuedBytes = 0

    /// The time of this connection's work since its turn began.
    private final var spentTime = TimeAmount.zero
    /// Whether the connection waits for its next turn.
    private final var isYielding = false
    /// Whether `becameWritable` waits for that turn.
    private final var owesWritable = false
    /// Whether a turn is running that the event loop's `TurnQueue` accounts for.
    private(set) final var isInTurn = false
    /// Whether a request has begun since the last read of the socket.
    final var hasBegunRequest = false

    init(loop: ListenerLoop, memory: ClientMemory) {
        self.loop = loop
        self.memory = ConnectionMemory(memory)
    }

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
        countOutput()
    }

    var idleChannel: (any Channel)? { nil }

    // MARK: Turns

    final var hasInputForNextTurn: Bool { isYielding && input.readableBytes > 0 }

    /// Calls `step` until it returns false, or until the rest of the input has to wait for the
    /// next turn, which calls `process` again.
    final func processInTurns(_ step: () -> Bool) {
        while closing == .no, context != nil, input.readableBytes == 0 || !yields(), timed(step) {
            if isOutputFull { flush() }
        }
    }

    private final func notifyWritable() {
        if yields() { owesWritable = true } else { timed(becameWritable) }
    }

    private final func timed<Result>(_ work: () -> Result) -> Result {
        let start = loop.eventLoop.now
        defer { spentTime += loop.eventLoop.now - start }
        return work()
    }

    /// Returns whether the turn has ended, and queues the next one if so.
    private final func yields() -> Bool {
        guard !isYielding, spentTime >= TurnQueue.turnTime else { return isYielding }
        isYielding = true
        loop.turns.append(takeTurn)
        return true
    }

    /// Calls `process` at once if the event loop has time for this kind of work, or else later.
    final func requestTurn(_ kind: TurnQueue.Kind) {
        if exchange(&isYielding, with: true) { return }
        loop.turns.run(kind, takeTurn)
    }

    private final func takeTurn() {
        isInTurn = true
        defer { isInTurn = false }
        isYielding = false
        spentTime = .zero
        // Both directions advance in each turn, so that neither starves the other.
        let mustNotify = exchange(&owesWritable, with: false)
        process()
        if mustNotify, channelIsWritable { timed(becameWritable) }
        resumeReading()
    }

    // MARK: Unfinished requests

    /// The memory of the unfinished request, without `input`.
    var requestBytes: Int { 0 }
    /// The bytes that the unfinished request still lacks; `nil` if that is not known.
    var missingBytes: Int? { nil }
    /// The memory of the complete requests that have no complete response.
    var servedBytes: Int { 0 }
    final var waitsForMemory: Bool { upload?.isWaiting == true }
    var awaitsClient: Bool { false }

    func dropUnfinished() { closeNow() }

    final var clientAddress: String { context?.channel.remoteAddress?.endpointText ?? "" }

    /// Reports the requests to the memory budget and to the event loop's `UnfinishedRequests`. Call
    /// it after input was processed or discarded.
    final func reportHeldBytes() {
        let isOpen = closing == .no
        let unfinished = isOpen ? requestBytes + input.readableBytes : 0
        let served = isOpen ? servedBytes : 0
        if unfinished > MemoryBudget.smallBytes {
            // Input that only waits for a turn may consist of small requests.
            let isLarge = !isYielding || requestBytes > MemoryBudget.smallBytes
            if upload == nil, isLarge, loop.settings.servesClients {
                reserveMemory(received: unfinished)
            }
        } else if served <= MemoryBudget.smallBytes || waitsForMemory || waitsIndefinitely {
            upload = nil
        }
        let spare = isOpen && input.readableBytes > 0 ? input.capacity - input.readableBytes : 0
        memory.heldBytes = max(0, unfinished + spare + served - (upload?.grantedBytes ?? 0))
        loop.unfinished.update(self, hasRequests: unfinished > 0, receivedBytes: receivedBytes)
    }

    /// Reserves memory for the whole request. The socket is not read while that has to wait.
    private final func reserveMemory(received: Int) {
        let bytes =
            missingBytes.map { ConnectionMemory.bodyCopies * (received + $0) }
            ?? ConnectionMemory.unstatedRequestBytes
        upload = MemoryReservation(bytes, .requests, for: memory.client, on: loop.eventLoop) {
            [weak self] in self?.process()
        }
    }

    /// Lets the complete requests count as memory of the connection, for which nobody waits.
    final func beginWaiting() {
        waitsIndefinitely = true
        reportHeldBytes()
    }

    final func checkProgress() -> Bool {
        guard let context else { return false }
        memory.checkProgress(
            of: context.channel, awaitsClient: !channelIsWritable || upload != nil && awaitsClient)
        return memory.client.isStalled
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
        if !isYielding { spentTime = .zero }
        hasBegunRequest = false
        receivedBytes += received.readableBytes
        memory.transferredBytes += received.readableBytes
        if input.readableBytes == 0 {
            input = received
        } else {
            input.discardReadBytes()
            input.writeBuffer(&received)
        }
        if isYielding || requestBytes + input.readableBytes <= MemoryBudget.smallBytes {
            return process()
        }
        requestTurn(.largeRequest)
        if isYielding { reportHeldBytes() }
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
        if mustNotRead || hasInputForNextTurn { holdsRead = true } else { context.read() }
    }

    final func resumeReading() {
        guard holdsRead, !mustNotRead, !hasInputForNextTurn, let context else { return }
        holdsRead = false
        context.read()
    }

    final func channelWritabilityChanged(context: ChannelHandlerContext) {
        channelIsWritable = context.channel.isWritable
        if channelIsWritable {
            queuedBytes = 0
            countOutput()
            notifyWritable()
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

    /// Whether the output since the last flush has reached the high-water mark.
    final var isOutputFull: Bool { output.readableBytes + unflushedBytes >= memory.highWater }

    /// The memory of the responses that wait for earlier ones.
    var heldOutputBytes: Int { 0 }

    final func countOutput() {
        let kernelBytes = channelIsWritable ? 0 : TCPOptions.unsentBytesMax
        let bytes = output.readableBytes + queuedBytes + heldOutputBytes + kernelBytes
        memory.outputBytes = context == nil ? 0 : bytes
    }

    final func flushSoon() {
        countOutput()
        guard !isQueuedForFlush, !isReading else { return }
        isQueuedForFlush = true
        loop.flushLater(self)
    }

    final func flush() {
        isQueuedForFlush = false
        guard let context else { return }
        switch closing {
        case .no:
            writeOutput(context, isLast: true)
            // The high-water mark may have been lower when the writer has checked it.
            let mayHaveBeenFull = exchange(&unflushedBytes, with: 0) > MemoryBudget.smallBytes
            if hasUnflushedWrites {
                hasUnflushedWrites = false
                context.flush()
            }
            if channelIsWritable { queuedBytes = unflushedBytes }
            countOutput()
            if mayHaveBeenFull, channelIsWritable { notifyWritable() }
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
        write(part, to: context)
        flushSoon()
    }

    /// - Parameter isLast: whether a flush follows.
    private final func writeOutput(_ context: ChannelHandlerContext, isLast: Bool = false) {
        guard output.readableBytes > 0 else { return }
        let buffer = output
        output = ByteBuffer()
        write(buffer, to: context, isAlone: isLast && !hasUnflushedWrites)
        if channelIsWritable { loop.recycle(buffer) }
    }

    /// - Parameter isAlone: whether the next flush would send nothing else.
    private final func write(
        _ buffer: ByteBuffer, to context: ChannelHandlerContext, isAlone: Bool = false
    ) {
        unflushedBytes += buffer.readableBytes
        queuedBytes += buffer.capacity
        memory.transferredBytes += buffer.readableBytes
        if let writer, isAlone { return writer.write(buffer, orQueueIn: context) }
        hasUnflushedWrites = true
        if let writer { return writer.queue(buffer, in: context) }
        context.write(wrapOutboundOut(buffer), promise: nil)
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
