//  Single POST requests to a peer, for messages without an open stream.

import EtcdHTTPClient
import EtcdProto
import Logging
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Sends Raft messages as single POST requests. It takes messages on any thread and posts them on
/// the Raft loop. Several requests run at once, so messages may arrive out of order.
final class PeerPipeline: Sendable {
    /// The maximum number of concurrent POST requests (etcd's value).
    static let parallelMax = 4
    /// The maximum number of queued messages (etcd's value).
    static let queueMax = 64
    /// A POST fails when it has made no progress for this time.
    static let timeout = TimeAmount.seconds(10)

    private struct Queue {
        var waiting: [Message] = []
        var running = 0
        var isStopped = false
    }

    private let context: PeerContext
    private let urls: NIOLoopBoundBox<PeerURLs>
    private let queue = Locked(Queue())

    init(context: PeerContext, urls: NIOLoopBoundBox<PeerURLs>) {
        self.context = context
        self.urls = urls
    }

    /// Queues messages for sending.
    ///
    /// - Returns: how many messages at the end of the array were dropped, because the queue is full
    ///   or stopped.
    func post(_ messages: [Message]) -> Int {
        let (rejected, wakes) = queue.withLock { queue in
            if queue.isStopped { return (messages.count, false) }
            let room = Self.queueMax - queue.waiting.count
            queue.waiting += messages.prefix(room)
            return (max(0, messages.count - room), queue.running < Self.parallelMax)
        }
        if wakes { context.loop.execute { self.run() } }
        return rejected
    }

    /// Drops the queued messages. Requests in flight complete.
    func stop() {
        queue.withLock {
            $0.isStopped = true
            $0.waiting = []
        }
    }

    private func run() {
        while let message = next() { send(message) }
    }

    private func next() -> Message? {
        queue.withLock { queue in
            if queue.waiting.isEmpty || queue.running == Self.parallelMax { return nil }
            queue.running += 1
            return queue.waiting.removeFirst()
        }
    }

    private func send(_ message: Message) {
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        let url = urls.value.current
        var headers = context.identity.requestHeaders()
        headers.add(name: "Content-Type", value: "application/protobuf")
        let request = HTTPClientRequest(
            method: "POST", origin: url, target: "/raft", headers: headers,
            body: ByteBuffer(bytes: bytes))
        let start = context.clock.monotonic()
        let count = bytes.count
        context.client.execute(
            request, on: context.loop, timeout: Self.timeout, maximumBody: 64 << 10
        ).whenComplete { result in
            if case .success(let response) = result {
                self.context.disagreements.note(
                    response, of: self.context.peer, url, at: self.context.clock.monotonic())
            }
            self.finished(message, PeerPostOutcome(result), url, bytes: count, start: start)
            self.queue.withLock { $0.running -= 1 }
            self.run()
        }
    }

    private func finished(
        _ message: Message, _ outcome: PeerPostOutcome, _ url: String, bytes: Int, start: Instant
    ) {
        let now = context.clock.monotonic()
        switch outcome {
        case .taken:
            context.activity.postSucceeded(at: now)
            context.counters.sentBytes.add(UInt64(bytes))
            if message.kind == .append {
                context.statistics.appendsWritten(bytes: [bytes], at: now)
                context.statistics.appendsSent(
                    to: context.peer, times: 1,
                    milliseconds: Double(now.nanoseconds(since: start)) / 1e6)
            }
            return
        case .localMemberRemoved: context.localMemberRemoved()
        case .failed(let reason):
            urls.value.failed(url)
            context.activity.failed(reason)
        }
        if message.kind == .append { context.statistics.appendFailed(to: context.peer) }
        context.counters.sentFailures.add()
        context.delegate.peerUnreachable(context.peer)
    }
}

/// The result of a POST to a peer (Protocol/peer-and-disk.md 2.1).
enum PeerPostOutcome {
    case taken
    case localMemberRemoved
    case failed(String)

    init(_ result: Result<HTTPClientResponse, any Error>) {
        switch result {
        case .failure(let error): self = .failed("\(error)")
        case .success(let response):
            let text = String(buffer: response.body).trimmingLineEnd()
            switch response.status {
            case 204: self = .taken
            // A 403 also reports a message to the wrong member, or comes from a proxy in between.
            case 403 where text.contains(PeerRejection.removedMember): self = .localMemberRemoved
            case 412: self = .failed("request rejected by remote peer: \(text)")
            default: self = .failed("unexpected http status \(response.status): \(text)")
            }
        }
    }
}
