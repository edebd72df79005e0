//  A member with a peer port on the loopback interface.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdTransport
import Logging
import NIOCore
import Raft
import RuntimeCore
import TestSupport

/// Passes requests to a handler that is created when the port is known.
final class LateHandler: HTTPHandler {
    private let content = Locked<(any HTTPHandler)?>(nil)

    func set(_ handler: any HTTPHandler) { content.withLock { $0 = handler } }

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        guard let handler = content.withLock({ $0 }) else {
            responder.abort()
            return .ignore
        }
        return handler.plan(for: head, responder: responder)
    }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        content.withLock { $0 }?.handle(head, body: body, responder: responder)
    }
}

final class LoopbackMember: Sendable {
    let member: Member
    let directory: MemberDirectory
    let transport: PeerTransport
    let delegate = RecordingDelegate()
    let listener: Listener

    init(
        _ id: MemberID, loops: EventLoops, removed: [MemberID] = [],
        snapshots: SnapshotTransfers = SnapshotTransfers(files: MemorySnapshots()),
        services: (any PeerServices)? = nil, clusterID: UInt64 = testClusterID,
        logger: Logger = .silent, wrap: (PeerHTTPHandler) -> any HTTPHandler = { $0 }
    ) async throws {
        let handler = LateHandler()
        listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: handler)
        member = Member(id: id, peerURLs: ["http://\(listener.localAddress)"])
        directory = MemberDirectory(
            localID: id, clusterID: testClusterID,
            cluster: Cluster(members: [member], removed: removed))
        transport = makeTransport(
            local: id, urls: member.peerURLs, members: directory, loop: loops.next(),
            client: HTTPClient(loops: loops), delegate: delegate, snapshots: snapshots,
            clusterID: clusterID, logger: logger)
        handler.set(
            wrap(
                PeerHTTPHandler(
                    transport: transport,
                    versionJSON: { Array("{\"etcdserver\":\"3.5.33\"}".utf8) },
                    services: services)))
    }

    func stop() async {
        transport.stop()
        await listener.drain(graceMilliseconds: 0)
    }

    /// Waits for streams in both directions. Messages before that would be posted, in any order.
    func waitForStreams(with other: LoopbackMember) async throws {
        try await waitUntil {
            transport.streamCount(other.member.id) + other.transport.streamCount(member.id) >= 2 * 2
        }
    }
}

/// Runs `body` with event loops, and stops them.
func withLoops(count: Int = 2, _ body: (EventLoops) async throws -> Void) async throws {
    let loops = EventLoops(count: count)
    do {
        try await body(loops)
    } catch {
        try await loops.shutdown()
        throw error
    }
    try await loops.shutdown()
}
