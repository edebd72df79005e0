//  The types of the HTTP client's interface: short exchanges with a timeout, response streams and
//  uploads.

package import NIOCore
package import NIOHTTP1

package struct HTTPClientRequest: Sendable {
    package var method: String
    /// `http://host:port`, `https://[::1]:port` or `unix://path`, without the path of the resource.
    package var origin: String
    /// Path and query of the resource.
    package var target: String
    /// Content-Length is added, and Host if it is missing.
    package var headers: HTTPHeaders
    package var body: ByteBuffer
    /// Whether the request is idempotent, so that it may be retried; `nil` if its method decides.
    package var isRepeatable: Bool?
    /// The proxy to use; `nil` for a direct connection. Unsupported for streams and uploads.
    package var proxy: HTTPClientProxy?
    /// The IDs of the users of whom one must listen at the Unix socket `origin`; `nil` for any
    /// server. Unsupported for streams and uploads.
    package var serverUsers: Set<UInt32>?

    package init(
        method: String = "GET", origin: String, target: String, headers: HTTPHeaders = [:],
        body: ByteBuffer = ByteBuffer(), isRepeatable: Bool? = nil
    ) {
        self.method = method
        self.origin = origin
        self.target = target
        self.headers = headers
        self.body = body
        self.isRepeatable = isRepeatable
    }

    /// Whether the request may be sent again after the server has closed a reused connection.
    var maySendAgain: Bool {
        isRepeatable ?? ["GET", "HEAD", "PUT", "DELETE", "OPTIONS"].contains(method)
    }
}

package struct HTTPClientResponse: Sendable {
    package var status: Int
    package var headers: HTTPHeaders
    package var body: ByteBuffer
    /// Whether the exchange had to open a connection first.
    package var hasDialled = false

    package init(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        self.status = status
        self.headers = headers
        self.body = body
    }
}

/// Why an exchange failed. The description includes the address.
package struct HTTPClientError: Error, Sendable, CustomStringConvertible {
    package enum Kind: Sendable {
        case badAddress, connect, timeout, closed, malformed, tooLarge
        /// The source of an upload failed, or supplied more or less than was announced.
        case source
        case cancelled
    }
    /// Occurs in the error of every connection that has timed out, also in a `GRPCStatus`.
    package static let timeoutText = "timeout"

    package let kind: Kind
    package let description: String
    /// Whether every address of the server has refused the connection, as if nothing listens there.
    package let isRefusal: Bool

    package init(_ kind: Kind, _ description: String, isRefusal: Bool = false) {
        self.isRefusal = isRefusal
        self.kind = kind
        self.description = description
    }
}

/// Receives a long-lived response. All calls on the stream's event loop, in this order: `started`
/// once, `received` any number of times, `ended` exactly once (alone, if the connection failed).
package protocol HTTPClientStreamDelegate: AnyObject {
    func started(status: Int, headers: HTTPHeaders)
    func received(_ part: ByteBuffer)
    /// The response has ended. `error` is `nil` if the response is complete.
    func ended(_ error: HTTPClientError?)
}

/// A running exchange that can be cancelled. Use on its event loop only.
package protocol HTTPClientStream: AnyObject {
    func cancel()
}

/// A running exchange whose response can be paused. Use on its event loop only.
package protocol HTTPClientRelay: HTTPClientStream {
    /// How often the request was sent, and so may have been executed.
    var timesSent: Int { get }
    /// Stops reading until `resume`. Data that has already been read is still delivered.
    func pause()
    func resume()
}

/// Timeouts of a relayed exchange; `nil` for none.
package struct HTTPClientRelayLimits: Sendable {
    /// The time limit for opening a new connection.
    package var dial: TimeAmount
    /// The time limit for sending the request.
    package var write: TimeAmount?
    /// The time limit from the end of the request to the head of the response. Initially the same
    /// as `read`.
    package var head: TimeAmount?
    /// The time limit for each part of the response's body.
    package var read: TimeAmount?

    package init(dial: TimeAmount, write: TimeAmount?, read: TimeAmount?) {
        self.dial = dial
        self.write = write
        head = read
        self.read = read
    }
}

/// Supplies the body of an upload. Called on the event loop of the exchange, one call at a time.
package protocol HTTPClientBodySource: AnyObject {
    /// The next part; `nil` after the last one. A failure closes the connection.
    func nextPart() -> EventLoopFuture<ByteBuffer?>
}

/// An exchange with a long request body. Use on its event loop only.
package protocol HTTPClientUpload: AnyObject {
    /// The response. The future fails with `HTTPClientError` only.
    var response: EventLoopFuture<HTTPClientResponse> { get }
    /// Closes the connection. `response` fails with `.cancelled` unless it is complete.
    func cancel()
}
