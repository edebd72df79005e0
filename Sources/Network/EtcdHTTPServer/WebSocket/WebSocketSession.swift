//  The handler of a WebSocket connection: passes the client's messages to a sink and sends text
//  messages.

import NIOCore
import NIOWebSocket
import RuntimeCore

/// The channel handler of a WebSocket connection. It decodes one frame at a time, and only when the
/// frame can be processed. So for a client that does not read its responses, it holds only the
/// received bytes, and no decoded frames.
final class WebSocketSession: BufferedConnection, WebSocketWriter {
    private let plan: WebSocketPlan
    private let decoder: WebSocketFrameDecoder
    /// Receives the decoded frames. It must directly follow this handler in the pipeline.
    let catcher = FrameCatcher()
    /// The payload of an incomplete message.
    private var fragments: ByteBuffer?
    private var sink: (any HTTPBodySink)?
    /// Whether any part of a message has been received.
    private var hasReceived = false
    /// The size of the first message, which is the request that a unary call retains.
    private var firstMessageBytes: Int?
    /// Whether a fragment has been sent, and the rest of its message has not.
    private var isInsideMessage = false
    private var inputEnded = false

    var onClose: (() -> Void)?
    var onWritable: (() -> Void)?

    /// - Parameters:
    ///   - output: output to send first.
    ///   - isReading: whether `channelReadComplete` will be called for the current read.
    init(
        loop: ListenerLoop, memory: ClientMemory, plan: WebSocketPlan, output: ByteBuffer,
        isReading: Bool
    ) {
        self.plan = plan
        decoder = WebSocketFrameDecoder(maxFrameSize: min(plan.messageBytesMax, Int(UInt32.max)))
        super.init(loop: loop, memory: memory)
        self.output = output
        self.isReading = isReading
        hasUnflushedWrites = true
    }

    override func handlerAdded(context: ChannelHandlerContext) {
        super.handlerAdded(context: context)
        flushSoon()
        let sink = plan.open(self)
        if closing == .no { self.sink = sink }
    }

    override func becameWritable() { onWritable?() }

    // MARK: Input

    /// While the client does not read its output, this server reads nothing from it, not even
    /// pings.
    override var mustNotRead: Bool {
        closing == .no && (sinkIsBusy || waitsForMemory || !channelIsWritable)
    }

    override func process() {
        guard !isProcessing else { return }
        isProcessing = true
        processInTurns {
            guard !sinkIsBusy, channelIsWritable, let context else { return false }
            do throws(WebSocketProtocolError) {
                guard let frame = try nextFrame(context) else { return false }
                try take(frame)
            } catch {
                reject(error)
            }
            return true
        }
        isProcessing = false
        if inputEnded, !hasInputForNextTurn { return closeNow() }
        reportHeldBytes()
        resumeReading()
    }

    /// Closes the connection, after the messages that only wait for a turn.
    override func inputClosed() {
        inputEnded = true
        if closing != .no || !hasInputForNextTurn { closeNow() }
    }

    override var requestBytes: Int { (fragments?.readableBytes ?? 0) + (sink?.heldBytes ?? 0) }

    override var servedBytes: Int { firstMessageBytes ?? 0 }
    override var awaitsClient: Bool { !mustNotRead && !hasInputForNextTurn }

    private func nextFrame(_ context: ChannelHandlerContext) throws(WebSocketProtocolError)
        -> WebSocketFrame?
    {
        do {
            _ = try decoder.decode(context: context, buffer: &input)
            return catcher.take()
        } catch let error as NIOWebSocketError {
            throw WebSocketProtocolError(error)
        } catch {
            // The decoder throws no other errors.
            throw .undecodable
        }
    }

    private func take(_ frame: WebSocketFrame) throws(WebSocketProtocolError) {
        try WebSocketProtocolError.check(frame)
        switch frame.opcode {
        case .text, .binary:
            if fragments != nil { throw .unfinishedMessage }
            append(frame, to: frame.unmaskedData)
        case .continuation:
            guard var message = fragments else { throw .strayContinuation }
            guard message.readableBytes + frame.length <= plan.messageBytesMax else {
                throw .tooLarge
            }
            fragments = nil
            message.writeImmutableBuffer(frame.unmaskedData)
            append(frame, to: message)
        case .ping:
            write(.pong, frame.unmaskedData)
        case .connectionClose:
            let response = try WebSocketProtocolError.response(toClosing: frame.unmaskedData)
            write(.connectionClose, response)
            clientLeft()
        default: break
        }
    }

