//  Streamed requests over the JSON gateway: consecutive JSON values in the body of one HTTP
//  request, served while the rest is still arriving.

import EtcdHTTPServer
import EtcdNet
import JSON
import NIOCore
import RuntimeCore

/// Splits a request body into messages and passes them to the call's request stream. Confined to
/// its event loop.
///
/// As in etcd 3.5, an invalid first message fails the call, and a later invalid message ends the
/// request stream without an error. Since 3.6, etcd reports no error for the first message either,
/// so such a watch never gets a response.
final class GatewayRequests: HTTPBodySink {
    private let eventLoop: any EventLoop
    private let messageBytesMax: Int
    private let call: GatewayCallTransport
    /// Receives the messages; `nil` before the call starts and after it has ended.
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

    /// Whether the service has paused the delivery of further requests.
    private var isHeld = false
    private var isDelivering = false
    /// The promise of the last `receive`; reading continues when it is completed. It stays pending
    /// while the delivery is paused or the call has not started.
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
        deliverMessages()
        guard isWaiting || (isHeld && requestStream != nil) else {
            return eventLoop.makeSucceededVoidFuture()
        }
        let promise = eventLoop.makePromise(of: Void.self)
        accepted = promise
        return promise.futureResult
    }

    var heldBytes: Int { pending.readableBytes }

    func complete() {
        hasEnded = true
        deliverMessages()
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

    /// Called when the call has ended.
    func stop() {
        release()
        resumeReading()
    }

    private func proceed() {
        deliverMessages()
        if !isHeld { resumeReading() }
    }

    private func resumeReading() {
        let accepted = accepted
        self.accepted = nil
        accepted?.succeed()
    }

    // MARK: private steps

    /// Delivers complete messages. Not reentrant: services call `resume` while they receive a
    /// message.
    private func deliverMessages() {
        guard !isDelivering else { return }
        isDelivering = true
        defer { isDelivering = false }
        while !isHeld, let requestStream {
            do throws(GRPCStatus) {
                if let value = try nextValue() {
                    messages += 1
                    requestStream.receive(.json(value))
                } else {
                    if hasEnded { end(requestStream) }
                    return
                }
            } catch {
                reject(requestStream, error)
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

    private func reject(_ requestStream: any RequestStream, _ status: GRPCStatus) {
        if messages > 0 { return end(requestStream) }
        release()
        call.noteMalformedRequest()
        requestStream.interrupt(status)
    }

    /// Returns the next complete message, or `nil` if more bytes are needed or none are left.
    private func nextValue() throws(GRPCStatus) -> GatewayJSON? {
        guard let length = try nextLength() else { return nil }
        let bytes = pending.readBytes(length: length) ?? []
        scanned = 0
        if pending.readableBytes == 0 { pending = ByteBuffer() }
        do throws(JSONError) {
            return try GatewayJSON(
                Bytes(bytes), isFirstGeneration: call.responses.isFirstGeneration)
        } catch {
            throw GRPCStatus(.unknown, error.description)
        }
    }

    private func nextLength() throws(GRPCStatus) -> Int? {
        let end = pending.withUnsafeReadableBytes { text in
            Result { () throws(JSONFlaw) in try scanner.feed(text, from: scanned) }
        }
        do throws(JSONFlaw) {
            if let length = try end.get() { return length }
            scanned = pending.readableBytes
            if hasEnded, try scanner.feedEnd() { return scanned }
        } catch {
            throw GRPCStatus(.unknown, "bad JSON: \(error.reason)")
        }
        if !scanner.isInside {
            // Whitespace between messages.
            pending = ByteBuffer()
            scanned = 0
        }
        guard scanned <= messageBytesMax else {
            throw GRPCStatus(.unknown, "message of more than \(messageBytesMax) bytes")
        }
        return nil
    }
}
