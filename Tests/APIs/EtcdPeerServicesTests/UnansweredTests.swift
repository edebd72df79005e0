//  Requests without a reply do not stay registered.

import EtcdLease
import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdTransport
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdPeerServices
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

private struct NoRelay: QueryRelay {
    func send(_ query: PeerQuery, on loop: any EventLoop) -> EventLoopFuture<PeerResponse> {
        preconditionFailure("a peer's request is not forwarded")
    }
}

@Suite("Requests without a reply", .oneAtATime, .timeLimit(.minutes(1)))
struct UnansweredTests {
    private let fixture: ReplicaFixture
    private let replica: Replica
    private let handler: RequestHandler

    /// The leader of a cluster with a learner, which does not respond.
    init() {
        let members = [
            Member(id: 1, peerURLs: ["http://a:1"], name: "a"),
            Member(id: 2, peerURLs: ["http://b:1"], isLearner: true, name: "b"),
        ]
        fixture = ReplicaFixture(members: members)
        replica = fixture.replica
        replica.status.publish(leader: 1, raftState: .leader)
        handler = fixture.handler
    }

    @Test("a peer's request is unregistered after its timeout")
    func peers() throws {
        let loop = EmbeddedEventLoop()
        let services = ReplicaPeerServices(
            handler: handler, dispatcher: ReplyDispatcher(number: 0, eventLoop: loop),
            relay: NoRelay(), background: ImmediatePool())
        let keepAlives = Locked<[Result<Int64, PeerServiceError>]>([])
        services.promote(2, token: nil, isPermitted: false) { _ in }
        services.downgradeEnabled { _ in }
        services.renewLease(5) { result in keepAlives.withLock { $0.append(result) } }
        replica.status.publish(term: 1, committed: 1)
        replica.status.publish(leadsUntil: Instant(nanoseconds: .max))
        _ = try replica.v3.lessor.grant(
            id: 6, ttl: 60, index: 0, to: fixture.v3.backend, now: replica.clock.monotonic())
        services.leaseTimeToLive(6, withKeys: false) { result in
            keepAlives.withLock { $0.append(result.map(\.ttl)) }
        }
        loop.run()
        #expect(replica.registry.count == 4)
        loop.advanceTime(by: .minutes(1))
        #expect(replica.registry.count == 0)
        let results = keepAlives.withLock { Set($0) }
        #expect(results == [.failure(.notPrimary), .failure(.notCaughtUp)])
    }

    @Test("a request of a task is unregistered when the task is cancelled")
    func cancelledTask() async throws {
        let loops = EventLoops(count: 1)
        let queries = MemberQueries(handler: handler, loop: loops.next())
        let check = Task { await queries.barrier() }
        check.cancel()
        #expect(await check.value == false)
        #expect(replica.registry.count == 0)
        try await loops.shutdown()
    }

    @Test("a follower reports the same error for a promotion as the leader")
    func promotionErrors() {
        let errors: [ServerError] = [
            .memberNotFound(0), .memberNotLearner, .learnerNotReady, .timeout, .tooManyRequests,
        ]
        for error in errors {
            #expect(ServerError(relayed: PeerServiceError(promotion: error)) == error)
        }
    }
}
