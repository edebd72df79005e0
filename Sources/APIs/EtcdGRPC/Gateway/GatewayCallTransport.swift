//  A call over the JSON gateway: messages become JSON documents in an HTTP response.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdUsage
import NIOCore
import Protobuf
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The transport of one gateway call. Lives until the call has ended; confined to its event loop.
final class GatewayCallTransport: CallTransport {
    /// Writes the HTTP response; `nil` once the call has ended.
    private var responder: (any HTTPResponder)?
    private let isStreaming: Bool
    let responses: GatewayResponse
    private let successHeaders: HTTPHeaders
    private let memory: ClientMemory
    /// Encodes long responses; `nil` to encode them on the event loop.
    private let background: (any BackgroundPool)?
    private var hasStarted = false
    /// The encoded response of a unary call.
    private var response: ByteBuffer?
    /// The unsent output, while a response is being sent in parts.
    private var longOutput: LongOutput?
    /// Whether the response ends after `longOutput`.
    private var isEnding = false
    /// False if etcd's gateway would reject the call itself, before it opens a gRPC stream. Such an
    /// error has the format of a unary call's error.
    var reachesService = true
    var client: (any CallTransportDelegate)?
    let account: ClientAccount?
    private(set) var sentBytes = 0
    /// The requests of the call, if they arrive as a stream. Retained until the call has ended.
    var requests: GatewayRequests?
    /// Called once when the call has ended.
    var onEnd: (() -> Void)?

    init(
        responder: any HTTPResponder, isStreaming: Bool, responses: GatewayResponse,
        metadata: CallMetadata, background: (any BackgroundPool)?, accounts: CallAccounts?
    ) {
        account = accounts?.account(
            metadata, api: metadata.isProbe ? .console : .gateway, on: responder.eventLoop
        ) { metadata.userAgent }
        memory = metadata.connection.memory
        successHeaders =
            metadata.excerptBytes == nil
            ? GatewayResponse.successHeaders : GatewayResponse.excerptHeaders
        self.responder = responder
        self.background = background
        self.isStreaming = isStreaming
        self.responses = responses
        responder.onClose = { self.abandon() }
        responder.onWritable = { self.sendParts() }
    }

    /// The audit record of the HTTP request. It represents the call until the call has started.
    var audit: PendingRecord? { (responder as? any AuditedResponder)?.audit }

    /// The client disconnected.
    func abandon() {
        let client = client
        release()
        client?.transportClosed()
    }

    // MARK: CallTransport

    var isOpen: Bool { !isEnding && responder?.isOpen == true }
    var isWritable: Bool { longOutput == nil && responder?.isWritable == true }

    func send<Message: ProtobufMessage>(_ message: Message) throws(GRPCStatus) {
        guard isOpen else { return }
        let size = message.measure()
        if memory.isLongResponse(bytes: size) {
            return try sendInParts(size: size) { $0.write(message) }
        }
        sentBytes += size
        var json = isStreaming ? Array("{\"result\":".utf8) : []
        message.writeJSON(into: &json)
        if isStreaming {
            json += "}\n".utf8
            write(json)
        } else if response == nil {
            response = ByteBuffer(bytes: json)
        }
    }

    func send(_ response: EventsResponse) throws(GRPCStatus) {
        try sendInParts(size: response.size) { $0.write(response) }
    }

    private func sendInParts(size: Int, _ write: (inout ResponseWriter) -> Void) throws(GRPCStatus)
    {
        try GRPCStatus.check(responseBytes: size)
        start()
        guard isOpen, let loop = responder?.eventLoop else { return }
        sentBytes += size
        var writer = ResponseWriter(.json)
        if isStreaming { writer.write(json: "{\"result\":") }
        write(&writer)
        if isStreaming { writer.write(json: "}\n") }
        longOutput =
            longOutput ?? LongOutput(for: memory, on: loop) { [weak self] in self?.sendParts() }
        longOutput?.append(ResponseParts(writer), on: background)
        // The service must not be told that it can write while it is writing.
        if background == nil { loop.assumeIsolated().execute { self.sendParts() } }
    }

    /// Sends what the client accepts of `longOutput`, and then lets the call continue.
    private func sendParts() {
        while let responder, responder.isWritable, let part = longOutput?.take() {
            responder.write(ByteBuffer(bytes: part))
        }
        if longOutput?.isComplete == false { return }
        longOutput = nil
        if isEnding { finish() } else if isWritable { client?.transportBecameWritable() }
    }

    /// Begins a successful response whose length is not known, unless it has begun.
    private func start() {
        guard !hasStarted else { return }
        hasStarted = true
        if isStreaming {
            responder?.start(status: 200, headers: successHeaders)
        } else {
            responder?.startFinite(status: 200, headers: successHeaders)
        }
    }

    private func write(_ bytes: [UInt8]) {
        start()
        if let longOutput {
            longOutput.append(bytes)
        } else {
            responder?.write(ByteBuffer(bytes: bytes))
        }
    }

    func send<Message: ProtobufMessage>(
        _ type: Message.Type, size: Int, _ write: (inout [UInt8]) -> Void
    ) throws(GRPCStatus) {
        try GRPCStatus.check(responseBytes: size)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(size)
        write(&bytes)
        precondition(bytes.count == size, "a message of another size than stated")
        let message: Message
        do throws(ProtobufError) {
            message = try Message(decoding: Bytes(bytes))
        } catch {
            preconditionFailure("a message that we have encoded ourselves: \(error)")
        }
        try send(message)
    }

    func finish() {
        isEnding = true
        guard let responder, longOutput == nil else { return }
        let response = response
        release()
        if isStreaming || hasStarted {
            if !hasStarted { responder.start(status: 200, headers: GatewayResponse.otherHeaders) }
            responder.finish()
        } else {
            responder.respond(
                status: 200, headers: successHeaders,
                body: response ?? ByteBuffer(string: "{}"))
        }
    }

    func fail(_ status: GRPCStatus) {
        guard let responder, !isEnding else { return }
        if hasStarted {
            write(Array(responses.finalPart(status).readableBytesView))
            return finish()
        }
        release()
        if isStreaming, reachesService {
            responses.failStream(status, responder)
        } else {
            responses.fail(status, responder)
        }
    }

    func noteMalformedRequest() { reachesService = false }

    func beginWaiting() { responder?.beginWaiting() }
    func holdRequests() { requests?.hold() }
    func resumeRequests() { requests?.resume() }

    /// Breaks the reference cycles between responder, call and service.
    private func release() {
        responder?.onClose = nil
        responder?.onWritable = nil
        responder = nil
        client = nil
        response = nil
        longOutput = nil
        requests?.stop()
        requests = nil
        let onEnd = onEnd
        self.onEnd = nil
        onEnd?()
    }
}
