//  Passes the responses of a call or of a watch to an async task.

import EtcdHTTPClient
package import EtcdNet
package import EtcdProto
import NIOCore
package import RuntimeCore

/// A queue that keeps the elements that arrive on an event loop until a task takes them. Use on
/// that loop only.
class Inbox<Element: Sendable> {
    private let loop: any EventLoop
    private var elements: ArraySlice<Element> = []
    private var status: GRPCStatus?
    private var waiter: EventLoopPromise<ArraySlice<Element>>?

    init(loop: any EventLoop) { self.loop = loop }

    /// How many elements the task takes at once, to save changes of thread.
    var batchMax: Int { 1 }

    /// Called when the task has taken the last element that was kept.
    func drained() {}

    /// Cancels the call or the watch that supplies the elements.
    func cancel() { end(.canceled) }

    /// Passes `element` to the waiting task, or queues it if no task waits.
    ///
    /// - Returns: whether the element was queued.
    @discardableResult
    final func add(_ element: Element) -> Bool {
        guard let waiter = waiter.take() else {
            elements.append(element)
            return true
        }
        waiter.succeed([element])
        return false
    }

    /// Ends the sequence with `status`, unless it has already ended.
    final func end(_ status: GRPCStatus) {
        guard self.status == nil else { return }
        self.status = status
        if let waiter = waiter.take() { next().cascade(to: waiter) }
    }

    /// Returns the next elements, or none after the last one if the status is `ok`. Allows one
    /// pending call at a time.
    final func next() -> EventLoopFuture<ArraySlice<Element>> {
        precondition(waiter == nil, "two readers of one stream")
        if !elements.isEmpty {
            let batch = Array(elements.prefix(batchMax))
            elements.removeFirst(batch.count)
            if elements.isEmpty {
                elements = []
                drained()
            }
            return loop.makeSucceededFuture(batch[...])
        }
        if let status {
            return status.code == .ok
                ? loop.makeSucceededFuture([]) : loop.makeFailedFuture(status)
        }
        let promise = loop.makePromise(of: ArraySlice<Element>.self)
        waiter = promise
        return promise.futureResult
    }
}

/// The responses of a call or a watch, in the order of their arrival. The call or watch ends when
/// this object is released, or when the task that reads it is cancelled. Only one task may read at
/// a time; otherwise it is callable from any thread.
package final class ClientStream<Response: ProtobufMessage>: AsyncSequence, Sendable {
    package typealias Failure = GRPCStatus

    package struct AsyncIterator: AsyncIteratorProtocol {
        let stream: ClientStream

        package func next() async throws(GRPCStatus) -> Response? { try await stream.next() }
    }

    private let inbox: NIOLoopBoundBox<Inbox<Response>?>
    /// The responses that have left the inbox, and that the reader has not seen yet.
    private let taken = Locked<ArraySlice<Response>>([])

    /// - Parameter start: runs on `loop`, before anything else that concerns this stream.
    init(loop: any EventLoop, start: @escaping @Sendable () -> Inbox<Response>) {
        inbox = .makeEmptyBox(eventLoop: loop)
        loop.execute { [inbox] in inbox.value = start() }
    }

    deinit { cancel() }

    package func makeAsyncIterator() -> AsyncIterator { AsyncIterator(stream: self) }

    /// Returns the next response, or `nil` after a regular end.
    package func next() async throws(GRPCStatus) -> Response? {
        if let response = taken.withLock({ Self.takeFirst(&$0) }) { return response }
        let batch = try await nextBatch()
        return taken.withLock { taken in
            taken = batch
            return Self.takeFirst(&taken)
        }
    }

    /// Unlike `popFirst` alone, releases the batch with its last response.
    private static func takeFirst(_ batch: inout ArraySlice<Response>) -> Response? {
        defer { if batch.isEmpty { batch = [] } }
        return batch.popFirst()
    }

    private func nextBatch() async throws(GRPCStatus) -> ArraySlice<Response> {
        let loop = inbox.eventLoop
        do {
            return try await withTaskCancellationHandler {
                try await loop.flatSubmit { [inbox] in
                    inbox.value?.next() ?? loop.makeFailedFuture(GRPCStatus.canceled)
                }.get()
            } onCancel: {
                cancel()
            }
        } catch {
            throw GRPCStatus(error)
        }
    }

    /// Sends a further request of a duplex call.
    package func send(_ request: some ProtobufMessage) {
        inbox.eventLoop.execute { [inbox] in
            (inbox.value as? CallInbox<Response>)?.call?.send(request)
        }
    }

    /// Ends the call or the watch. The reader then receives `GRPCStatus.canceled`.
    package func cancel() {
        inbox.eventLoop.execute { [inbox] in inbox.value?.cancel() }
    }
}

/// The queue of a call's responses. While it is not empty, flow control stops the server.
final class CallInbox<Response: ProtobufMessage>: Inbox<Response>, GRPCClientCallDelegate {
    var call: ClusterCall?

    override var batchMax: Int { 32 }

    override func drained() { call?.resume() }

    override func cancel() { call?.abort() }

    func received(_ message: Bytes) {
        do throws(GRPCStatus) {
            if add(try Response(received: message)) { call?.pause() }
        } catch {
            end(error)
            call?.abort()
        }
    }

    func ended(_ status: GRPCStatus) {
        call = nil
        end(status)
    }
}

/// The responses of a watch. If too many are kept, the watch leaves its stream until they have been
/// read, so that a slow reader neither delays other watches nor uses unlimited memory.
final class WatchInbox: Inbox<WatchResponse>, WatchReceiver {
    private static let keptBytesMax = 64 << 20

    private let stream: WatchStream
    /// The watch that supplies the responses; `nil` after it has ended.
    private var watch: StreamedWatch?
    /// The size of the responses that have been queued since the queue was last empty.
    private var keptBytes = 0

    init(_ request: WatchCreateRequest, on stream: WatchStream, loop: any EventLoop) {
        self.stream = stream
        super.init(loop: loop)
        watch = StreamedWatch(request, receiver: self)
        drained()
    }

    override func drained() {
        keptBytes = 0
        if let watch { stream.add(watch) }
    }

    override func cancel() { failed(.canceled) }

    func received(_ response: WatchResponse) {
        if add(response) { keptBytes += response.encodedSize }
        if response.canceled { return failed(.ok) }
        if keptBytes > Self.keptBytesMax, let watch { stream.remove(watch) }
    }

    func failed(_ status: GRPCStatus) {
        if let watch = watch.take() { stream.remove(watch) }
        end(status)
    }
}

extension ProtobufMessage {
    /// Decodes a message of a server.
    package init(received bytes: Bytes) throws(GRPCStatus) {
        do {
            try self.init(decoding: bytes)
        } catch {
            throw GRPCStatus(
                .internal, "grpc: failed to unmarshal the received message: \(error)")
        }
    }
}
