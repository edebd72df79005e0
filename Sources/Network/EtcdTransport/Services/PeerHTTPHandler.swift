//  The HTTP handler of the peer port (Protocol/peer-and-disk.md 2).

package import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import Logging
package import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Serves the peer port. Responds on the event loop of each request.
package struct PeerHTTPHandler: HTTPHandler {
    /// The maximum size of a Raft message in a POST. A message usually has up to a megabyte, but
    /// may have a single entry as large as the largest write of a client.
    private static let messageBytesMax = 64 << 20

    private let transport: PeerTransport
    private let versionJSON: @Sendable () -> [UInt8]
    let services: (any PeerServices)?

    /// - Parameters:
    ///   - versionJSON: the response to `/version`, as on the client port.
    ///   - services: handles requests other than Raft messages. Without it those paths return 404.
    package init(
        transport: PeerTransport, versionJSON: @escaping @Sendable () -> [UInt8],
        services: (any PeerServices)? = nil
    ) {
        self.transport = transport
        self.versionJSON = versionJSON
        self.services = services
    }

    package func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        let path = PeerPath(head.target)
        guard path.method == head.method else { return .ignore }
        switch path {
        case .leaseKeepAlive, .leaseKeepAlives, .leaseTimes, .leaseTimeToLive, .hashKV:
            return .collect(maximum: Self.serviceBytesRead)
        case .message, .snapshot:
            if transport.identity.incompatibility(of: head.headers) != nil { return .ignore }
        default: return .ignore
        }
        if path == .message { return .collect(maximum: Self.messageBytesMax) }
        rememberSender(head)
        return .stream(SnapshotReceiver(transport: transport, reply: reply(responder)))
    }

    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let path = PeerPath(head.target)
        if let method = path.method, method != head.method {
            reply(responder).methodNotAllowed(path.reportsMethod ? method : nil)
            return
        }
        switch path {
        case .message, .snapshot:
            if let rejection = transport.identity.incompatibility(of: head.headers) {
                reject(rejection, head, reply(responder))
            } else {
                rememberSender(head)
                // Accepted snapshots are streamed and do not get here.
                receive(body, reply(responder))
            }
        case .stream(let kind, let from): open(kind, from, head, responder)
        case .probing:
            let text = PeerProbe.responseBody(at: transport.clock.now().wall)
            reply(responder).bare(200, "text/plain; charset=utf-8", text)
        case .members:
            let list = memberListJSON(transport.members.list)
            reply(responder).json(200, list + [UInt8(ascii: "\n")])
        case .version:
            let program = transport.identity.program
            let body = versionJSON()
            reply(responder).send(200, "application/json", body, [PeerHeader.program: program])
        case .promote, .hashKV, .status, .leaseKeepAlive, .leaseKeepAlives, .leaseTimes,
            .leaseTimeToLive,
            .downgradeEnabled:
            serve(path, head, body: body, reply(responder))
        case .unknown: reply(responder).notFound()
        }
    }

    private func reply(_ responder: any HTTPResponder) -> PeerReply {
        PeerReply(responder: responder, identity: transport.identity)
    }

    /// Stores the URLs of an unknown sender, because this member needs them to send it the Raft
    /// log.
    private func rememberSender(_ head: EtcdHTTPServer.HTTPRequestHead) {
        guard let id = MemberID(hexadecimal: head.headers.first(name: PeerHeader.from) ?? "")
        else { return }
        remember(id, head)
    }

    private func remember(_ id: MemberID, _ head: EtcdHTTPServer.HTTPRequestHead) {
        let urls = head.headers.first(name: PeerHeader.peerURLs) ?? ""
        if urls.isEmpty { return }
        transport.remember(id, urls: urls.split(separator: ",").map(String.init))
    }

    // MARK: Messages

    private func receive(_ body: ByteBuffer, _ reply: PeerReply) {
        let message: Message
        do {
            message = try Message(decoding: Bytes(Array(body.readableBytesView)))
            try PeerMessageCheck.check(message)
        } catch {
            transport.logger.warning(
                "failed to unmarshal Raft message", metadata: ["error": "\(error)"])
            reply.error(400, "error unmarshalling raft message")
            return
        }
        transport.peer(message.from)?.context.counters.receivedBytes
            .add(UInt64(body.readableBytes))
        reply.decision(transport.deliver([message]))
    }

    private func open(
        _ kind: PeerStreamKind?, _ from: Substring, _ head: EtcdHTTPServer.HTTPRequestHead,
        _ responder: any HTTPResponder
    ) {
        let identity = transport.identity
        let reply = PeerReply(
            responder: responder, identity: identity,
            headers: [
                PeerHeader.version: identity.serverVersion.description,
                PeerHeader.program: identity.program,
            ])
        if let rejection = identity.incompatibility(of: head.headers),
            rejection != PeerRejection.lineageMismatch || !wasRemoved(from, head)
        {
            return reject(rejection, head, reply)
        }
        guard let kind else { return reply.error(404, "invalid path") }
        guard let id = MemberID(hexadecimal: from) else { return reply.error(404, "invalid from") }
        if transport.members.isRemoved(id) {
            transport.logger.warning(
                "rejected stream from remote peer because it was removed",
                metadata: ["remote-peer-id-stream-handler": "\(id)"])
            return reply.error(410, PeerRejection.removedMember)
        }
        guard let peer = transport.peer(id) else {
            remember(id, head)
            return reply.error(404, "error sender not found")
        }
        if head.headers.first(name: PeerHeader.to) != identity.localID.description {
            return reject(PeerRejection.receiverMismatch, head, reply)
        }
        guard responder.isOpen else { return }
        peer.context.program.store(PeerProgram(head.headers))
        responder.moveStream(to: transport.loop, status: 200, headers: reply.headers) {
            peer.attach(kind, $0)
        }
    }

    /// Returns whether the sender was removed from this cluster and its lineage has the same
    /// beginning as this member's. After `--force-new-cluster` the two lineages may differ in later
    /// terms, but the sender must still learn of its removal.
    private func wasRemoved(_ sender: Substring, _ head: EtcdHTTPServer.HTTPRequestHead) -> Bool {
        MemberID(hexadecimal: sender).map(transport.members.isRemoved) == true
            && PeerProgram(head.headers).lineage?.beginsDifferently(
                from: transport.identity.lineage()) == false
    }

    private func reject(
        _ rejection: String, _ head: EtcdHTTPServer.HTTPRequestHead, _ reply: PeerReply
    ) {
        transport.disagreements.rejected(
            head.headers, rejection, at: transport.clock.monotonic())
        reply.error(412, rejection)
    }
}

extension PeerTransport {
    /// Passes messages to the delegate, without those that consensus must not receive.
    ///
    /// - Parameter databasesAreDurable: whether the databases of snapshot messages are durable.
    func deliver(_ messages: [Message], databasesAreDurable: Bool = false) -> PeerDelivery {
        PeerDelivery.deliver(
            messages, databasesAreDurable: databasesAreDurable, to: delegate, identity: identity,
            members: members, statistics: statistics, clock: clock, logger: logger)
    }
}
