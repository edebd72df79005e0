//  The transport of one v3 call: a gRPC stream, or an HTTP request to the JSON gateway.

package import EtcdNet
package import EtcdProto
package import EtcdUsage
package import RuntimeCore

/// Sends the responses of one call to its client. Confined to its event loop.
///
/// Any number of `send`s, then `finish` or `fail` once. Calls after the end are ignored.
package protocol CallTransport: AnyObject {
    /// False once the call has ended.
    var isOpen: Bool { get }
    /// False while the transport holds more unsent bytes than its high-water mark.
    var isWritable: Bool { get }
    /// Notified of the end and of writability. Retained until the call has ended.
    var client: (any CallTransportDelegate)? { get set }
    /// Where the call is counted; `nil`, the default, if it is not.
    var account: ClientAccount? { get }
    /// The size of the responses so far, as protobuf; 0 by default.
    var sentBytes: Int { get }

    /// Throws if the message is too long. It is not sent then, and the call continues.
    func send<Message: ProtobufMessage>(_ message: Message) throws(GRPCStatus)
    /// Sends a message that is encoded in parts: `write` appends exactly `size` bytes of a
    /// `Message`'s protobuf form. It is not called for a message that is too long.
    func send<Message: ProtobufMessage>(
        _ type: Message.Type, size: Int, _ write: (inout [UInt8]) -> Void
    ) throws(GRPCStatus)
    /// Sends a long watch response. Its events are copied only as the client receives them.
    func send(_ response: EventsResponse) throws(GRPCStatus)
    func finish()
    func fail(_ status: GRPCStatus)
    /// Announces that the call fails because its request cannot be decoded. Ignored by default.
    func noteMalformedRequest()

    /// Stops the delivery of requests until `resumeRequests`; meanwhile flow control stops the
    /// client. For calls with a stream of requests.
    func holdRequests()
    func resumeRequests()
    /// Announces that the call may wait indefinitely, so that its request must not hold back other
    /// requests. Ignored by default.
    func beginWaiting()
}

extension CallTransport {
    package var account: ClientAccount? { nil }
    package var sentBytes: Int { 0 }
    package func noteMalformedRequest() {}
    package func beginWaiting() {}
}

extension ClientMemory {
    /// Returns whether a response of this size is sent in parts, instead of being copied at once.
    func isLongResponse(bytes: Int) -> Bool {
        bytes > Limits.shortResponseBytesMax
            || bytes > Limits.copiedResponseBytesMax && budget.isScarce(.responses)
    }
}

/// Receives notifications from the transport of a call.
package protocol CallTransportDelegate: AnyObject {
    /// The client disconnected or cancelled the call before it was finished. Called once.
    func transportClosed()
    /// `isWritable` is true again.
    func transportBecameWritable()
}

/// An undecoded request message.
package enum RequestPayload: Sendable {
    case protobuf(Bytes)
    indirect case json(GatewayJSON)

    var byteCount: Int {
        switch self {
        case .protobuf(let bytes): bytes.count
        case .json(let json): json.byteCount
        }
    }
}

/// Receives the requests of a streaming call, in order of arrival, on the call's event loop.
package protocol RequestStreamHandler<Request>: AnyObject {
    associatedtype Request: ProtobufMessage

    func receive(_ request: Request)
    /// The client sends no more requests; it may still read responses.
    func requestsEnded()
    /// The call ended from outside: the client disconnected, the deadline expired, or the required
    /// leader was lost. No method is called afterwards.
    func closed()
}

/// Passes the undecoded requests of a streaming call from the transport to the service.
package protocol RequestStream: AnyObject {
    /// A payload that cannot be decoded ends the call.
    func receive(_ payload: RequestPayload)
    func requestsEnded()
    /// Ends the call, because the transport cannot read further requests.
    func interrupt(_ status: GRPCStatus)
}
