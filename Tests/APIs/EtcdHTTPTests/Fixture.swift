//  The HTTP router over a replica without roles: tests decide the result of each proposal.

import EtcdMembership
import EtcdProto
import EtcdRequestDispatch
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import Simulator
import TestSupport

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdHTTP
@testable import EtcdHTTPServer
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

struct FakePeers: SelfStatisticsSource, LeaderStatisticsSource, MetricsSource {
    var selfStatistics: SelfStatistics {
        let start = ManualClock.start.wall
        return SelfStatistics(
            startTime: WallTime(unixNanoseconds: start.unixNanoseconds - 2_500_000_000),
            leaderStartTime: WallTime(unixNanoseconds: start.unixNanoseconds - 2_197_213_450),
            received: SelfStatistics.Traffic(
                requests: 7, packagesPerSecond: 10.5, bytesPerSecond: 1e21))
    }

    var followerStatistics: [FollowerReport] {
        [
            FollowerReport(id: 0x9), FollowerReport(id: 0x10, current: 0.25, successes: 3),
        ]
    }

    func metricsText() -> [UInt8] { Array("a 1\n".utf8) }
}

/// Member 2a of cluster c1, without peers, at Raft index 5 and term 2.
final class Fixture {
    let loop = EmbeddedEventLoop()
    let consensus = RecordingPort<ConsensusInput>()
    let apply = RecordingPort<ApplyInput>()
    let status: ReplicaStatus
    let v2State = V2State()
    let v3 = emptyV3State()
    let registry: ProposalRegistry
    let members: MemberDirectory
    let handler: RequestHandler
    let dispatchers: ReplyDispatchers
    let metrics = HTTPMetrics()
    let router: HTTPRouter

    init(
        settings: HTTPRouter.Settings = HTTPRouter.Settings(),
        surface: HTTPRouter.Surface = .clients, version: String? = "3.7.0",
        serverVersion: SemanticVersion = .etcd37,
        background: any BackgroundPool = ImmediatePool(),
        gateway: (any HTTPHandler)? = nil, console: ConsoleSettings? = nil,
        isV2Open: Bool = false
    ) {
        let member = Member(
            id: 0x2a, peerURLs: ["http://h:2380"], name: "ref", clientURLs: ["http://h:2379"])
        var configuration = ReplicaConfiguration(
            name: "ref", clientURLs: member.clientURLs, maxRequestBytes: 1 << 20,
            strictReconfigCheck: false, serverVersion: serverVersion)
        configuration.isV2Open = isV2Open
        let replica = Replica(
            configuration: configuration,
            localID: 0x2a, clusterID: 0xc1, snapshot: SnapshotMetadata(index: 0, term: 0),
            v2State: v2State, v3: v3.views, cluster: Cluster(members: [member], version: version),
            clock: ManualClock(), logger: .silent)
        status = replica.status
        registry = replica.registry
        members = replica.members
        status.publish(leader: 0x2a, raftState: .leader)
        status.publish(term: 2, committed: 5)
        status.publish(applied: 5)
        status.publish(leadsUndisputed: true)
        handler = RequestHandler(
            replica, consensus: consensus, apply: apply,
            pools: BlockingWorkPools(background), connectivity: SimulatedConnectivity())
        dispatchers = ReplyDispatchers([loop])
        var services = HTTPServices(
            handler: handler, dispatchers: dispatchers, ownStatistics: FakePeers(),
            leaderStatistics: FakePeers(), metrics: FakePeers(), httpMetrics: metrics,
            background: ImmediatePool(), gateway: gateway,
            processDetails: {
                ProcessDetails(
                    commandLine: ["etcd", "--name", "ref"], fileDescriptorLimit: 1024,
                    residentBytes: 10, virtualBytes: 30)
            })
        services.console = console
        router = HTTPRouter(settings: settings, surface: surface, services: services)
    }

    /// Calls `plan` and `handle` like a connection.
    func send(
        _ method: String, _ target: String, _ headers: [(String, String)] = [],
        body: String = "", isTLS: Bool = false, commonName: String? = nil,
        leavesAtStart: Bool = false, memory: ClientMemory? = nil
    ) -> RecordingResponder {
        var fields = HTTPHeaders([("Host", "h:2379")])
        for each in headers { fields.replaceOrAdd(name: each.0, value: each.1) }
        if !body.isEmpty { fields.add(name: "Content-Length", value: String(body.utf8.count)) }
        let head = HTTPRequestHead(
            method: method, target: target, headers: fields, version: .http11,
            connection: ConnectionInfo(
                remoteAddress: "127.0.0.1:1", localAddress: "127.0.0.1:2379", isTLS: isTLS,
                commonName: commonName, memory: memory))
        let responder = RecordingResponder(loop)
        responder.closesAtStart = leavesAtStart
        let plan = router.plan(for: head, responder: responder)
        // As in a listener, a response to the head ends the request.
        if responder.isFinished { return responder }
        switch plan {
        case .collect: router.handle(head, body: ByteBuffer(string: body), responder: responder)
        case .ignore: router.handle(head, body: ByteBuffer(), responder: responder)
        case .stream(let sink): sink.complete()
        case .webSocket: responder.abort()
        }
        return responder
    }

    func put(_ key: String, _ form: String) -> RecordingResponder {
        send(
            "PUT", "/v2/keys" + key, [("Content-Type", "application/x-www-form-urlencoded")],
            body: form)
    }

    /// The ID of the latest proposal or ReadIndex request.
    var latestID: UInt64? {
        switch consensus.messages.last {
        case .propose(let proposal): proposal.id
        case .readBarrier(let id, _): id
        default: nil
        }
    }

    /// The latest proposal, decoded.
    func latestOperation() throws -> V2Request {
        guard case .propose(let proposal) = consensus.messages.last,
            case .normal(let bytes) = proposal.payload
        else { return V2Request(method: .other) }
        switch try EntryPayload.decode(bytes) {
        case .v2(let request): return request
        case .internalRequest(let entry):
            if case .v2Keys(.request(let request)) = entry.kind { return request }
            if case .v2(let request) = entry.kind { return request }
        case .empty: break
        }
        return V2Request(method: .other)
    }

    /// Completes the latest proposal or ReadIndex request with `reply`.
    func reply(_ reply: Reply) {
        if let latestID { self.reply(reply, to: latestID) }
    }

    /// Replies to the requests that wait for an applied index, as the apply role does.
    func releaseReads() {
        for case .readConfirmed(_, let ids) in apply.takeAll() {
            for id in ids { reply(.barrier, to: id) }
        }
    }

    private func reply(_ reply: Reply, to id: UInt64) {
        guard let address = registry.take(id) else { return }
        address.port.deliver([AddressedReply(token: address.token, reply: reply)])
        loop.run()
    }
}
