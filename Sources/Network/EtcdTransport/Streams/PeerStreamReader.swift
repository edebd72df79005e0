//  A stream that this member opens to a peer. The peer sends its messages in the response.

import EtcdHTTPClient
import EtcdNet
import Logging
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Keeps one stream from a peer open: connects, reads and reconnects. Use on the Raft loop only.
final class PeerStreamReader: HTTPClientStreamDelegate {
    /// The maximum length of an error text; the rest is ignored.
    private static let errorResponseBytesMax = 1_024
    private static let timeout = TimeAmount.milliseconds(
        Int64(Limits.peerStreamTimeoutMilliseconds))
    /// The oldest supported release of a peer. Releases before 2.1 use other streams.
    private static let oldestRelease = SemanticVersion(major: 2, minor: 1)
    /// How many refused connections are reported to the consensus role after a stream is lost. One
    /// report is not enough, because a late message from the peer makes that role forget it. Later
    /// reports would say nothing new, and a peer that this member cannot dial may still be able to
    /// dial this member.
    private static let refusalReportsMax = 10

    private enum State {
        case waiting(Scheduled<Void>)
        case dialling(any HTTPClientStream)
        case rejected(any HTTPClientStream, Rejection)
        case reading(any HTTPClientStream, PeerStreamDecoder)
        case stopped
    }

    private struct Rejection {
        let status: Int
        let headers: HTTPHeaders
        var text = ByteBuffer()
    }

    private let kind: PeerStreamKind
    private let context: PeerContext
    private let urls: PeerURLs
    private var state = State.stopped
    private var url = ""
    private var refusalReportsLeft = 0
    private var dialledAt = NIODeadline.uptimeNanoseconds(0)
    private var receivedAt = NIODeadline.uptimeNanoseconds(0)

    init(kind: PeerStreamKind, context: PeerContext, urls: PeerURLs) {
        self.kind = kind
        self.context = context
        self.urls = urls
    }

    func start() { dial() }

    func stop() {
        let old = state
        state = .stopped
        switch old {
        case .waiting(let timer): timer.cancel()
        case .dialling(let stream), .rejected(let stream, _): stream.cancel()
        case .reading(let stream, _):
            stream.cancel()
            context.activity.streamEnded(nil)
        case .stopped: break
        }
    }

    private func dial() {
        dialledAt = .now()
        url = urls.current
        var headers = context.identity.requestHeaders()
        headers.add(name: PeerHeader.to, value: context.peer.description)
        let request = HTTPClientRequest(
            origin: url,
            target: "/raft/stream/\(kind.rawValue)/\(context.identity.localID)",
            headers: headers)
        state = .dialling(
            context.client.openStream(
                request, on: context.loop, connectTimeout: Self.timeout, delegate: self))
    }

    // MARK: Stream events

    func started(status: Int, headers: HTTPHeaders) {
        guard case .dialling(let stream) = state else { return }
        guard status == 200 else {
            state = .rejected(stream, Rejection(status: status, headers: headers))
            // The status is known, so limit the wait for the error text in the body.
            startReadTimer(stream)
            return
        }
        let release = PeerIdentity.release(headers, PeerHeader.version)
        guard let release, release >= Self.oldestRelease else {
            stream.cancel()
            retry("unsupported version of remote peer")
            return
        }
        context.program.store(PeerProgram(headers))
        state = .reading(
            stream,
            PeerStreamDecoder(kind, local: context.identity.localID, remote: context.peer))
        startReadTimer(stream)
        context.activity.streamStarted(at: context.clock.monotonic())
        // Opens the connection for keep-alives, without waiting for the next probe.
        if kind == .message { PeerProbe.request(to: url, context) }
        context.logger.info(
            "established TCP streaming connection with remote peer",
            metadata: [
                "stream-reader-type": "\(kind.title)",
                "local-member-id": "\(context.identity.localID)",
                "remote-peer-id": "\(context.peer)",
            ])
    }

    func received(_ part: ByteBuffer) {
        switch state {
        case .rejected(let stream, var rejection):
            if rejection.text.readableBytes + part.readableBytes > Self.errorResponseBytesMax {
                return
            }
            rejection.text.writeImmutableBuffer(part)
            state = .rejected(stream, rejection)
        case .reading(let stream, let decoder):
            receivedAt = .now()
            context.counters.receivedBytes.add(UInt64(part.readableBytes))
            var messages: [Message] = []
            do throws(PeerCodecError) {
                try decoder.feed(part, into: &messages)
            } catch {
                context.deliver(messages)
                lost(stream, "\(error)")
                return
            }
            context.deliver(messages)
        case .waiting, .dialling, .stopped: break
        }
    }

