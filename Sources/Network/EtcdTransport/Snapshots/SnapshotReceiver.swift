//  Receives the body of a snapshot request: length, message, and the database up to the end of the
//  body (Protocol/peer-and-disk.md 2.5).

import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import Logging
import NIOCore
import Protobuf
import Raft
import RuntimeCore

/// Receives one snapshot and writes its database to a file. Use on the event loop of its request
/// only. The file is kept only if the database is complete and the Raft message was delivered. A
/// long message goes to a file, too.
final class SnapshotReceiver: HTTPBodySink {
    /// The state after the message was read.
    private struct Incoming {
        let message: Message
        let counters: PeerCounters?
        let start: Instant
        var index: UInt64 { message.snapshot?.metadata.index.rawValue ?? 0 }
    }

    private let transport: PeerTransport
    private let reply: PeerReply
    /// What has arrived, and is not in a file.
    private var buffer = PeerFrameBuffer()
    /// The bytes of a long message that have yet to arrive; 0 while it is decoded.
    private var missingBytes: Int?
    /// Whether the body has ended while the message was decoded.
    private var hasEnded = false
    /// Whether this request counts among the transfers.
    private var hasSlot = false
    private var incoming: Incoming?
    /// Writes a long message, and then the database.
    private var writer: SnapshotWriter?
    /// The response was sent or the connection is lost: further data is ignored.
    private var isOver = false
    /// Whether a write to disk is in progress. The sender is then not to blame for a pause, and
    /// does not time out.
    private var isWriting = false
    private var arrivedAt = NIODeadline.now()
    private var timer: Scheduled<Void>?

    init(transport: PeerTransport, reply: PeerReply) {
        self.transport = transport
        self.reply = reply
        startTimer(in: transport.snapshots.stallTimeout)
    }

    private var loop: any EventLoop { reply.responder.eventLoop }

    // MARK: Receiving

    func receive(_ chunk: ByteBuffer) -> EventLoopFuture<Void> {
        arrivedAt = .now()
        if isOver { return loop.makeSucceededVoidFuture() }
        if incoming != nil { return save(chunk) }
        buffer.append(chunk)
        if missingBytes == nil { readMessage() }
        return missingBytes == nil ? beginDatabase() : continueLongMessage()
    }

    /// Saves up to `limit` bytes of the buffer.
    private func saveBuffer(limit: Int = .max) -> EventLoopFuture<Void> {
        let part = buffer.slice(at: 0, count: min(limit, buffer.count))
        buffer.consume(part.count)
        if part.isEmpty { return loop.makeSucceededVoidFuture() }
        return save(part.withUnsafeBytes { ByteBuffer(bytes: $0) })
    }

    private func beginDatabase() -> EventLoopFuture<Void> {
        saveBuffer(limit: incoming == nil ? 0 : .max)
    }

    private func save(_ part: ByteBuffer) -> EventLoopFuture<Void> {
        let writer =
            writer
            ?? SnapshotWriter(
                files: transport.snapshots.files, background: transport.snapshots.background,
                loop: loop)
        self.writer = writer
        transport.snapshots.receivedBytes.add(UInt64(part.readableBytes))
        let accepted = writer.write(part)
        isWriting = true
        accepted.assumeIsolated().whenComplete { result in
            self.isWriting = false
            self.arrivedAt = .now()
            if case .failure(let error) = result { self.notSaved(error) }
        }
        return accepted
    }

    /// The buffered bytes of a short Raft message. All others go to disk.
    var heldBytes: Int { isOver ? 0 : buffer.count }

    func complete() {
        if isOver { return }
        hasEnded = true
        if missingBytes == 0 { return }
        guard let incoming else {
            return reject(buffer.count == 0 && missingBytes == nil ? "EOF" : "unexpected EOF")
        }
        timer?.cancel()
        if incoming.message.carriesV2Keys {
            let decision = transport.deliver([incoming.message], databasesAreDurable: true)
            return respond { $0.decision(decision) }
        }
        guard let writer else {
            return notSaved(SnapshotRejection(description: "no database follows the message"))
        }
        isWriting = true
        let start = transport.clock.monotonic()
        writer.commit(index: incoming.index).assumeIsolated().whenComplete { result in
            switch result {
            case .success:
                self.noteSaved(incoming, since: start)
                self.deliver(incoming)
            case .failure(let error): self.notSaved(error)
            }
        }
    }

    func fail(_ error: any Error) {
        if isOver { return }
        transport.logger.warning(
            "failed to receive database snapshot", metadata: details(error: "\(error)"))
        end(succeeded: false)
    }

    // MARK: Message

    private func readMessage() {
        guard let announced = buffer.number(at: 0) else { return }
        guard announced <= SnapshotLimits.messageBytesMax else {
            return reject("rafthttp: error limit exceeded")
        }
        let length = Int(announced)
        if length > SnapshotLimits.chunkBytes {
            guard takeSlot() else { return }
            buffer.consume(8)
            missingBytes = length
        } else if buffer.count - 8 >= length {
            let bytes = buffer.slice(at: 8, count: length)
            buffer.consume(8 + length)
            take(Result { try Message(decoding: bytes) })
        }
    }

