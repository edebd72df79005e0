//  A call of the JSON gateway over a WebSocket. The client's messages form the request body, and
//  each line of the response is a message to the client (Protocol/grpc-v3.md 13).

import EtcdHTTPServer
import EtcdNet
import EtcdRequestDispatch
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// Writes the response of a gateway call to a WebSocket. Drops its status and header fields, as
/// etcd does. Confined to its event loop.
final class GatewaySocket: HTTPResponder, HTTPBodySink, AuditedResponder {
    private let writer: any WebSocketWriter
    /// The unsent part of a line whose end has not been written. It is empty after a fragment.
    private var line: ByteBuffer?
    /// The start of a line is held up to this size, so that short messages are not fragmented.
    private static let heldBytesMax = 4 << 10
    /// Receives the client's messages; `nil` while no call accepts requests.
    var requests: GatewayRequests?

    /// The audit record of the handshake.
    let audit: PendingRecord?

    init(_ writer: any WebSocketWriter, audit: PendingRecord?) {
        self.writer = writer
        self.audit = audit
    }

    // MARK: HTTPResponder

    var eventLoop: any EventLoop { writer.eventLoop }
    var isOpen: Bool { writer.isOpen }
    var isWritable: Bool { writer.isWritable }

    var onClose: (() -> Void)? {
        get { writer.onClose }
        set { writer.onClose = newValue }
    }

    var onWritable: (() -> Void)? {
        get { writer.onWritable }
        set { writer.onWritable = newValue }
    }

    func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        audit?.note(status: status)
        write(body, isLast: true)
        finish()
    }

    func start(status: Int, headers: HTTPHeaders) {}

    /// Sends each line as one message. A line that spans several parts is sent in fragments.
    func write(_ part: ByteBuffer) { write(part, isLast: false) }

    /// - Parameter isLast: whether the end of `part` ends a line, even without a newline.
    private func write(_ part: ByteBuffer, isLast: Bool) {
        var rest = part
        while rest.readableBytes > 0 {
            let end = rest.readableBytesView.firstIndex(of: UInt8(ascii: "\n"))
            let length = end.map { $0 - rest.readerIndex } ?? rest.readableBytes
            if let text = rest.readSlice(length: length), length > 0 {
                if line?.readableBytes ?? 0 == 0 {
                    line = text
                } else {
                    line?.writeImmutableBuffer(text)
                }
            }
            if end == nil { break }
            rest.moveReaderIndex(forwardBy: 1)
            endLine()
        }
        guard !isLast, let start = line, start.readableBytes > Self.heldBytesMax else { return }
        line = ByteBuffer()
        writer.send(text: start, isFinal: false)
    }

    private func endLine() {
        if let text = line.take() { writer.send(text: text, isFinal: true) }
    }

    func finish() {
        endLine()
        writer.finish()
    }

    func beginWaiting() { writer.beginWaiting() }
    func abort() { writer.abort() }

    // MARK: HTTPBodySink

    /// Passes on a message of the client, followed by a newline. If the message is a bare JSON
    /// number, the parser needs the newline to see where the number ends.
    func receive(_ message: ByteBuffer) -> EventLoopFuture<Void> {
        guard let requests else { return eventLoop.makeSucceededVoidFuture() }
        var line = message
        line.writeInteger(UInt8(ascii: "\n"))
        return requests.receive(line)
    }

    var heldBytes: Int { requests?.heldBytes ?? 0 }

    func complete() { requests?.complete() }

    func fail(_ error: any Error) {
        let requests = requests
        self.requests = nil
        requests?.fail(error)
    }
}

/// Serves a call with a single request as soon as that request has arrived. etcd 3.5 waits until
/// the socket is closed instead, so it never responds to such a call.
final class GatewaySingleRequest: RequestStream {
    private let call: GatewayCallTransport
    private let endpoint: RegisteredMethod
    private let metadata: CallMetadata
    private let dispatcher: ReplyDispatcher
    private var isServed = false

    init(
        call: GatewayCallTransport, endpoint: RegisteredMethod, metadata: CallMetadata,
        dispatcher: ReplyDispatcher
    ) {
        self.call = call
        self.endpoint = endpoint
        self.metadata = metadata
        self.dispatcher = dispatcher
    }

    func receive(_ payload: RequestPayload) {
        guard !isServed else { return }
        isServed = true
        endpoint.serve(payload, on: call, metadata: metadata, dispatcher: dispatcher)
    }

    func requestsEnded() {}

    /// Fails the call with InvalidArgument. It is called only for invalid JSON.
    func interrupt(_ status: GRPCStatus) {
        call.fail(GRPCStatus(.invalidArgument, status.message))
    }
}
