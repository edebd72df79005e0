//  Writes the response to one HTTP/2 request, other than a gRPC call.

import NIOCore
import NIOHTTP1

final class HTTP2Exchange: HTTP2Stream, HTTPResponder {
    enum State { case waiting, streaming, finished }

    enum Body {
        case discarding
        case collector(ByteBuffer, maximum: Int)
        case sink(any HTTPBodySink)
    }

    private(set) var state = State.waiting

    // The request.
    let fields: HTTP2RequestFields
    var request: HTTPRequestHead?
    var body = Body.discarding
    /// Received parts that wait until the sink is ready.
    var waitingParts = CircularBuffer<ByteBuffer>(initialCapacity: 0)
    var sinkIsBusy = false
    /// Size of the part that the sink is processing.
    var bytesInSink = 0
    var isFeeding = false
    /// Whether the body was too large, so that no more of it is to be read.
    var exceedsLimit = false

    // The response.
    private var parts = CircularBuffer<ByteBuffer>(initialCapacity: 0)
    private var wasFull = false
    private var isHEAD: Bool { fields.method == "HEAD" }

    var onClose: (() -> Void)?
    var onWritable: (() -> Void)?

    init(id: Int32, session: HTTP2Session, fields: HTTP2RequestFields) {
        self.fields = fields
        super.init(id: id, session: session)
    }

    var isOpen: Bool { session != nil && state != .finished }

    var isWritable: Bool {
        guard isOpen else { return false }
        if outputBytes < memory.highWater { return true }
        wasFull = true
        return false
    }

    // MARK: HTTPResponder

    func respond(status: Int, headers: HTTPHeaders, body: ByteBuffer) {
        guard let session, state == .waiting else { return }
        state = .finished
        release()
        let allowsBody = HTTPStatus.allowsBody(status)
        let sendsBody = allowsBody && !isHEAD && body.readableBytes > 0
        if sendsBody { append(body) }
        session.submitHead(
            self, status: status, headers: headers,
            contentLength: allowsBody ? body.readableBytes : nil, hasBody: sendsBody)
        onClose = nil
        onWritable = nil
    }

    func start(status: Int, headers: HTTPHeaders) {
        guard let session, state == .waiting else { return }
        state = .streaming
        session.submitHead(
            self, status: status, headers: headers,
            contentLength: HTTPStatus.allowsBody(status) ? headers.statedLength : nil,
            hasBody: true)
    }

    func write(_ part: ByteBuffer) {
        guard session != nil, state == .streaming, part.readableBytes > 0, !isHEAD else { return }
        append(part)
        outputChanged()
    }

    func finish() {
        guard session != nil, state == .streaming else { return }
        state = .finished
        release()
        onClose = nil
        onWritable = nil
        outputChanged()
    }

    func beginWaiting() { releaseReservation() }

    func abort() {
        guard let session, state != .finished else { return }
        state = .finished
        release()
        onClose = nil
        onWritable = nil
        session.reset(self)
    }

    override func closed() {
        let callback = onClose
        let interrupted = requestHasEnded ? .discarding : body
        state = .finished
        body = .discarding
        onClose = nil
        onWritable = nil
        parts.removeAll()
        waitingParts.removeAll()
        if case .sink(let sink) = interrupted { sink.fail(HTTPBodyError.connectionClosed) }
        callback?()
    }

    override func becameWritable() { onWritable?() }

    override func received(_ bytes: UnsafeRawBufferPointer) { take(bytes) }

    override func requestEnded() { finishBody() }

    override var hasUnsentOutput: Bool { !parts.isEmpty }
    override var awaitsClient: Bool { !sinkIsBusy && super.awaitsClient }

    override var canDiscardRest: Bool {
        if case .discarding = body { !fields.expectsContinue && !exceedsLimit } else { false }
    }

    override var abandonedBytes: Int {
        waitingParts.reduce(bytesInSink) { $0 + $1.readableBytes }
    }

    // MARK: Sending

    /// Queues a part of the response body. Joins small parts, which share a frame anyway.
    private func append(_ part: ByteBuffer) {
        outputBytes += part.readableBytes
        if part.readableBytes < 1_024, let last = parts.last?.readableBytes, last < 8_192 {
            _ = parts.modify(parts.index(before: parts.endIndex)) { $0.writeImmutableBuffer(part) }
        } else {
            parts.append(part)
        }
    }

    override func supply(_ frame: UnsafeMutableRawBufferPointer) -> Supply {
        var filled = 0
        while filled < frame.count, !parts.isEmpty {
            let count = min(parts[parts.startIndex].readableBytes, frame.count - filled)
            parts[parts.startIndex].readWithUnsafeReadableBytes { source in
                let target = UnsafeMutableRawBufferPointer(rebasing: frame[filled...])
                target.copyMemory(from: UnsafeRawBufferPointer(rebasing: source[..<count]))
                return count
            }
            filled += count
            if parts[parts.startIndex].readableBytes == 0 { parts.removeFirst() }
        }
        outputBytes -= filled
        if wasFull, outputBytes <= memory.highWater / 4, onWritable != nil {
            wasFull = false
            session?.becameWritable(self)
        }
        if state == .finished, parts.isEmpty { return .bytes(filled, isLast: true) }
        return filled > 0 ? .bytes(filled, isLast: false) : .nothingYet
    }
}
