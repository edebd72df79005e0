//  Writes the response to one request of an HTTP/1.1 connection.

import EtcdNet
import NIOCore
import NIOHTTP1

/// The responder of one HTTP/1.1 request. Use on the event loop of its connection only. Retains its
/// session until the response has ended.
final class HTTP1Exchange: HTTPResponder {
    enum State { case waiting, streaming, finished, aborted }

    let loop: ListenerLoop
    private(set) var session: HTTP1Session?
    private(set) var state = State.waiting
    /// Output that waits until the responses to earlier requests have ended.
    var held = ByteBuffer()
    /// The memory of the request, which its handler may retain until the response has ended.
    var requestBytes = ConnectionMemory.requestBytes
    let isHEAD: Bool
    let isHTTP10: Bool
    /// Whether the client permits further requests on this connection.
    let keepAlive: Bool
    /// Whether the connection closes after the response: its head says so, or only closing marks
    /// the end of its body.
    private(set) var closesConnection = false
    /// Whether input may be unread when the connection closes after this response.
    private(set) var lingers = false
    /// Whether the response has begun, and may wait indefinitely for its next part.
    private(set) var isOpenEnded = false
    private var isChunked = false
    /// Remaining bytes of a body with Content-Length; `nil` without one.
    private var remainingLength: Int?

    var onClose: (() -> Void)?
    var onWritable: (() -> Void)?

    init(session: HTTP1Session, head: HTTP1Head) {
        self.session = session
        loop = session.loop
        isHEAD = head.isHEAD
        isHTTP10 = head.isHTTP10
        keepAlive = head.keepAlive
    }

    var eventLoop: any EventLoop { loop.eventLoop }

    var isOpen: Bool { session != nil }

    var isWritable: Bool { session?.isWritable(self) ?? false }

    var acknowledgedBytes: UInt64 { session?.context?.channel.acknowledgedBytes ?? 0 }

    var isDone: Bool { state == .finished || state == .aborted }

