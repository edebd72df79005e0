//  One peer: selects the connection for each message, and keeps the connections open.

import EtcdHTTPServer
import EtcdNet
import EtcdProto
import Logging
import NIOCore
import Raft
import RuntimeCore

/// Another member of the cluster, with all connections to it. Callable from any thread.
///
/// The connections run on the transport's event loop (`context.loop`). This class only chooses the
/// connection for each message.
final class Peer: Sendable {
    enum Role {
        case member
        /// A sender that is known only from its own requests, until a Raft log entry adds it as a
        /// member. Messages to it are sent by POST only.
        case remote
    }

    private struct Ways {
        var message: PeerStreamWriter?
        var append: PeerStreamWriter?
        var isStopped = false

        subscript(kind: PeerStreamKind) -> PeerStreamWriter? {
            get { kind == .message ? message : append }
            set {
                switch kind {
                case .message: message = newValue
                case .append: append = newValue
                }
            }
        }
    }

    let context: PeerContext
    private let ways = Locked(Ways())
    private let pipeline: PeerPipeline
    private let snapshots: SnapshotSender
    private let urls: NIOLoopBoundBox<PeerURLs>
    private let links: NIOLoopBoundBox<PeerLinks?>

    init(context: PeerContext, urls list: [String], role: Role) {
        self.context = context
        urls = .makeBoxSendingValue(PeerURLs(list), eventLoop: context.loop)
        pipeline = PeerPipeline(context: context, urls: urls)
        snapshots = SnapshotSender(context: context, urls: urls)
        links = .makeEmptyBox(eventLoop: context.loop)
        if role == .member {
            context.loop.execute { self.open() }
        }
    }

    private func open() {
        if ways.withLock(\.isStopped) { return }
        let links = PeerLinks(context: context, urls: urls.value)
        self.links.value = links
        links.start()
    }

    func update(urls list: [String]) {
        context.loop.execute { self.urls.value.update(list) }
    }

    func stop() {
        let (message, append) = ways.withLock { ways in
            ways.isStopped = true
            defer {
                ways.message = nil
                ways.append = nil
            }
            return (ways.message, ways.append)
        }
        message?.close()
        append?.close()
        pipeline.stop()
        snapshots.stop()
        context.loop.execute {
            self.links.value?.stop()
            self.links.value = nil
        }
    }

    /// Sends messages to this peer, each over the best open connection. The order is kept per
    /// connection.
    func send(_ messages: [Message], at now: Instant) {
        let (message, append) = ways.withLock { ($0.message, $0.append) }
        var appends: [Message] = []
        var others: [Message] = []
        for each in messages {
            if each.kind == .snapshot {
                sendSnapshot(each, database: nil)
            } else if each.kind == .append, append != nil {
                appends.append(each)
            } else {
                others.append(each)
            }
        }
        var rejected = 0
        if let append {
            let mayWait =
                others.isEmpty && appends.allSatisfy(\.isCommitOnly)
                && !context.activity.hasForwarded(by: now)
            if !appends.isEmpty { rejected += append.post(appends, at: now, mayWait: mayWait) }
            // The peer may need the delayed commit index to process these messages.
            if !others.isEmpty { append.flush() }
        }
        if !others.isEmpty {
            rejected += message?.post(others, at: now) ?? pipeline.post(others)
        }
        if rejected > 0 { dropped(rejected) }
    }

    /// Sends a snapshot with its database, or the v2 keys. A snapshot fails at once without a
    /// database.
    func sendSnapshot(_ message: Message, database: (any DatabaseImage)?) {
        guard database != nil || message.carriesV2Keys else {
            context.delegate.snapshotSent(to: context.peer, succeeded: false)
            return
        }
        snapshots.send(message, database: database)
    }

    private func dropped(_ count: Int) {
        context.counters.sentFailures.add(UInt64(count))
        context.logger.debug(
            "dropped internal Raft message since sending buffer is full",
            metadata: ["remote-peer-id": "\(context.peer)", "count": "\(count)"])
        context.delegate.peerUnreachable(context.peer)
    }

    /// Attaches a stream that the peer has opened. Call on the loop of the responder, whose
    /// response has begun.
    func attach(_ kind: PeerStreamKind, _ responder: any HTTPResponder) {
        let writer = PeerStreamWriter(kind: kind, context: context, responder: responder) {
            [weak self] writer in
            self?.detach(writer)
        }
        let (old, isStopped) = ways.withLock { ways in
            if ways.isStopped { return (nil as PeerStreamWriter?, true) }
            defer { ways[kind] = writer }
            return (ways[kind], false)
        }
        if isStopped {
            writer.close()
            return
        }
        // The peer opens a new stream of this kind only after it has closed the old one.
        old?.close()
        context.logger.info(
            "established TCP streaming connection with remote peer",
            metadata: [
                "stream-writer-type": "\(kind.title)",
                "local-member-id": "\(context.identity.localID)",
                "remote-peer-id": "\(context.peer)",
            ])
    }

    /// The number of streams that the peer has opened to this member.
    var streamCount: Int {
        ways.withLock { ($0.message == nil ? 0 : 1) + ($0.append == nil ? 0 : 1) }
    }

    private func detach(_ writer: PeerStreamWriter) {
        ways.withLock { ways in
            if ways[writer.kind] === writer { ways[writer.kind] = nil }
        }
        // Messages in flight are lost, which Raft must know.
        context.delegate.peerUnreachable(context.peer)
    }
}

/// The connections that this member opens to the peer: two streams and the probe. Use on the Raft
/// loop only.
final class PeerLinks {
    private let readers: [PeerStreamReader]
    private let probe: PeerProbe

    init(context: PeerContext, urls: PeerURLs) {
        readers = PeerStreamKind.allCases.map {
            PeerStreamReader(kind: $0, context: context, urls: urls)
        }
        probe = PeerProbe(context: context, urls: urls)
    }

    func start() {
        for reader in readers { reader.start() }
        probe.start()
    }

    func stop() {
        for reader in readers { reader.stop() }
        probe.stop()
    }
}
