//  The transport of a gRPC call: collects and decompresses the request of an HTTP/2 stream, passes
//  it to the method, and encodes the response.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdUsage
import RuntimeCore

/// Collects the request of a call and sends its response. Lives until the call has ended; confined
/// to its event loop.
final class GRPCCallTransport: CallTransport, GRPCServerStreamDelegate {
    /// `nil` once the call has ended.
    private var stream: GRPCServerStream?
    private let endpoint: RegisteredMethod
    private let encoding: CallEncoding
    private let metadata: CallMetadata
    private let dispatcher: ReplyDispatcher
    private var traffic: ClientTraffic { endpoint.interceptor.traffic }
    var client: (any CallTransportDelegate)?
    var account: ClientAccount?
    private(set) var sentBytes = 0
    /// Whether the longest accepted message is shorter than the settings say, for lack of memory.
    var isLimitedByMemory = false

    /// Receives the requests of a streaming call.
    private var requestStream: (any RequestStream)?
    /// The single request of other calls.
    private var request: Bytes?
    /// Whether the call has been passed to its method, which then writes its audit record.
    private var isServed = false

    init(
        stream: GRPCServerStream, endpoint: RegisteredMethod, encoding: CallEncoding,
        metadata: CallMetadata, dispatcher: ReplyDispatcher
    ) {
        self.stream = stream
        self.endpoint = endpoint
        self.encoding = encoding
        self.metadata = metadata
        self.dispatcher = dispatcher
    }

    func begin() {
        guard endpoint.method.kind == .bidirectional else {
            stream?.expectEnd()
            return
        }
        isServed = true
        requestStream = endpoint.open(on: self, metadata: metadata, dispatcher: dispatcher)
    }

    // MARK: GRPCServerStreamDelegate

    func received(_ message: Bytes, flags: UInt8) {
        guard let stream else { return }
        traffic.messageReceived(bytes: message.count)
        let stated =
            flags == 0 ? 0 : min(CallEncoding.statedBytes(of: message), stream.messageBytesMax)
        guard stated > MemoryBudget.smallBytes, requestStream == nil, request == nil else {
            return take(message, flags: flags, hasMemory: false)
        }
        // A large request waits for its memory in compressed form.
        stream.holdInput()
        stream.keptBytes = message.count
        stream.withRequestMemory(stated) {
            self.take(message, flags: flags, hasMemory: true)
            stream.resumeInput()
        }
    }

    private func take(_ message: Bytes, flags: UInt8, hasMemory: Bool) {
        guard let stream else { return }
        var message = message
        if flags != 0 {
            // Flow control cannot limit compressed messages: the bytes of one window may inflate to
            // a thousand times their size.
            let memory = metadata.connection.memory
            if memory.executesTooMuch && !hasMemory || memory.budget.isOverdrawn {
                return interrupt(GRPCStatus(.unavailable, "etcdserver: too many requests"))
            }
            do throws(GRPCStatus) {
                message = try encoding.decoded(
                    message, flags: flags, bytesMax: stream.messageBytesMax)
            } catch {
                return interrupt(error)
            }
        }
        if let requestStream {
            requestStream.receive(.protobuf(message))
        } else if request == nil {
            request = message
            stream.keptBytes = message.count
        } else {
            interrupt(
                GRPCStatus(
                    .internal,
                    "cardinality violation: received multiple request messages for "
                        + "non-client-streaming RPC"))
        }
    }

    func receivedMalformed(_ error: GRPCFramingError) {
        switch error {
        case .tooLarge(let size):
            let limit = stream?.messageBytesMax ?? 0
            interrupt(
                GRPCStatus(
                    .resourceExhausted,
                    "grpc: received message larger than max (\(size) vs. \(limit))"
                        + (isLimitedByMemory ? ": \(MemoryBudget.requestLimitText)" : "")))
        case .truncated: interrupt(GRPCStatus(.internal, "unexpected EOF"))
        }
    }

    func requestEnded() {
        if let requestStream { return requestStream.requestsEnded() }
        guard let request else {
            return interrupt(
                GRPCStatus(
                    .internal,
                    "cardinality violation: received no request message from "
                        + "non-client-streaming RPC"))
        }
        // Do not retain the request: the call may last long.
        self.request = nil
        isServed = true
        endpoint.serve(.protobuf(request), on: self, metadata: metadata, dispatcher: dispatcher)
    }

    func streamClosed() {
        recordUnserved(.canceled)
        let client = client
        release()
        client?.transportClosed()
    }

    func streamBecameWritable() { client?.transportBecameWritable() }

    /// Ends the call, through its request stream if it has one.
    private func interrupt(_ status: GRPCStatus) {
        if let requestStream { return requestStream.interrupt(status) }
        recordUnserved(status)
        endpoint.trace(metadata)?.end(status)
        fail(status)
    }

    private func recordUnserved(_ status: GRPCStatus) {
        if !isServed, stream != nil { endpoint.audit(metadata, on: self)?.note(status) }
    }

    // MARK: CallTransport

    var isOpen: Bool { stream?.isOpen ?? false }
    var isWritable: Bool { stream?.isWritable ?? false }

    func send<Message: ProtobufMessage>(_ message: Message) throws(GRPCStatus) {
        let size = message.measure()
        if metadata.connection.memory.isLongResponse(bytes: size) {
            try sendInParts(size: size) { $0.write(message) }
        } else {
            try send(Message.self, size: size) { message.encode(into: &$0, size: size) }
        }
    }

    func send<Message: ProtobufMessage>(
        _ type: Message.Type, size: Int, _ write: (inout [UInt8]) -> Void
    ) throws(GRPCStatus) {
        guard let stream, stream.isOpen else { return }
        try GRPCStatus.check(responseBytes: size)
        stream.send(size: size, write)
        sentBytes += size
        traffic.messageSent(bytes: size)
    }

    func send(_ response: EventsResponse) throws(GRPCStatus) {
        try sendInParts(size: response.size) { $0.write(response) }
    }

    private func sendInParts(size: Int, _ write: (inout ResponseWriter) -> Void) throws(GRPCStatus)
    {
        try GRPCStatus.check(responseBytes: size)
        var writer = ResponseWriter(.protobuf)
        write(&writer)
        let parts = ResponseParts(writer)
        // Pages of the database may have to be read from the disk.
        stream?.send(size: size, parts, on: parts.isInPlace ? endpoint.interceptor.background : nil)
        sentBytes += size
        traffic.messageSent(bytes: size)
    }

    func finish() {
        guard let stream else { return }
        release()
        stream.finish()
    }

    func fail(_ status: GRPCStatus) {
        guard let stream else { return }
        release()
        stream.finish(status: status.code.rawValue, message: status.message)
    }

    func holdRequests() { stream?.holdInput() }
    func resumeRequests() { stream?.resumeInput() }
    func beginWaiting() { stream?.beginWaiting() }

    /// Breaks the reference cycles between stream, call and service.
    private func release() {
        stream = nil
        client = nil
        requestStream = nil
        request = nil
    }
}
