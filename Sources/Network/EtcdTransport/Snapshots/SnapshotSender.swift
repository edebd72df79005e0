//  Sends snapshots to a peer that cannot catch up by entries (Protocol/peer-and-disk.md 2.5).

import EtcdHTTPClient
import EtcdProto
import Logging
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Posts snapshots to one peer, on the Raft loop. Raft sends a peer one snapshot at a time.
/// Callable from any thread. Calls `snapshotSent` of the delegate exactly once for each snapshot,
/// and never for the v2 keys, which are not Raft's concern.
final class SnapshotSender: Sendable {
    /// The uploads in progress. Confined to that loop.
    private struct Running {
        var uploads: [UInt64: Upload] = [:]
        var nextNumber: UInt64 = 0
        var isStopped = false
    }

    private struct Upload {
        let call: any HTTPClientUpload
        let reminder: RepeatedTask
    }

    private struct Transfer: Sendable {
        let number: UInt64
        let url: String
        let bytes: Int
        let start: Instant
        let details: Logger.Metadata
        let carriesV2Keys: Bool
    }

    private let context: PeerContext
    private let urls: NIOLoopBoundBox<PeerURLs>
    private let running: NIOLoopBoundBox<Running>

    init(context: PeerContext, urls: NIOLoopBoundBox<PeerURLs>) {
        self.context = context
        self.urls = urls
        running = .makeBoxSendingValue(Running(), eventLoop: context.loop)
    }

    func send(_ message: Message, database: (any DatabaseImage)?) {
        guard context.snapshots.beginSending() else {
            context.logger.warning(
                "rejected database snapshot; too many transfers in progress",
                metadata: ["remote-peer-id": "\(context.peer)"])
            return refuse(message)
        }
        context.loop.execute { self.post(message, database) }
    }

    /// Cancels the transfers in progress and rejects new ones.
    func stop() {
        context.loop.execute {
            self.running.value.isStopped = true
            for upload in Array(self.running.value.uploads.values) { upload.call.cancel() }
        }
    }

    private func refuse(_ message: Message) {
        if message.carriesV2Keys { return }
        context.delegate.snapshotSent(to: context.peer, succeeded: false)
    }

    private func post(_ message: Message, _ database: (any DatabaseImage)?) {
        // The transfer in progress has the v2 keys, too.
        if running.value.isStopped || message.carriesV2Keys && !running.value.uploads.isEmpty {
            context.snapshots.endSending()
            return refuse(message)
        }
        let body = SnapshotBody(
            message, image: database, background: context.snapshots.background,
            loop: context.loop)
        let number = running.value.nextNumber
        let transfer = Transfer(
            number: number, url: urls.value.current, bytes: body.length,
            start: context.clock.monotonic(),
            details: [
                "snapshot-index": "\(message.snapshot?.metadata.index ?? 0)",
                "remote-peer-id": "\(context.peer)", "bytes": "\(body.length)",
                "size": "\(SizeText.text(body.length))",
            ], carriesV2Keys: message.carriesV2Keys)
        var headers = context.identity.requestHeaders()
        headers.add(name: "Content-Type", value: "application/octet-stream")
        if transfer.carriesV2Keys {
            context.logger.info("sending the v2 keys", metadata: transfer.details)
        } else {
            context.logger.info("sending database snapshot", metadata: transfer.details)
            context.counters.snapshotsSent.begin()
        }
        let upload = context.client.upload(
            HTTPClientRequest(
                method: "POST", origin: transfer.url, target: "/raft/snapshot", headers: headers),
            length: body.length, body: body, on: context.loop,
            stallTimeout: context.snapshots.stallTimeout,
            responseTimeout: context.snapshots.responseTimeout(bytes: body.length),
            maximumBody: 64 << 10)
        running.value.nextNumber += 1
        let pause = context.snapshots.reminderInterval
        running.value.uploads[number] = Upload(
            call: upload,
            reminder: context.loop.scheduleRepeatedTask(initialDelay: pause, delay: pause) { _ in
                self.logProgress(of: transfer)
            })
        upload.response.whenComplete { result in
            self.finished(PeerPostOutcome(result), transfer)
        }
    }

    private func logProgress(of transfer: Transfer) {
        let took = context.clock.monotonic().nanoseconds(since: transfer.start)
        let duration = DurationText.text(nanoseconds: took)
        context.logger.info(
            "snapshotting taking too long to transfer",
            metadata: transfer.details.merging(["transferring duration": "\(duration)"]) { $1 })
    }

    private func finished(_ outcome: PeerPostOutcome, _ transfer: Transfer) {
        running.value.uploads.removeValue(forKey: transfer.number)?.reminder.cancel()
        context.snapshots.endSending()
        let now = context.clock.monotonic()
        switch outcome {
        case .taken where transfer.carriesV2Keys:
            return context.counters.sentBytes.add(UInt64(transfer.bytes))
        case .localMemberRemoved where transfer.carriesV2Keys: return context.localMemberRemoved()
        case .failed(let reason) where transfer.carriesV2Keys:
            urls.value.failed(transfer.url)
            return context.logger.warning(
                "failed to send the v2 keys",
                metadata: transfer.details.merging(["error": "\(reason)"]) { $1 })
        case .taken:
            context.activity.postSucceeded(at: now)
            context.counters.sentBytes.add(UInt64(transfer.bytes))
            context.counters.snapshotsSent.end(
                afterNanoseconds: now.nanoseconds(since: transfer.start))
            context.logger.info("sent database snapshot", metadata: transfer.details)
            context.delegate.snapshotSent(to: context.peer, succeeded: true)
            return
        case .localMemberRemoved: context.localMemberRemoved()
        case .failed(let reason):
            urls.value.failed(transfer.url)
            context.activity.failed(reason)
            context.logger.warning(
                "failed to send database snapshot",
                metadata: transfer.details.merging(["error": "\(reason)"]) { $1 })
        }
        context.counters.snapshotsSent.endFailed()
        context.counters.sentFailures.add()
        // In this order: when Raft handles the failed snapshot, it must know that the peer is
        // unreachable.
        context.delegate.peerUnreachable(context.peer)
        context.delegate.snapshotSent(to: context.peer, succeeded: false)
    }
}
