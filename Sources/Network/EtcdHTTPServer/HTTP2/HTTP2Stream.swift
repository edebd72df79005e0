//  The base class of HTTP/2 streams: their registration with the connection, and the methods that
//  libnghttp2's callbacks use.

package import NIOCore

/// A request and its response. Use on the event loop of its connection only. The session retains it
/// until the stream closes. Subclasses: `HTTP2Exchange` and `GRPCServerStream`.
package class HTTP2Stream {
    let id: Int32
    let loop: ListenerLoop
    /// `nil` once the stream is closed.
    private(set) var session: HTTP2Session?
    /// The index in the session's array of open streams.
    final var position = 0

    final var requestHasEnded = false
    /// Whether the frame that is arriving is the last one of the request.
    final var requestIsEnding = false
    /// Whether the stream is being reset, so that the rest of the request is ignored.
    final var isRejected = false
    /// Whether the response has been sent, and the stream only waits for the end of the request.
    private(set) final var isDiscardingRest = false
    /// Remaining bytes of the request's Content-Length; `nil` without one.
    final var remainingLength: Int?
    /// Held bytes of the request, which count against the connection's limit.
    private(set) final var collectedBytes = 0
    /// The memory charged for the request head while the handler waits for the end of the request.
    private final var headBytes = 0
    /// The bytes that a complete response is charged with until it has been sent.
    private final var responseBytes = 0
    /// Whether libnghttp2 has deferred the response body because there was no output.
    final var isWaitingForOutput = false

    init(id: Int32, session: HTTP2Session) {
        self.id = id
        self.session = session
        loop = session.loop
    }

    package final var eventLoop: any EventLoop { loop.eventLoop }

    enum Supply {
        /// The number of bytes written; `isLast` if they end the body.
        case bytes(Int, isLast: Bool)
        case nothingYet
    }

    // MARK: called by libnghttp2's callbacks

    /// Moves available bytes of the response body into `frame`.
    func supply(_ frame: UnsafeMutableRawBufferPointer) -> Supply { .nothingYet }

    /// Queues the trailers. Returns false if there are none.
    func submitTrailers(_ session: HTTP2Session) -> Bool { false }

    /// Handles a part of the request body. Must return its bytes to the flow-control window after
    /// processing (`HTTP2Session.consume`).
    func received(_ bytes: UnsafeRawBufferPointer) {}

    /// Handles the end of the request.
    func requestEnded() {}

    /// The stream has become writable.
    func becameWritable() {}

    /// The stream or its connection has closed.
    func closed() {}

    /// Bytes that will not be processed, and have not been returned to the flow-control window.
    var abandonedBytes: Int { 0 }

    // MARK: Unfinished requests

    /// Marks the request as unfinished: it is served only after its end, so the limits for
    /// unfinished requests apply. Call it while the head is passed to the handler.
    package final func expectEnd() {
        guard let session, !requestHasEnded, headBytes == 0 else { return }
        headBytes = HTTP2Limits.streamBytes + session.headerLimiter.blockBytes
        session.streamBytes += headBytes
    }

    /// Charges a complete response to the connection's memory until the stream closes, because a
    /// client can send thousands of requests and read no response. A long response is charged only
    /// up to `HTTP2Limits.streamHighWater`, so that its client may read it slowly.
    final func holdResponse(bytes: Int) {
        responseBytes = HTTP2Limits.streamBytes + min(bytes, HTTP2Limits.streamHighWater)
        session?.streamBytes += responseBytes
    }

    /// Whether the handler still waits for the end of the request. Such a request has had no effect
    /// yet.
    final var isUnserved: Bool { headBytes > 0 }

    /// Whether the stream holds a part of a request, and the client has yet to send the rest.
    var awaitsClient: Bool {
        !requestHasEnded && (isDiscardingRest || headBytes + collectedBytes > 0)
    }

    /// Whether the rest of the request may be read and discarded: the client is sending it, and the
    /// handler does not need it.
    var canDiscardRest: Bool { false }

    /// Keeps the stream open after its response, within the limits of unfinished requests.
    final func discardRest() {
        isDiscardingRest = true
        session?.streamBytes -= responseBytes
        holdResponse(bytes: 0)
    }

    // MARK: called by the session

    /// Counts a part of the body. Returns false if the body exceeds its Content-Length.
    final func accepts(_ count: Int) -> Bool {
        guard let remainingLength else { return true }
        self.remainingLength = remainingLength - count
        return count <= remainingLength
    }

    /// Sets the number of held bytes of the request. Returns false if it has grown and the
    /// connection exceeds its limit.
    final func setHeldBytes(_ count: Int) -> Bool {
        let growth = count - collectedBytes
        guard growth != 0, let session else { return true }
        collectedBytes = count
        session.collectedBytes += growth
        return growth < 0 || session.collectedBytes <= session.collectedBytesMax
    }

    /// Sets the number of held bytes to 0.
    final func release() { _ = setHeldBytes(0) }

    final func endRequest() {
        guard !requestHasEnded else { return }
        requestHasEnded = true
        session?.streamBytes -= headBytes
        headBytes = 0
        requestEnded()
    }

    final func close() {
        guard let owner = session else { return }
        release()
        owner.streamBytes -= headBytes + responseBytes
        session = nil
        closed()
    }

    /// Tells libnghttp2 to ask for output again, because there is more or the body has ended.
    final func outputChanged() {
        guard let session else { return }
        if isWaitingForOutput {
            isWaitingForOutput = false
            session.resume(self)
        }
        session.flushSoon()
    }
}
