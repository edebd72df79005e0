//  The interface between HTTP/1.1 or HTTP/2 connections and request handlers.

package import NIOCore
package import NIOHTTP1
package import RuntimeCore

/// The request line and headers of a request.
package struct HTTPRequestHead: Sendable {
    package var method: String
    /// The raw request target: path and query, still percent-encoded.
    package var target: String
    package var headers: HTTPHeaders
    package var version: ProtocolVersion
    package var connection: ConnectionInfo
    /// Whether the request asks for an upgrade to WebSocket; `WebSocketHandshake` validates it. A
    /// handler may return `HTTPBodyPlan.webSocket` only for such a request.
    package var requestsWebSocket = false

    package enum ProtocolVersion: Sendable, Hashable { case http10, http11, http2 }

    package init(
        method: String, target: String, headers: HTTPHeaders, version: ProtocolVersion,
        connection: ConnectionInfo
    ) {
        self.method = method
        self.target = target
        self.headers = headers
        self.version = version
        self.connection = connection
    }
}

/// Describes the connection of a request. All requests of a connection share one object.
package final class ConnectionInfo: Sendable {
    /// `ip:port`, or the path of a unix socket.
    package let remoteAddress: String
    /// `remoteAddress` without the port.
    package let host: String
    package let localAddress: String
    package let isTLS: Bool
    /// Common name of the verified client certificate, if there is one.
    package let commonName: String?
    package let memory: ClientMemory
    /// Completes when the connection has closed; `nil` if that is not known.
    package let closed: EventLoopFuture<Void>?
    /// What the handler has last counted the connection's requests for; `nil` without `closed`.
    package let account: NIOLoopBoundBox<AnyObject?>?

    /// - Parameter memory: the connection's account; `nil` for one without a limit.
    package init(
        remoteAddress: String, localAddress: String, isTLS: Bool = false,
        commonName: String? = nil, memory: ClientMemory? = nil, closed: EventLoopFuture<Void>? = nil
    ) {
        self.closed = closed
        account = closed.map { .makeEmptyBox(valueType: AnyObject.self, eventLoop: $0.eventLoop) }
        self.memory = memory ?? ClientMemory(client: remoteAddress)
        self.remoteAddress = remoteAddress
        host = remoteAddress.isEmpty ? "unix socket" : remoteAddress.withoutPort
        self.localAddress = localAddress
        self.isTLS = isTLS
        self.commonName = commonName
    }
}

/// How to process the body of a request.
package enum HTTPBodyPlan {
    /// Collect up to `maximum` bytes, then call `HTTPHandler.handle`. A longer body gets 413, and
    /// the connection closes.
    case collect(maximum: Int)
    /// Call `HTTPHandler.handle` immediately with an empty body. The real one is discarded; if it
    /// exceeds 256 KiB, the connection closes.
    case ignore
    /// Pass chunks to the sink as they arrive, with backpressure.
    case stream(any HTTPBodySink)
    /// Accept the WebSocket handshake. The request's responder is unusable from then on.
    case webSocket(WebSocketPlan)
}

/// Receives a streamed request body. Called on the connection's event loop.
package protocol HTTPBodySink: AnyObject {
    /// Receives the next part of the body. Reading pauses until the future completes.
    func receive(_ chunk: ByteBuffer) -> EventLoopFuture<Void>
    /// The body is complete.
    func complete()
    /// The connection was closed, or the body is malformed.
    func fail(_ error: any Error)
    /// The number of received bytes that the sink retains; 0 by default. They count against the
    /// memory budget. While there are any, the request counts as unfinished, and times out unless
    /// the client continues to send.
    var heldBytes: Int { get }
}

extension HTTPBodySink {
    package var heldBytes: Int { 0 }
}

/// Serves the requests of a listener. Called on the event loop of the connection; must not block.
package protocol HTTPHandler: Sendable {
    /// Decides how the body of a request is received. By default it is ignored.
    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan
    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder)
    /// The handler for HTTP/2 requests with a gRPC content type. If `nil`, the default, they are
    /// handled like other requests. Read once per connection.
    var grpcHandler: (any GRPCServerHandler)? { get }
    /// Called instead of `plan` for a request that the listener rejects for its origin. Does
    /// nothing by default.
    func noteRejection(of head: HTTPRequestHead, status: Int)
}

extension HTTPHandler {
    package func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        .ignore
    }

    package var grpcHandler: (any GRPCServerHandler)? { nil }
    package func noteRejection(of head: HTTPRequestHead, status: Int) {}
}

/// Writes the response to one request. Use on `eventLoop` only.
///
/// Call either `respond` once, or `start`, `write` any number of times and `finish`. Calls after
/// the connection has closed are ignored. Everything written in one event loop iteration is flushed
/// together.
package protocol HTTPResponder: AnyObject {
    var eventLoop: any EventLoop { get }
    /// False after the client has disconnected.
    var isOpen: Bool { get }
    /// False while the transport holds more unsent bytes than its high-water mark.
    var isWritable: Bool { get }
    /// A number that grows while the client receives bytes, however slowly; 0 if that is not known.
    var acknowledgedBytes: UInt64 { get }
    /// Called once if the client disconnects before the response is finished.
    var onClose: (() -> Void)? { get set }
    /// Called whenever `isWritable` becomes true again.
    var onWritable: (() -> Void)? { get set }

    /// Sends a complete response. Content-Length and Date are added; a HEAD request gets no body.
    func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer)
    /// Begins a response and flushes its head. With a Content-Length header the body must have
    /// exactly that length, otherwise the connection is closed. Without one HTTP/1.1 uses chunked
    /// encoding.
    func start(status: Int, headers: HTTPHeaders)
    /// Begins a response like `start`, for a body that is available without waiting for an event.
    /// Unlike with `start`, a client that has half-closed its connection still receives it.
    func startFinite(status: Int, headers: HTTPHeaders)
    /// Queues a part of the body, which is flushed at the end of the event loop iteration.
    func write(_ part: ByteBuffer)
    func finish()
    /// Closes the connection or resets the HTTP/2 stream without finishing the response.
    func abort()
    /// Announces that the response may wait indefinitely, as for a lock or an event. Other requests
    /// then no longer wait for the memory of this one. Does nothing by default.
    func beginWaiting()
    /// Begins a response like `start`, and hands it over to another event loop. Its output then no
    /// longer depends on the listener's loops. This responder must not be used any more.
    ///
    /// - Parameter resume: receives the responder for the body, on that responder's event loop. It
    ///   is not called if the connection closes first. A response that shares its connection with
    ///   others, as with HTTP/2, stays where it is.
    func moveStream(
        to loop: any EventLoop, status: Int, headers: HTTPHeaders,
        resume: @escaping @Sendable (any HTTPResponder) -> Void)
}

extension HTTPResponder {
    package var acknowledgedBytes: UInt64 { 0 }
    package func beginWaiting() {}

    package func moveStream(
        to loop: any EventLoop, status: Int, headers: HTTPHeaders,
        resume: @escaping @Sendable (any HTTPResponder) -> Void
    ) {
        start(status: status, headers: headers)
        resume(self)
    }

    package func startFinite(status: Int, headers: HTTPHeaders) {
        start(status: status, headers: headers)
    }
}
