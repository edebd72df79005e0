//  Procedures on an event loop, with lease keep-alives that a follower forwards to its leader.

import EtcdMembership
import EtcdProto
import EtcdRequestDispatch
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import Simulator
import Synchronization
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// Gives the responses in order, and then fails.
private final class ScriptedRelay: QueryRelay {
    private struct Rejected: Error {}

    private let responses: [PeerResponse]
    let requests = Atomic(0)

    init(_ responses: [PeerResponse]) { self.responses = responses }

    func send(_ query: PeerQuery, on loop: any EventLoop) -> EventLoopFuture<PeerResponse> {
        let number = requests.add(1, ordering: .sequentiallyConsistent).oldValue
        return number < responses.count
            ? loop.makeSucceededFuture(responses[number]) : loop.makeFailedFuture(Rejected())
    }
}

private final class KeepAlive {
    let loop = EmbeddedEventLoop()
    let fixture = ReplicaFixture(
        members: [Member(id: 1, peerURLs: ["http://a:1"]), Member(id: 2, peerURLs: ["http://b:1"])])
    let dispatcher: ReplyDispatcher
    private let relay: ScriptedRelay
    private(set) var outcomes: [Result<Int64, ServerError>] = []
    private(set) weak var driver: ProcedureDriver<LeaseQuery>?

    var requests: Int { relay.requests.load(ordering: .sequentiallyConsistent) }

    init(leader: MemberID = 2, _ responses: [PeerResponse] = []) {
        dispatcher = ReplyDispatcher(number: 0, eventLoop: loop)
        relay = ScriptedRelay(responses)
        fixture.replica.status.publish(leader: leader, raftState: leader == 1 ? .leader : .follower)
        let driver = ProcedureDriver(
            LeaseQuery(.renew(5), from: .client(CallContext()), handler: fixture.handler),
            handler: fixture.handler, dispatcher: dispatcher, relay: relay
        ) { self.outcomes.append($0.map(\.ttl)) }
        self.driver = driver
        driver.run(.start(nil))
    }
}

@Suite("Procedure driver", .oneAtATime)
struct ProcedureDriverTests {
    @Test("a request is retried until a leader responds")
    func retried() {
        let keepAlive = KeepAlive([
            .failed(.notPrimaryLessor), .lease(LeaseTimeToLiveResponse(ttl: 9)),
        ])
        keepAlive.fixture.replica.status.publish(leader: .none, raftState: .follower)
        keepAlive.loop.advanceTime(by: .milliseconds(60))
        #expect(keepAlive.requests == 1 && keepAlive.outcomes.isEmpty)
        keepAlive.fixture.replica.status.publish(leader: 2, raftState: .follower)
        keepAlive.loop.advanceTime(by: .milliseconds(60))
        #expect(keepAlive.outcomes == [.success(9)])
        // No timer retains the driver.
        #expect(keepAlive.driver == nil)
    }

    @Test("a lease that the leader does not know is not requested again")
    func notFound() {
        #expect(KeepAlive([.failed(.leaseNotFound)]).outcomes == [.failure(.leaseNotFound)])
    }

    @Test(
        "without a response the request ends after its time limit", arguments: [1, 2] as [UInt64])
    func timeout(leader: UInt64) {
        let keepAlive = KeepAlive(leader: MemberID(leader))
        let limit = Int64(keepAlive.fixture.handler.requestTimeoutMilliseconds)
        keepAlive.loop.advanceTime(by: .milliseconds(limit - 1))
        #expect(keepAlive.outcomes.isEmpty)
        keepAlive.loop.advanceTime(by: .milliseconds(1))
        #expect(keepAlive.outcomes == [.failure(.timeout)])
        #expect(
            keepAlive.dispatcher.waiterCount == 0 && keepAlive.fixture.replica.registry.count == 0)
    }

    @Test("the request of a client that has disconnected ends", arguments: [1, 2] as [UInt64])
    func cancelled(leader: UInt64) {
        let keepAlive = KeepAlive(leader: MemberID(leader))
        keepAlive.driver?.cancel()
        #expect(
            keepAlive.dispatcher.waiterCount == 0 && keepAlive.fixture.replica.registry.count == 0)
        keepAlive.loop.advanceTime(by: .seconds(20))
        #expect(keepAlive.outcomes.isEmpty)
        #expect(keepAlive.requests == (leader == 1 ? 0 : 1))
    }
}
