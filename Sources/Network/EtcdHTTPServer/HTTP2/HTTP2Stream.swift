//  The base class of HTTP/2 streams: their registration with the connection, and the methods that
//  libnghttp2's callbacks use.

import EtcdNet
package import NIOCore
import RuntimeCore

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
    /// Whether the handler still waits for the end of the request. Such a request has had no effect
    /// yet.
    private(set) final var isUnserved = false

    final let memory: ConnectionMemory
    /// The memory of the stream and of its request head.
    private final let headBytes: Int
    /// The held bytes of an unfinished request or message.
    private(set) final var collectedBytes = 0
    /// The bytes of a complete request, which its handler may retain until it responds.
    private(set) final var servedBytes = 0
    /// The memory of a large request, from its first bytes until its response.
    private final var upload: MemoryReservation?
    private var waitingDecoder: (() -> Void)?
    private final var uploadProgress = StallTimer()
    /// The bytes that return to the stream's flow-control window when `upload` no longer waits.
    private final var withheldBytes = 0
    /// What `countRequest` has added to the totals of the connection.
    private final var counted = (bytes: 0, unfinished: 0)
    /// The memory of the unsent response.
    final var outputBytes = 0 {
        didSet { memory.outputBytes += outputBytes - oldValue }
    }
    /// Whether libnghttp2 has deferred the response body because there was no output.
    final var isWaitingForOutput = false

    init(id: Int32, session: HTTP2Session) {
        self.id = id
        self.session = session
        loop = session.loop
        memory = session.memory
        headBytes =
            ConnectionMemory.requestBytes
            + min(session.headerLimiter.blockBytes, HTTP2Library.headerListBytes)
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
    /// processing (`consume`).
    func received(_ bytes: UnsafeRawBufferPointer) {}

    /// Handles the end of the request.
    func requestEnded() {}

    /// The stream has become writable.
    func becameWritable() {}

    /// The stream or its connection has closed.
    func closed() {}

    /// Bytes that will not be processed, and have not been returned to the flow-control window.
    var abandonedBytes: Int { 0 }
    /// Whether a part of the response waits for the client.
    var hasUnsentOutput: Bool { false }

    // MARK: Unfinished requests

    /// Marks the request as unfinished: it is served only after its end, so the timeout of
    /// unfinished requests applies. Call it while the head is passed to the handler.
    package final func expectEnd() {
        isUnserved = !requestHasEnded
        countRequest()
    }

    /// Whether the stream holds a part of a request, and lacks the rest.
    final var isUnfinished: Bool {
        !requestHasEnded && (isDiscardingRest || isUnserved || collectedBytes > 0)
    }

    /// Whether the request is unfinished, and the client may send the rest.
    var awaitsClient: Bool { isUnfinished && upload?.isWaiting != true }

    /// Whether the rest of the request may be read and discarded: the client is sending it, and the
    /// handler does not need it.
    var canDiscardRest: Bool { false }

    /// Keeps the stream open after its response, within the limits of unfinished requests.
    final func discardRest() {
        isDiscardingRest = true
        countRequest()
    }

    // MARK: Memory of the request

    /// Sets the held bytes of the unfinished request. Once they are many, memory is reserved for
    /// the whole request, and the client can fill only the current window until that succeeds.
    ///
    /// - Parameter expected: the memory of the whole request.
    final func setHeldBytes(_ count: Int, of expected: Int = ConnectionMemory.unstatedRequestBytes)
    {
        collectedBytes = count
        if count == 0, servedBytes == 0 {
            releaseReservation()
        } else if count > MemoryBudget.smallBytes, upload == nil, !requestIsEnding,
            loop.settings.servesClients
        {
            let upload = MemoryReservation(expected, .requests, for: memory.client, on: eventLoop) {
                [weak self] in self?.admitUpload()
            }
            self.upload = upload
            session?.chooseWindow(isWide: !upload.isWaiting)
            if !upload.isWaiting { admitUpload() }
        }
        countRequest()
    }

    /// Replaces the reservation of a request that grows after it has arrived, and calls `body` when
    /// there is room for `bytes`, unless the call has ended by then.
    package final func withRequestMemory(_ bytes: Int, _ body: @escaping () -> Void) {
        releaseReservation()
        upload = MemoryReservation(bytes, .requests, for: memory.client, on: eventLoop) {
            [weak self] in
            self?.admitUpload()
            self?.decodeInTurn(body)
        }
        // Filling that memory takes time, too.
        session?.work += bytes / HTTP2Limits.sliceBytes
        if hasReservation { decodeInTurn(body) }
    }

    /// Calls `decode` for a large request when its turn has come, unless the stream closes first.
    final func decodeInTurn(_ decode: @escaping () -> Void) {
        waitingDecoder = decode
        loop.turns.run(.largeRequest) { [weak self] in self?.waitingDecoder.take()?() }
    }

    /// Notes that the collected request is complete, and is passed to its handler.
    final func serveRequest() {
        servedBytes = exchange(&collectedBytes, with: 0)
        if upload?.isWaiting == true { releaseReservation() }
        countRequest()
    }

    /// Releases the memory of the request.
    final func release() {
        servedBytes = 0
        setHeldBytes(0)
    }

    /// Lets the request count as memory of the connection, for which nobody waits.
    final func releaseReservation() {
        guard upload.take() != nil else { return }
        session?.extendWindow(of: id, by: exchange(&withheldBytes, with: 0))
        countRequest()
    }

    /// Whether the memory for the whole request is reserved.
    final var hasReservation: Bool { upload?.isWaiting == false }

    /// Returns the reserved bytes if the request has stalled, and otherwise 0. Call it once a
    /// second.
    final func checkUpload() -> Int {
        let reserved = upload?.grantedBytes ?? 0
        let bytes = reserved > 0 && awaitsClient ? collectedBytes : nil
        return uploadProgress.tick(bytes: bytes, reservedBytes: reserved) ? reserved : 0
    }

    private final func admitUpload() {
        guard let session else { return }
        HTTP2Library.widenWindow(of: id, to: session.windows.bytes, in: session.session)
        session.extendWindow(of: id, by: exchange(&withheldBytes, with: 0))
        countRequest()
    }

    /// Returns processed bytes to the flow-control windows. The connection gets them even while
    /// this request waits for memory, so that its keep-alives and small requests go on.
    final func consume(_ count: Int) {
        guard let session else { return }
        guard upload?.isWaiting == true else { return session.consume(count, id) }
        withheldBytes += count
        session.extendWindow(by: count)
    }

    /// Brings the totals of the connection up to date.
    final func countRequest() {
        let body = collectedBytes + servedBytes + abandonedBytes - (upload?.grantedBytes ?? 0)
        count(bytes: headBytes + max(0, body), unfinished: isUnfinished ? 1 : 0)
    }

    private final func count(bytes: Int, unfinished: Int) {
        guard counted != (bytes, unfinished), let session else { return }
        memory.heldBytes += bytes - counted.bytes
        session.unfinishedStreams += unfinished - counted.unfinished
        counted = (bytes, unfinished)
    }

    // MARK: called by the session

    /// Counts a part of the body. Returns false if the body exceeds its Content-Length.
    final func accepts(_ count: Int) -> Bool {
        guard let remainingLength else { return true }
        self.remainingLength = remainingLength - count
        return count <= remainingLength
    }

    final func endRequest() {
        guard !requestHasEnded else { return }
        requestHasEnded = true
        isUnserved = false
        countRequest()
        requestEnded()
    }

    final func close() {
        waitingDecoder = nil
        guard session != nil else { return }
        count(bytes: 0, unfinished: 0)
        session = nil
        upload = nil
        outputBytes = 0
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