    private func append(_ frame: WebSocketFrame, to message: ByteBuffer) {
        hasReceived = true
        guard frame.fin else {
            fragments = message
            return
        }
        firstMessageBytes = firstMessageBytes ?? message.readableBytes
        guard let sink else { return }
        sinkIsBusy = true
        let accepted = sink.receive(message).hop(to: loop.eventLoop)
        accepted.assumeIsolated().whenComplete { _ in
            self.sinkIsBusy = false
            self.process()
        }
    }

    private func reject(_ fault: WebSocketProtocolError) {
        guard closing == .no else { return }
        write(.connectionClose, fault.payload)
        clientLeft()
    }

    // MARK: WebSocketWriter

    var eventLoop: any EventLoop { loop.eventLoop }
    var isOpen: Bool { closing == .no }
    var isWritable: Bool {
        closing == .no && channelIsWritable && !isOutputFull
    }

    func send(text: ByteBuffer, isFinal: Bool) {
        guard closing == .no else { return }
        let opcode: WebSocketOpcode = isInsideMessage ? .continuation : .text
        isInsideMessage = !isFinal
        write(opcode, text, isFinal: isFinal)
    }

    func finish() {
        guard closing == .no else { return }
        onClose = nil
        closeAfterFlush()
    }

    func abort() { closeNow() }

    // MARK: Output

    private func write(_ opcode: WebSocketOpcode, _ payload: ByteBuffer, isFinal: Bool = true) {
        if output.capacity == 0 { output = loop.takeBuffer() }
        output.writeFrameHead(opcode, length: payload.readableBytes, isFinal: isFinal)
        if payload.readableBytes <= HTTPServerLimits.copiedBodyMax {
            output.writeImmutableBuffer(payload)
        } else {
            writeLarge(payload)
        }
        flushSoon()
    }

    // MARK: Closing

    /// Closes the connection if no message has arrived yet. Otherwise the call in progress may
    /// continue until `closeNow`, as over HTTP/1.1.
    override func drain() {
        if !hasReceived { closeNow() }
    }

    override func closeNow() {
        guard let context, closing != .closed else { return }
        stop(.closed)
        context.close(promise: nil)
    }

    private func closeAfterFlush() {
        stop(.afterFlush)
        flushSoon()
    }

    /// The client has sent a close frame or violated the protocol.
    private func clientLeft() {
        closeAfterFlush()
        notify()
    }

    /// Stops processing input.
    private func stop(_ state: Closing) {
        closing = state
        input = ByteBuffer()
        fragments = nil
        reportHeldBytes()
        resumeReading()
    }

    override func connectionLost() {
        guard context != nil else { return }
        super.connectionLost()
        stop(.closed)
        notify()
    }

    /// Notifies and releases the handler. `closing` is set before, so that the handler can no
    /// longer send.
    private func notify() {
        let callback = onClose
        let sink = sink
        onClose = nil
        onWritable = nil
        self.sink = nil
        callback?()
        sink?.fail(HTTPBodyError.connectionClosed)
    }
}

/// Receives the frames of NIO's decoder, one per call. The decoder is meant to be a handler of its
/// own and passes frames to the next one.
final class FrameCatcher: ChannelInboundHandler {
    typealias InboundIn = WebSocketFrame

    private var frame: WebSocketFrame?

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { frame = unwrapInboundIn(data) }

    func take() -> WebSocketFrame? {
        defer { frame = nil }
        return frame
    }
}

extension ByteBuffer {
    /// Writes the header of a frame from a server (RFC 6455 5.2).
    fileprivate mutating func writeFrameHead(_ opcode: WebSocketOpcode, length: Int, isFinal: Bool)
    {
        writeInteger((isFinal ? 0x80 : 0) | UInt8(webSocketOpcode: opcode))
        switch length {
        case ...125: writeInteger(UInt8(length))
        case ...0xFFFF: writeMultipleIntegers(UInt8(126), UInt16(length))
        default: writeMultipleIntegers(UInt8(127), UInt64(length))
        }
    }
}