    private func continueLongMessage() -> EventLoopFuture<Void> {
        guard let missing = missingBytes, missing > 0 else { return loop.makeSucceededVoidFuture() }
        missingBytes = max(0, missing - buffer.count)
        let accepted = saveBuffer(limit: missing)
        guard missingBytes == 0, let writer else { return accepted }
        let done = loop.makePromise(of: Void.self)
        writer.finish { try Message.decode($0.take()) }.assumeIsolated().whenComplete { result in
            if self.isOver { return done.succeed() }
            if case .success = result { self.writer = nil }
            self.missingBytes = nil
            self.take(result)
            let accepted = self.beginDatabase()
            if self.hasEnded { self.complete() }
            accepted.cascade(to: done)
        }
        return done.futureResult
    }

    /// Returns false after it has refused the request.
    private func takeSlot() -> Bool {
        hasSlot = hasSlot || transport.snapshots.beginReceiving()
        if !hasSlot { respond { $0.error(503, "too many snapshots are being received") } }
        return hasSlot
    }

    private func take(_ decoded: Result<Message, any Error>) {
        let message: Message
        do {
            message = try decoded.get()
        } catch {
            return error is ProtobufError ? reject("\(error)") : notSaved(error)
        }
        guard message.kind == .snapshot else {
            PeerDelivery.noteWrongType(message, transport.logger)
            return respond { $0.wrongType() }
        }
        do throws(PeerCodecError) {
            try PeerMessageCheck.check(message)
        } catch {
            return reject("\(error)")
        }
        begin(message)
    }

    /// Rejects an invalid message before its database is read.
    private func begin(_ message: Message) {
        let isRemoved = transport.members.isRemoved(message.from)
        if isRemoved || message.to != transport.identity.localID {
            let decision = transport.deliver([message])
            return respond { $0.decision(decision) }
        }
        guard takeSlot() else { return }
        if message.carriesV2Keys {
            incoming = Incoming(message: message, counters: nil, start: transport.clock.monotonic())
            return
        }
        let counters = transport.peer(message.from)?.context.counters
        counters?.snapshotsReceived.begin()
        transport.snapshots.receptions.add()
        incoming = Incoming(
            message: message, counters: counters, start: transport.clock.monotonic())
        transport.logger.info("receiving database snapshot", metadata: details())
    }

    // MARK: Completion

    private func noteSaved(_ incoming: Incoming, since commit: Instant) {
        let now = transport.clock.monotonic()
        transport.snapshots.saving.observe(nanoseconds: now.nanoseconds(since: incoming.start))
        transport.snapshots.syncing.observe(nanoseconds: now.nanoseconds(since: commit))
    }

    private func deliver(_ incoming: Incoming) {
        transport.logger.info("received and saved database snapshot", metadata: details())
        incoming.counters?.receivedBytes.add(
            UInt64(incoming.message.encodedSize + (writer?.bytes ?? 0)))
        let decision = transport.deliver([incoming.message], databasesAreDurable: true)
        writer = nil
        end(succeeded: decision == .complete)
        reply.decision(decision)
    }

    private func notSaved(_ error: any Error) {
        if isOver { return }
        transport.logger.warning(
            "failed to save incoming database snapshot", metadata: details(error: "\(error)"))
        respond { $0.error(500, "failed to save KV snapshot (\(error))") }
    }

    private func reject(_ reason: String) {
        transport.logger.warning(
            "failed to decode Raft message of a snapshot", metadata: ["error": "\(reason)"])
        respond { $0.error(400, "failed to decode raft message (\(reason))") }
    }

    private func respond(_ body: (PeerReply) -> Void) {
        end(succeeded: false)
        body(reply)
    }

    private func end(succeeded: Bool) {
        isOver = true
        timer?.cancel()
        timer = nil
        buffer = PeerFrameBuffer()
        writer?.discard()
        writer = nil
        if exchange(&hasSlot, with: false) { transport.snapshots.endReceiving() }
        guard let ended = incoming.take() else { return }
        guard succeeded else {
            ended.counters?.snapshotsReceived.endFailed()
            return
        }
        let now = transport.clock.monotonic()
        ended.counters?.snapshotsReceived.end(
            afterNanoseconds: now.nanoseconds(since: ended.start))
    }

    private func details(error: String? = nil) -> Logger.Metadata {
        var metadata: Logger.Metadata = [
            "local-member-id": "\(transport.identity.localID)",
            "incoming-snapshot-size-bytes": "\(writer?.bytes ?? 0)",
        ]
        if let incoming {
            metadata["remote-snapshot-sender-id"] = "\(incoming.message.from)"
            metadata["incoming-snapshot-index"] = "\(incoming.index)"
        }
        if let error { metadata["error"] = "\(error)" }
        return metadata
    }

    // MARK: Timeout

    /// Starts the timer that detects a stalled transfer. Without it, a sender that has disappeared
    /// would occupy the file and one of the transfer slots indefinitely.
    private func startTimer(in time: TimeAmount) {
        timer = loop.assumeIsolated().scheduleTask(in: time) { [weak self] in
            self?.checkTime()
        }
    }

    private func checkTime() {
        if isOver { return }
        let left = arrivedAt + transport.snapshots.stallTimeout - .now()
        if isWriting {
            startTimer(in: transport.snapshots.stallTimeout)
        } else if left > .nanoseconds(0) {
            startTimer(in: left)
        } else {
            fail(SnapshotRejection(description: "i/o timeout"))
            reply.responder.abort()
        }
    }
}

/// Why a snapshot was rejected although it was received completely.
private struct SnapshotRejection: Error, CustomStringConvertible {
    let description: String
}
