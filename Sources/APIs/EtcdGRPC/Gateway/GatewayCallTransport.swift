//  A call over the JSON gateway: messages become JSON documents in an HTTP response.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import NIOCore
import Protobuf
import RuntimeCore

/// The transport of one gateway call. Lives until the call has ended; confined to its event loop.
final class GatewayCallTransport: CallTransport {
    /// Writes the HTTP response; `nil` once the call has ended.
    private var responder: (any HTTPResponder)?
    private let isStreaming: Bool
    let responses: GatewayResponse
    /// Encodes long responses; `nil` to encode them on the event loop.
    private let background: (any BackgroundPool)?
    private var hasStarted = false
    /// The encoded response of a unary call.
    private var response: ByteBuffer?
    /// A response is being encoded in the background.
    private var isEncoding = false
    /// False if etcd's gateway would reject the call itself, before it opens a gRPC stream. Such an
    /// error has the format of a unary call's error.
    var reachesService = true
    var client: (any CallTransportDelegate)?
    /// The requests of the call, if they arrive as a stream. Retained until the call has ended.
    var requests: GatewayRequests?
    /// Called once when the call has ended.
    var onEnd: (() -> Void)?

    init(
        responder: any HTTPResponder, isStreaming: Bool, responses: GatewayResponse,
        background: (any BackgroundPool)?
    ) {
        self.responder = responder
        self.background = background
        self.isStreaming = isStreaming
        self.responses = responses
        responder.onClose = { self.abandon() }
        responder.onWritable = { self.client?.transportBecameWritable() }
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

    var isOpen: Bool { responder?.isOpen ?? false }
    var isWritable: Bool { responder?.isWritable ?? false }

    func send<Message: ProtobufMessage>(_ message: Message) throws(GRPCStatus) {
        guard let responder else { return }
        // Checks the protobuf size before writing any JSON. JSON may be several times as long, but
        // has the same size limit: a `ByteBuffer` holds at most twice that limit, and one write
        // through TLS exactly that limit.
        let size = message.measure()
        try GRPCStatus.check(responseBytes: size)
        guard isStreaming else {
            if let background, size > Limits.shortResponseBytesMax {
                encode(message, on: background, responder.eventLoop)
            } else if response == nil {
                response = try Self.encoded(message)
            }
            return
        }
        var line = Array("{\"result\":".utf8)
        message.writeJSON(into: &line)
        line += [UInt8(ascii: "}"), UInt8(ascii: "\n")]
        try GRPCStatus.check(responseBytes: line.count)
        if !hasStarted {
            hasStarted = true
            responder.start(status: 200, headers: GatewayResponse.successHeaders)
        }
        responder.write(ByteBuffer(bytes: line))
    }

    private static func encoded(_ message: some ProtobufMessage) throws(GRPCStatus) -> ByteBuffer {
        var json: [UInt8] = []
        message.writeJSON(into: &json)
        try GRPCStatus.check(responseBytes: json.count)
        return ByteBuffer(bytes: json)
    }

    private func encode(
        _ message: some ProtobufMessage, on background: any BackgroundPool, _ loop: any EventLoop
    ) {
        isEncoding = true
        let box = NIOLoopBound(self, eventLoop: loop)
        background.submit {
            let result = Result { () throws(GRPCStatus) in try Self.encoded(message) }
            loop.execute { box.value.finish(result) }
        }
    }

    private func finish(_ result: Result<ByteBuffer, GRPCStatus>) {
        isEncoding = false
        switch result {
        case .success(let json):
            response = json
            finish()
        case .failure(let status): fail(status)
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
        guard let responder, !isEncoding else { return }
        let response = response
        release()
        if isStreaming {
            if !hasStarted { responder.start(status: 200, headers: GatewayResponse.otherHeaders) }
            responder.finish()
        } else {
            responder.respond(
                status: 200, headers: GatewayResponse.successHeaders,
                body: response ?? ByteBuffer(string: "{}"))
        }
    }

    func fail(_ status: GRPCStatus) {
        guard let responder else { return }
        release()
        if hasStarted {
            responder.write(responses.finalPart(status))
            responder.finish()
        } else if isStreaming, reachesService {
            responses.failStream(status, responder)
        } else {
            responses.fail(status, responder)
        }
    }

    func noteMalformedRequest() { reachesService = false }

    func holdRequests() { requests?.hold() }
    func resumeRequests() { requests?.resume() }

    /// Breaks the reference cycles between responder, call and service.
    private func release() {
        responder?.onClose = nil
        responder?.onWritable = nil
        responder = nil
        client = nil
        response = nil
        requests?.stop()
        requests = nil
        let onEnd = onEnd
        self.onEnd = nil
        onEnd?()
    }
}
