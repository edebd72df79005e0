//  The handler of an HTTP/1.1 connection, which sends responses in the order of the requests.
//
//  Pipelined safe requests without a body are handled concurrently. Any other request waits until
//  no request is in flight, so that a pipelining client reads its own writes.

import EtcdNet
import NIOCore
import RuntimeCore

final class HTTP1Session: BufferedConnection, RemovableChannelHandler {
    enum Phase {
        case head
        case body(HTTP1BodyDecoder, HTTP1BodyTarget)
        /// No further request is read from this connection.
        case stopped
    }

    let handler: any HTTPHandler
    let info: ConnectionInfo
    var phase = Phase.head
    /// A parsed request that waits for earlier ones.
    var waitingHead: HTTP1Head?
    /// Requests without a complete response, oldest first.
    var exchanges = HTTP1Queue()
    /// Whether a request is in flight that must not be concurrent with others.
    var hasExclusive = false
    var inputEnded = false
    /// State of the search for the end of the head: the start of the current line and the number of
    /// scanned bytes, both relative to the reader index.
    var lineStart = 0
    var scanned = 0
    /// The size of the newest complete head.
    var headBytes = 0
    var lastMethodWasPOST = false
    /// Whether the connection stays open after a request whose response ended before its body did.
    var answeredRequestKeepsAlive = true
    var requestLineIsChecked = false
    var headSince: NIODeadline?
    var headTimerIsSet = false
    var isDraining = false

    init(loop: ListenerLoop, handler: any HTTPHandler, info: ConnectionInfo) {
        self.handler = handler
        self.info = info
        super.init(loop: loop, memory: info.memory)
    }

    override func handlerAdded(context: ChannelHandlerContext) {
        super.handlerAdded(context: context)
        if !info.isTLS { writer = SocketWriter(context.channel) }
        if loop.isDraining { drain() }
    }

    override func becameWritable() { exchanges.first?.onWritable?() }

    /// Processes input as far as pending responses and unsent output permit. A nested call returns
    /// immediately, and the outer one continues.
    override func process() {
        guard !isProcessing else { return }
        isProcessing = true
        processInTurns { !needsTurn && step() }
        isProcessing = false
        if needsTurn { requestTurn(.connection) }
        reportHeldBytes()
        guard closing == .no, context != nil else { return }
        if inputEnded, case .body = phase, !sinkIsBusy, !hasInputForNextTurn {
            closeNow()
            return
        }
        closeIfIdle()
        updateHeadTimeout()
        resumeReading()
    }

    /// Whether the next request is pipelined. Those of all connections share a budget, because 400
    /// connections with 20 requests each would otherwise occupy the event loop for a second.
    private var needsTurn: Bool {
        guard case .head = phase else { return false }
        return hasBegunRequest && !isInTurn && input.readableBytes > 0 && mayParseHead
    }

    /// Whether to stop reading from the socket. While no input is pending, reading continues, so
    /// that a disconnected client is detected.
    override var mustNotRead: Bool {
        guard closing == .no else { return false }
        if sinkIsBusy || waitsForMemory || waitingHead != nil { return true }
        if case .head = phase, input.readableBytes > 0 { return !mayParseHead }
        return false
    }

    /// The client has half-closed the connection. As with Go, a client that receives a stream
    /// counts as disconnected, because a closed socket looks the same. Short responses are still
    /// delivered.
    override func inputClosed() {
        inputEnded = true
        lingers = false
        if closing == .lingering {
            closeNow()
        } else if exchanges.contains(where: { $0.state == .streaming && $0.isOpenEnded }) {
            closeNow()
        } else {
            process()
            closeIfIdle()
            closeUnlessRespondedSoon()
        }
    }

