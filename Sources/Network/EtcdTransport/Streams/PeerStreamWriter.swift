//  A stream that a peer has opened. This member sends its messages in the response.

import EtcdHTTPServer
import EtcdNet
import Logging
import NIOCore
import Raft
import RuntimeCore

/// The two streams from one member to another.
package enum PeerStreamKind: String, Sendable, CaseIterable {
    /// The stream for Raft messages of any type.
    case message
    /// The stream for appends only, which has a more compact encoding.
    case append = "msgapp"

    /// The name of the stream in etcd's log messages.
    var title: String { self == .message ? "stream Message" : "stream MsgApp v2" }
}

/// The sending end of a stream. It takes messages on any thread, and writes them on the event loop
/// of the HTTP response.
///
/// Its memory is bounded: messages wait in a queue while the connection has too many unsent bytes,
/// and are rejected when the queue has `Limits.peerQueueMax` messages.
final class PeerStreamWriter: Sendable {
    /// The size at which a batch of messages is written. Batches above the connection's high-water
    /// mark would save nothing.
    static let batchBytesMax = 256 << 10
    /// After writing this many bytes, the writer lets other tasks of the event loop run.
    static let passBytesMax = 4 << 20
    /// The maximum delay of a message with `mayWait`, so that it can share a write with later ones.
    static let batchDelay = TimeAmount.microseconds(500)

    private struct Outbox {
        var messages: [Message] = []
        /// When the oldest message was queued.
        var since = Instant(nanoseconds: 0)
        /// A `drain` is scheduled: on the loop, or when the connection becomes writable.
        var isScheduled = false
        /// A timer will drain the queue.
        var isHeld = false
        var isClosed = false

        mutating func append(_ added: [Message], at now: Instant) -> Int {
            if let last = messages.last, let next = added.first, next.replaces(last) {
                messages.removeLast()
            }
            if messages.isEmpty { since = now }
            let room = max(0, Limits.peerQueueMax - messages.count)
            messages += added.prefix(room)
            return max(0, added.count - room)
        }

        /// Returns true if the caller must schedule a `drain`.
        mutating func mustDrain() -> Bool {
            if isScheduled || messages.isEmpty { return false }
            isScheduled = true
            return true
        }
    }

    private enum Step {
        case nothing
        case drain
        case hold
    }

    let kind: PeerStreamKind
    private let context: PeerContext
    private let loop: any EventLoop
    private let outbox = Locked(Outbox())
    private let output: NIOLoopBoundBox<PeerStreamOutput?>

    /// Begins the response. Call on the responder's loop.
    ///
    /// - Parameter closed: called once on the loop when the stream fails or the writer itself
    ///   closes it, but not after `close`.
    init(
        kind: PeerStreamKind, context: PeerContext, responder: any HTTPResponder,
        closed: @escaping @Sendable (PeerStreamWriter) -> Void
    ) {
        self.kind = kind
        self.context = context
        loop = responder.eventLoop
        output = NIOLoopBoundBox(
            PeerStreamOutput(kind: kind, responder: responder), eventLoop: responder.eventLoop)
        responder.onClose = { [weak self] in
            self?.broken("the connection was closed", closed)
        }
        responder.onWritable = { [weak self] in
            self?.output.value?.progressed()
            self?.drain()
        }
        output.value?.heartbeatTimer = loop.scheduleRepeatedTask(
            initialDelay: PeerStreamOutput.heartbeatInterval,
            delay: PeerStreamOutput.heartbeatInterval
        ) { [weak self] task in
            guard let self, self.output.value != nil else { return task.cancel() }
            if self.output.value?.sendHeartbeatOrDetectStall(self.context.counters) == true {
                self.broken("the peer does not read", closed)
            }
        }
    }

