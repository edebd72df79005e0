//  Streamed requests over the JSON gateway: consecutive JSON values in the body of one HTTP
//  request, served while the rest is still arriving.

import EtcdNet
import NIOCore
import Protobuf
import RuntimeCore

/// Splits a request body into messages and passes them to the call's request stream. Confined to
/// its event loop.
///
/// As in etcd 3.5, an invalid first message fails the call, and a later one ends the requests
/// without an error. Since 3.6, etcd ends them in both cases, and a watch never responds.
final class GatewayRequests: HTTPBodySink {
    private let eventLoop: any EventLoop
    private let messageBytesMax: Int
    private let call: GatewayCallTransport
    /// `nil` before the call starts and after it has ended.
    private var requestStream: (any RequestStream)?
    /// The call has not started; received data is buffered.
    private var isWaiting = true

    private var scanner = JSONScanner()
    /// Received data that has not been delivered. Its first `scanned` bytes belong to an incomplete
    /// message.
    private var pending = ByteBuffer()
    private var scanned = 0
    private var hasEnded = false
    private var messages = 0

    /// Expensive requests between two checks of their rate, so that pauses are not too short.
    private static let requestsPerTurn = 64
    private var expensiveCount = 0
    private var expensiveRequests = TokenBucket.expensiveRequests
    /// Whether the rate limit holds the requests; `isHeld` if the service does.
    private var isPaused = false
    private var isHeld = false
    private var mayDeliver: Bool { !isHeld && !isPaused }
    private var isWorking = false
    /// Completes the last `receive`, so that reading continues. Pending while requests are held or
    /// the call has not started.
    private var accepted: EventLoopPromise<Void>?

    init(call: GatewayCallTransport, eventLoop: any EventLoop, messageBytesMax: Int) {
        self.call = call
        self.eventLoop = eventLoop
        self.messageBytesMax = messageBytesMax
    }

    func start(_ requestStream: any RequestStream) {
        self.requestStream = requestStream
        isWaiting = false
        proceed()
    }

    // MARK: HTTPBodySink

    func receive(_ chunk: ByteBuffer) -> EventLoopFuture<Void> {
        guard requestStream != nil || isWaiting else { return eventLoop.makeSucceededVoidFuture() }
        if pending.readableBytes == 0 {
            pending = chunk
        } else {
            // Otherwise the buffer would keep the messages that are already delivered.
            pending.discardReadBytes()
            pending.writeImmutableBuffer(chunk)
        }
        work()
        guard isWaiting || (!mayDeliver && requestStream != nil) else {
            return eventLoop.makeSucceededVoidFuture()
        }
        let promise = eventLoop.makePromise(of: Void.self)
        accepted = promise
        return promise.futureResult
    }

    var heldBytes: Int { pending.readableBytes }

    func complete() {
        hasEnded = true
        work()
    }

    func fail(_ error: any Error) {
        stop()
        call.abandon()
    }

    // MARK: the call's side

    func hold() { isHeld = true }

    func resume() {
        guard isHeld else { return }
        isHeld = false
        proceed()
    }

    /// Counts the current message towards the rate limit of the call.
    func countExpensive() {
        expensiveRequests.use(1, now: eventLoop.now)
        expensiveCount += 1
        guard expensiveCount % Self.requestsPerTurn == 0, !isPaused,
            let wait = expensiveRequests.wait(now: eventLoop.now)
        else { return }
        isPaused = true
        eventLoop.assumeIsolated().scheduleTask(in: wait) {
            self.isPaused = false
            self.proceed()
        }
    }

    /// Called when the call has ended.
    func stop() {
        release()
        readOn()
    }

    private func proceed() {
        work()
        if mayDeliver { readOn() }
    }

    private func readOn() {
        let accepted = accepted
        self.accepted = nil
        accepted?.succeed()
    }

    // MARK: private steps

    /// Delivers complete messages. Not reentrant: services call `resume` while they receive a
    /// message.
    private func work() {
        guard !isWorking else { return }
        isWorking = true
        defer { isWorking = false }
        while mayDeliver, let requestStream {
            do throws(JSONScanner.Failure) {
                if let value = try nextValue() {
                    messages += 1
                    requestStream.receive(.json(value))
                } else {
                    if hasEnded { end(requestStream) }
                    return
                }
            } catch {
                reject(requestStream, error.text)
            }
        }
    }

    /// Drops further requests; the call may continue.
    private func release() {
        requestStream = nil
        isWaiting = false
        pending = ByteBuffer()
        scanned = 0
    }

    private func end(_ requestStream: any RequestStream) {
        release()
        requestStream.requestsEnded()
    }

    private func reject(_ requestStream: any RequestStream, _ text: String) {
        if messages > 0 { return end(requestStream) }
        release()
        requestStream.interrupt(GRPCStatus(.unknown, text))
    }

    /// `nil` when more bytes are needed, or none are left.
    private func nextValue() throws(JSONScanner.Failure) -> GatewayJSON? {
        guard let length = try nextLength() else { return nil }
        let bytes = pending.readBytes(length: length) ?? []
        scanned = 0
        if pending.readableBytes == 0 { pending = ByteBuffer() }
        return try GatewayJSON(
            Bytes(bytes), isFirstGeneration: call.responses.isFirstGeneration)
    }

    private func nextLength() throws(JSONScanner.Failure) -> Int? {
        let view = pending.readableBytesView
        for position in scanned..<view.count {
            switch try scanner.feed(view[view.startIndex + position]) {
            case .proceed: break
            case .ended: return position + 1
            case .endedBefore: return position
            }
        }
        scanned = view.count
        if hasEnded, try scanner.feedEnd() { return scanned }
        if !scanner.isInside {
            // Whitespace between messages.
            pending = ByteBuffer()
            scanned = 0
        }
        guard scanned <= messageBytesMax else {
            throw JSONScanner.Failure(
                text: "message of more than \(messageBytesMax) bytes")
        }
        return nil
    }
}