    /// Closes a half-closed connection unless the oldest request gets its response soon. A client
    /// that waits longer, for example for an event or a lock, has most likely disconnected.
    private func closeUnlessRespondedSoon() {
        let waiting = exchanges.first
        guard closing == .no, waiting != nil || hasInputForNextTurn else { return }
        let delay = TimeAmount.milliseconds(HTTPServerLimits.halfClosedMilliseconds)
        loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in
            guard let self, closing == .no else { return }
            if exchanges.first === waiting, waiting?.state == .waiting, channelIsWritable {
                closeNow()
            } else {
                closeUnlessRespondedSoon()
            }
        }
    }

    // MARK: Unfinished requests

    override var requestBytes: Int {
        switch phase {
        case .head, .stopped: waitingHead == nil ? 0 : headBytes
        case .body(_, .collector(let collector)): headBytes + collector.body.readableBytes
        case .body(_, .sink(let sink)): sink.heldBytes
        case .body(_, .discarding): headBytes
        }
    }

    override var missingBytes: Int? {
        switch phase {
        case .body(let decoder, .collector): decoder.remaining
        // A sink need not hold its whole body.
        case .body(let decoder, _):
            decoder.remaining.map { min($0, ConnectionMemory.unstatedRequestBytes) }
        case .head, .stopped: nil
        }
    }

    override var servedBytes: Int { exchanges.requestBytes }
    override var heldOutputBytes: Int { exchanges.heldBytes }

    override var awaitsClient: Bool {
        if waitsForMemory || hasInputForNextTurn { return false }
        return switch phase {
        case .head: waitingHead == nil && mayParseHead
        case .body(_, .collector): true
        // A sink that holds nothing may be a stream between two messages.
        case .body(_, .sink(let sink)): !sinkIsBusy && sink.heldBytes > 0
        // The response does not depend on this body, and may be a stream.
        case .body(_, .discarding): exchanges.isEmpty
        case .stopped: false
        }
    }

    override var idleChannel: (any Channel)? {
        let isIdle =
            switch phase {
            // A snapshot may take minutes.
            case .body(_, .sink): false
            case .body: true
            case .head, .stopped: exchanges.isEmpty || !channelIsWritable
            }
        return isIdle && loop.settings.admitsStrangers ? context?.channel : nil
    }

    override func dropUnfinished() {
        if closing == .no, case .body(_, let target) = phase, exchanges.first?.state == .waiting {
            return fail(target, .unfinished)
        }
        stopReading(.connectionClosed)
        closeNow()
    }

    // MARK: Closing

    override func drain() {
        guard !isDraining else { return }
        isDraining = true
        waitingHead = nil
        closeIfIdle()
    }

    /// Closes the connection if no request is in flight and no further one can or should be
    /// handled.
    func closeIfIdle() {
        guard closing == .no, exchanges.isEmpty, waitingHead == nil else { return }
        if case .body = phase, !inputEnded { return }
        // Complete requests may wait for a turn, or until the client has received earlier output.
        if inputEnded, !isDraining, input.readableBytes > 0,
            !channelIsWritable || hasInputForNextTurn
        {
            return
        }
        if isDraining || inputEnded {
            closeAfterFlush(lingering: input.readableBytes > 0 || holdsRead)
        }
    }

    /// Stops reading, sends the queued output and closes the connection.
    func closeAfterFlush(lingering: Bool) {
        guard closing == .no else { return }
        closing = .afterFlush
        lingers = lingering && !inputEnded
        stopReading(.connectionClosed)
        flushSoon()
    }

    /// Stops reading. An incomplete streamed body fails with `error`.
    func stopReading(_ error: HTTPBodyError) {
        let interrupted = phase
        phase = .stopped
        input = ByteBuffer()
        waitingHead = nil
        reportHeldBytes()
        if case .body(_, let target) = interrupted { target.fail(error) }
    }

    override func connectionLost() {
        guard context != nil else { return }
        super.connectionLost()
        stopReading(.connectionClosed)
        let lost = exchanges.removeAll()
        for exchange in lost { exchange.connectionClosed() }
    }
}
