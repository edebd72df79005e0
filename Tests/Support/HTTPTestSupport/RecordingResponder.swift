//  A responder that records what a handler sends.

import EtcdHTTPServer
package import NIOCore
package import NIOHTTP1

/// Records one response. Use on `eventLoop` only.
package final class RecordingResponder: HTTPResponder {
    package let eventLoop: any EventLoop
    package private(set) var isOpen = true
    package var isWritable = true
    package var acknowledgedBytes: UInt64 = 0
    package var onClose: (() -> Void)?
    package var onWritable: (() -> Void)?
    /// Whether the client disconnects when it receives the head.
    package var closesAtStart = false

    package private(set) var status: Int?
    package private(set) var headers = HTTPHeaders()
    /// The body as it was written.
    package private(set) var parts: [String] = []
    package private(set) var bytes = ByteBuffer()
    package var body: String { parts.joined() }
    package private(set) var isFinished = false
    package private(set) var isAborted = false

    package init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    package func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        start(status: status, headers: headers)
        write(body)
        finish()
    }

    package func start(status: Int, headers: HTTPHeaders) {
        precondition(self.status == nil, "a second response")
        self.status = status
        self.headers = headers
        if closesAtStart { close() }
    }

    package func write(_ part: ByteBuffer) {
        precondition(!isFinished, "a part after the end")
        parts.append(String(buffer: part))
        bytes.writeImmutableBuffer(part)
    }

    package func finish() {
        precondition(!isFinished, "a second end")
        isFinished = true
    }

    package func abort() { isAborted = true }

    /// Disconnects the client.
    package func close() {
        isOpen = false
        let callback = onClose
        onClose = nil
        callback?()
    }

    package func becomeWritable() {
        isWritable = true
        onWritable?()
    }
}