    /// Queues messages for the stream, and schedules a write if none is pending.
    ///
    /// - Parameter mayWait: whether the messages may be delayed by `batchDelay`, to share a write
    ///   with others.
    /// - Returns: how many of the messages, counted from the end, were rejected.
    func post(_ messages: [Message], at now: Instant, mayWait: Bool = false) -> Int {
        let (rejected, step) = outbox.withLock { outbox -> (Int, Step) in
            if outbox.isClosed { return (messages.count, .nothing) }
            let rejected = outbox.append(messages, at: now)
            if !mayWait { return (rejected, outbox.mustDrain() ? .drain : .nothing) }
            if outbox.isScheduled || outbox.isHeld { return (rejected, .nothing) }
            outbox.isHeld = true
            return (rejected, .hold)
        }
        switch step {
        case .nothing: break
        case .drain: loop.execute { self.drain() }
        case .hold: loop.scheduleTask(in: Self.batchDelay) { self.release() }
        }
        return rejected
    }

    /// Writes delayed messages now.
    func flush() {
        if outbox.withLock({ $0.mustDrain() }) { loop.execute { self.drain() } }
    }

    private func release() {
        let drains = outbox.withLock { outbox in
            outbox.isHeld = false
            guard outbox.mustDrain() else { return false }
            // The deliberate delay must not count as latency of the connection.
            outbox.since = context.clock.monotonic()
            return true
        }
        if drains { drain() }
    }

    /// Writes the queued messages and completes the response.
    func close() {
        loop.execute {
            self.drain()
            self.outbox.withLock { $0.isClosed = true }
            guard let output = self.output.value else { return }
            self.output.value = nil
            output.end()
        }
    }

    private func drain() {
        loop.preconditionInEventLoop()
        guard let output = output.value else { return }
        var (messages, since) = outbox.withLock { outbox in
            outbox.isScheduled = !outbox.messages.isEmpty
            defer { outbox.messages = [] }
            return (outbox.messages, outbox.since)
        }
        if messages.isEmpty { return }
        var written = 0
        var position = 0
        while position < messages.count, written < Self.passBytesMax, output.isWritable {
            let batch = output.write(messages[position...], bytesMax: Self.batchBytesMax)
            position += batch.messages
            written += batch.bytes
            record(batch, since: since)
        }
        messages.removeFirst(position)
        requeue(messages, since: since, isWritable: output.isWritable)
    }

    /// Puts unsent messages back into the queue and schedules the next `drain`.
    private func requeue(_ rest: [Message], since: Instant, isWritable: Bool) {
        let continues = outbox.withLock { outbox in
            if !rest.isEmpty {
                outbox.messages = rest + outbox.messages
                outbox.since = since
            }
            if outbox.messages.isEmpty {
                outbox.isScheduled = false
                return false
            }
            outbox.isScheduled = true
            return isWritable
        }
        // If the connection is not writable, `onWritable` calls `drain`.
        if continues { loop.execute { self.drain() } }
    }

    private func record(_ batch: PeerStreamOutput.Batch, since: Instant) {
        context.counters.sentBytes.add(UInt64(batch.bytes))
        if batch.appendSizes.isEmpty { return }
        let now = context.clock.monotonic()
        context.statistics.appendsWritten(bytes: batch.appendSizes, at: now)
        context.statistics.appendsSent(
            to: context.peer, times: UInt64(batch.appendSizes.count),
            milliseconds: Double(now.nanoseconds(since: since)) / 1e6)
    }

    private func broken(_ reason: String, _ closed: (PeerStreamWriter) -> Void) {
        guard let output = output.value else { return }
        self.output.value = nil
        output.closeNow()
        let lost = outbox.withLock { outbox in
            outbox.isClosed = true
            defer { outbox.messages = [] }
            return outbox.messages.count
        }
        context.counters.sentFailures.add(UInt64(lost))
        context.logger.warning(
            "lost TCP streaming connection with remote peer",
            metadata: [
                "stream-writer-type": "\(kind.title)", "remote-peer-id": "\(context.peer)",
                "error": "\(reason)",
            ])
        closed(self)
    }
}

extension Message {
    /// An append that contains only a commit index.
    var isCommitOnly: Bool { kind == .append && entries.isEmpty }

    /// Whether this message makes `earlier`, sent just before it, redundant.
    fileprivate func replaces(_ earlier: Message) -> Bool {
        earlier.isCommitOnly && kind == .append && term == earlier.term && index >= earlier.index
            && commit >= earlier.commit
    }
}
