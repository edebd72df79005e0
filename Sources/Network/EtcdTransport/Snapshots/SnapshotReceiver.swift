//  Receives the body of a snapshot request: length, message, and the database up to the end of the
//  body (Protocol/peer-and-disk.md 2.5).

import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import Logging
import NIOCore
import Raft
import RuntimeCore

/// Receives one snapshot and writes its database to a file. Use on the event loop of its request
/// only. The file is kept only if the database is complete and the Raft message was delivered.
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
    /// Collects the message until it is complete.
    private var buffer = PeerFrameBuffer()
    private var incoming: Incoming?
    /// Set when the first byte of the database has arrived.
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
        readMessage()
        guard incoming != nil, buffer.count > 0 else { return loop.makeSucceededVoidFuture() }
        let rest = buffer.slice(at: 0, count: buffer.count)
        buffer = PeerFrameBuffer()
        return save(ByteBuffer(bytes: rest.array))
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

    /// The buffered bytes of the Raft message. The database does not count, because it goes to
    /// disk.
    var heldBytes: Int { isOver ? 0 : buffer.count }

    func complete() {
        if isOver { return }
        guard let incoming else {
            return reject(buffer.count == 0 ? "EOF" : "unexpected EOF")
        }
        timer?.cancel()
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
        guard buffer.count - 8 >= length else {
            // A buffer that doubles would hold the v2 keys twice while it is copied. The sender
            // must first show that the length is no mere claim.
            if buffer.count > length / 8 { buffer.reserve(8 + length + SnapshotLimits.chunkBytes) }
            return
        }
        let message: Message
        do {
            message = try Message(decoding: buffer.slice(at: 8, count: length))
        } catch {
            return reject("\(PeerCodecError.malformed(error))")
        }
        buffer.consume(8 + length)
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
        guard transport.snapshots.beginReceiving() else {
            return respond { $0.error(503, "too many snapshots are being received") }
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
        guard let ended = incoming else { return }
        incoming = nil
        transport.snapshots.endReceiving()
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
