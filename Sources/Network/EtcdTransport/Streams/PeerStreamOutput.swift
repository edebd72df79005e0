//  The event loop's part of an outgoing stream: encoding and link heartbeats.

import EtcdHTTPServer
import EtcdNet
import NIOCore
import Raft
import RuntimeCore

/// Encodes Raft messages and writes them to the HTTP response of a stream. Use on the event loop of
/// that response only.
final class PeerStreamOutput {
    /// The interval of link heartbeats on an idle stream (etcd: a third of the read timeout).
    static let heartbeatInterval = TimeAmount.milliseconds(
        Int64(Limits.peerStreamTimeoutMilliseconds) / 3)
    /// A peer that has received nothing for this long counts as disconnected.
    private static let stallTimeout = TimeAmount.milliseconds(
        Int64(Limits.peerStreamTimeoutMilliseconds))
    /// A larger encoding buffer is released after use.
    private static let scratchBytesMax = 1 << 20

    /// The contents of one write.
    struct Batch {
        var messages = 0
        var bytes = 0
        /// The size of each append in it.
        var appendSizes: [Int] = []
    }

    private let kind: PeerStreamKind
    private let responder: any HTTPResponder
    private var appendEncoder = AppendEncoder()
    private var scratch: [UInt8] = []
    private var hasWritten = false
    /// Since when data has waited without progress, and what the peer had received by then.
    private var stall: (since: NIODeadline, acknowledgedBytes: UInt64)?
    var heartbeatTimer: RepeatedTask?

    init(kind: PeerStreamKind, responder: any HTTPResponder) {
        self.kind = kind
        self.responder = responder
    }

    var isWritable: Bool { responder.isWritable }

    /// Writes messages from the start of `messages` as one part of the response. Writes at least
    /// one, and stops when the part has reached `bytesMax`.
    func write(_ messages: ArraySlice<Message>, bytesMax: Int) -> Batch {
        var batch = Batch()
        for message in messages {
            if scratch.count >= bytesMax { break }
            let before = scratch.count
            switch kind {
            case .message: MessageCodec.encode(message, into: &scratch)
            case .append: appendEncoder.encode(message, into: &scratch)
            }
            batch.messages += 1
            if message.kind == .append { batch.appendSizes.append(scratch.count - before) }
        }
        batch.bytes = flush()
        return batch
    }

    private func flush() -> Int {
        let count = scratch.count
        responder.write(ByteBuffer(bytes: scratch))
        if count > Self.scratchBytesMax {
            scratch = []
        } else {
            scratch.removeAll(keepingCapacity: true)
        }
        hasWritten = true
        return count
    }

    /// Called when the transport has sent its buffered data.
    func progressed() { stall = nil }

    /// Called every `heartbeatInterval`. Returns true if the peer has not read for too long.
    func sendHeartbeatOrDetectStall(_ counters: PeerCounters) -> Bool {
        guard responder.isWritable else {
            let now = responder.eventLoop.now
            let bytes = responder.acknowledgedBytes
            if let stall, stall.acknowledgedBytes == bytes {
                return now - stall.since >= Self.stallTimeout
            }
            stall = (now, bytes)
            return false
        }
        stall = nil
        if !hasWritten {
            switch kind {
            case .message: MessageCodec.encodeLinkHeartbeat(into: &scratch)
            case .append: AppendEncoder.encodeLinkHeartbeat(into: &scratch)
            }
            counters.sentBytes.add(UInt64(flush()))
        }
        hasWritten = false
        return false
    }

    /// Completes the response.
    func end() {
        discard()
        responder.finish()
    }

    /// Aborts the connection.
    func closeNow() {
        discard()
        responder.abort()
    }

    private func discard() {
        heartbeatTimer?.cancel()
        heartbeatTimer = nil
        responder.onClose = nil
        responder.onWritable = nil
    }
}