    func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        guard let session, state == .waiting else { return }
        let allowsBody = HTTPStatus.allowsBody(status)
        let count = body.readableBytes
        if allowsBody, !isHEAD, count > HTTPServerLimits.statedLengthMax {
            startStream(status, headers, session)
            write(body)
            finish()
            return
        }
        // For HEAD, Go sends the Content-Length of the omitted body if it is small.
        let isStated = !isHEAD || (count > 0 && count <= HTTPServerLimits.statedLengthMax)
        let framing: HTTP1ResponseHead.Framing =
            allowsBody && isStated ? .length(count) : .none
        let sendsBody = allowsBody && !isHEAD && body.readableBytes > 0
        let isSmall = body.readableBytes <= HTTPServerLimits.copiedBodyMax
        var head = head(status, headers, framing, session)
        head.sniffsType = allowsBody && count > 0
        session.write(for: self) { output in
            head.write(
                to: &output, date: loop.date(), body: sendsBody && isSmall ? body : nil)
        }
        if sendsBody, !isSmall { session.writeLarge(body, for: self) }
        end(.finished)
    }

    func start(status: Int, headers: HTTPHeaders) {
        guard let session, state == .waiting else { return }
        startStream(status, headers, session)
        isOpenEnded = true
        session.exchangeStarted()
    }

    func startFinite(status: Int, headers: HTTPHeaders) {
        guard let session, state == .waiting else { return }
        startStream(status, headers, session)
    }

    func moveStream(
        to loop: any EventLoop, status: Int, headers: HTTPHeaders,
        resume: @escaping @Sendable (any HTTPResponder) -> Void
    ) {
        guard let session, state == .waiting else { return }
        let begin: @Sendable (HTTP1Exchange) -> Void = {
            $0.start(status: status, headers: headers)
            resume($0)
        }
        guard loop !== eventLoop, session.canMove else { return begin(self) }
        state = .streaming
        isOpenEnded = true
        session.move(self, to: loop, begin)
    }

    private func startStream(_ status: Int, _ headers: HTTPHeaders, _ session: HTTP1Session) {
        state = .streaming
        let hasBody = HTTPStatus.allowsBody(status) && !isHEAD
        let length = HTTPStatus.allowsBody(status) ? headers.statedLength : nil
        remainingLength = hasBody ? length : nil
        isChunked = hasBody && !isHTTP10 && length == nil
        if hasBody, isHTTP10, length == nil { closesConnection = true }
        let framing: HTTP1ResponseHead.Framing =
            length.map { .length($0) } ?? (isChunked ? .chunked : .none)
        let head = head(status, headers, framing, session)
        session.write(for: self) { $0.writeHead(head, date: loop.date()) }
    }

    func write(_ part: ByteBuffer) {
        let count = part.readableBytes
        guard let session, state == .streaming, count > 0, !isHEAD else { return }
        if let remainingLength {
            guard count <= remainingLength else { return abort() }
            self.remainingLength = remainingLength - count
        }
        guard count <= HTTPServerLimits.copiedBodyMax else {
            if isChunked { session.write(for: self) { $0.writeChunkSize(count) } }
            session.writeLarge(part, for: self)
            if isChunked { session.write(for: self) { $0.writeStaticString("\r\n") } }
            return
        }
        session.write(for: self) { output in
            if isChunked { output.writeChunkSize(count) }
            output.writeImmutableBuffer(part)
            if isChunked { output.writeStaticString("\r\n") }
        }
    }

    func finish() {
        guard let session, state == .streaming else { return }
        if let remainingLength, remainingLength > 0 { return abort() }
        if isChunked { session.write(for: self) { $0.writeStaticString("0\r\n\r\n") } }
        end(.finished)
    }

    func beginWaiting() { session?.beginWaiting() }

    func abort() {
        guard session != nil, !isDone else { return }
        end(.aborted)
    }

    /// Sends a response without a body that the session makes itself, without a handler. `start`
    /// has the status line and the header fields before Date, and `end` the fields after Date.
    func respondWithoutBody(_ start: StaticString, end: StaticString, closes: Bool) {
        guard let session, state == .waiting else { return }
        closesConnection = closes
        lingers = closes
        session.write(for: self) { output in
            output.writeStaticString(start)
            output.writeStaticString("Date: ")
            output.writeBytes(loop.date())
            output.writeStaticString("\r\n")
            output.writeStaticString(end)
            output.writeStaticString("\r\n")
        }
        self.end(.finished)
    }

    /// Responds to an invalid request with an error, and closes the connection.
    func reject(_ rejection: HTTP1ErrorResponse) {
        guard let session, state == .waiting else { return }
        closesConnection = true
        lingers = true
        session.write(for: self) { $0.writeString(rejection.wire) }
        end(.finished)
    }

    /// The connection has closed.
    func connectionClosed() {
        guard !isDone else { return }
        state = .finished
        session = nil
        let callback = onClose
        onClose = nil
        onWritable = nil
        callback?()
    }

    /// Ends this exchange after its response, because the connection changes to another protocol.
    func detach() {
        state = .finished
        session = nil
        onClose = nil
        onWritable = nil
    }

    private func end(_ final: State) {
        state = final
        let owner = session
        session = nil
        onClose = nil
        onWritable = nil
        owner?.exchangeEnded(self)
    }

    private func head(
        _ status: Int, _ headers: HTTPHeaders, _ framing: HTTP1ResponseHead.Framing,
        _ session: HTTP1Session
    ) -> HTTP1ResponseHead {
        if !keepAlive || session.mustClose(after: self) { closesConnection = true }
        let connection: HTTP1ResponseHead.Connection
        if isHTTP10 {
            connection = closesConnection ? .unstated : .keepAlive
        } else {
            connection = closesConnection ? .close : .unstated
        }
        return HTTP1ResponseHead(
            isHTTP10: isHTTP10, status: status, headers: headers, framing: framing,
            connection: connection)
    }
}

extension HTTPHeaders {
    /// The value of a valid Content-Length header.
    var statedLength: Int? {
        first(name: "Content-Length").flatMap { Int($0) }.flatMap { $0 >= 0 ? $0 : nil }
    }
}

extension ByteBuffer {
    fileprivate mutating func writeHead(_ head: HTTP1ResponseHead, date: [UInt8]) {
        head.write(to: &self, date: date, body: nil)
    }

    /// Writes the size line of a chunk.
    fileprivate mutating func writeChunkSize(_ size: Int) {
        writeWithUnsafeMutableBytes(minimumWritableBytes: 20) { memory in
            var cursor = ByteCursor(memory)
            let start = cursor.position
            cursor.writeHexadecimal(size)
            cursor.write("\r\n")
            return cursor.position - start
        }
    }
}