    func ended(_ error: HTTPClientError?) {
        switch state {
        case .dialling:
            if error?.isRefusal == true { reportRefusal() }
            retry(error?.description ?? "no response")
        case .rejected(_, let rejection): rejected(rejection)
        case .reading(let stream, _): lost(stream, error?.description ?? "EOF")
        case .waiting, .stopped: break
        }
    }

    // MARK: Timeout and retry

    /// Starts the timer that closes the stream if nothing arrives within `timeout`. A healthy peer
    /// prevents that by sending link heartbeats while it is idle.
    private func startReadTimer(_ stream: any HTTPClientStream) {
        receivedAt = .now()
        startReadTimer(stream, in: Self.timeout)
    }

    private func startReadTimer(_ stream: any HTTPClientStream, in time: TimeAmount) {
        let bound = NIOLoopBound((self, stream), eventLoop: context.loop)
        context.loop.scheduleTask(in: time) {
            let (reader, stream) = bound.value
            reader.checkTimeout(of: stream)
        }
    }

    private func checkTimeout(of watched: any HTTPClientStream) {
        switch state {
        case .reading(let stream, _) where stream === watched:
            let left = receivedAt + Self.timeout - .now()
            if left > .nanoseconds(0) {
                startReadTimer(stream, in: left)
            } else {
                lost(stream, "i/o timeout")
            }
        case .rejected(let stream, let rejection) where stream === watched:
            stream.cancel()
            rejected(rejection)
        default: break
        }
    }

    private func lost(_ stream: any HTTPClientStream, _ reason: String) {
        stream.cancel()
        context.counters.receivedFailures.add()
        context.activity.streamEnded(reason)
        refusalReportsLeft = Self.refusalReportsMax
        context.logger.warning(
            "lost TCP streaming connection with remote peer",
            metadata: [
                "stream-reader-type": "\(kind.title)",
                "local-member-id": "\(context.identity.localID)",
                "remote-peer-id": "\(context.peer)", "error": "\(reason)",
            ])
        redial()
    }

    private func reportRefusal() {
        guard refusalReportsLeft > 0, !context.activity.hasStream else { return }
        refusalReportsLeft -= 1
        context.delegate.peerRefused(context.peer)
    }

    private func rejected(_ rejection: Rejection) {
        let text = String(buffer: rejection.text).trimmingLineEnd()
        switch rejection.status {
        case 410 where text.contains(PeerRejection.removedMember):
            state = .stopped
            context.localMemberRemoved()
        case 404: retry("remote peer \(context.peer) failed to find local member")
        case 412:
            context.disagreements.rejected(
                by: context.peer, url, rejection.headers, text, at: context.clock.monotonic())
            retry("request rejected by remote peer: \(text)")
        default: retry("unhandled status \(rejection.status) on \(url): \(text)")
        }
    }

    private func retry(_ reason: String) {
        urls.failed(url)
        context.activity.failed(reason)
        redial()
    }

    private func redial() {
        let pause = TimeAmount.milliseconds(Int64(Limits.peerRedialMilliseconds))
        let bound = NIOLoopBound(self, eventLoop: context.loop)
        // Always scheduled, because connecting within a callback of the stream is not allowed.
        state = .waiting(
            context.loop.scheduleTask(deadline: dialledAt + pause) {
                guard case .waiting = bound.value.state else { return }
                bound.value.dial()
            })
    }
}

/// A decoder for either encoding. A class, so that decoding does not copy the buffer.
private final class PeerStreamDecoder {
    private let kind: PeerStreamKind
    private var messages = MessageDecoder()
    private var appends: AppendDecoder

    init(_ kind: PeerStreamKind, local: MemberID, remote: MemberID) {
        self.kind = kind
        appends = AppendDecoder(local: local, remote: remote)
    }

    func feed(_ chunk: ByteBuffer, into output: inout [Message]) throws(PeerCodecError) {
        switch kind {
        case .message: try messages.feed(chunk, into: &output)
        case .append: try appends.feed(chunk, into: &output)
        }
    }
}

extension String {
    /// The text without the line feed at the end of etcd's errors.
    func trimmingLineEnd() -> String { hasSuffix("\n") ? String(dropLast()) : self }
}
