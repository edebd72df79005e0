//  Linearizable reads that share ReadIndex requests.

import EtcdRequestDispatch
import NIOCore
import NIOEmbedded
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

private final class Reader: ReadIndexWaiter {
    private(set) var outcomes: [ServerError?] = []

    func barrierEnded(_ failure: ServerError?) { outcomes.append(failure) }
}

@Suite("ReadIndex batches", .oneAtATime)
struct ReadIndexBatchTests {
    private let loop = EmbeddedEventLoop()
    private let fixture = ReplicaFixture()
    private let dispatcher: ReplyDispatcher
    private let one = Reader()
    private let other = Reader()

    init() { dispatcher = ReplyDispatcher(number: 0, eventLoop: loop) }

    /// The IDs of the ReadIndex requests to the replica.
    private var requests: [UInt64] {
        fixture.consensus.messages.compactMap {
            if case .readBarrier(let id, _) = $0 { id } else { nil }
        }
    }

    /// The number of requests that wait for a reply.
    private var registered: Int { fixture.replica.registry.count }

    private func join(_ readers: Reader...) -> [ReadIndexBatch] {
        readers.map { dispatcher.awaitBarrier($0, of: fixture.handler) }
    }

    private func reply(_ reply: Reply, to id: UInt64) throws {
        let address = try #require(fixture.replica.registry.take(id))
        dispatcher.deliver([AddressedReply(token: address.token, reply: reply)])
        loop.run()
    }

    @Test("reads of one loop iteration share a request, later ones send another")
    func sharing() throws {
        let late = Reader()
        _ = join(one, other)
        #expect(requests.isEmpty)
        loop.run()
        #expect(requests.count == 1)
        _ = join(late)
        loop.run()
        #expect(requests.count == 2)
        try reply(.barrier, to: requests[0])
        #expect(one.outcomes == [nil] && other.outcomes == [nil] && late.outcomes.isEmpty)
        try reply(.failed(.stopped), to: requests[1])
        #expect(one.outcomes == [nil] && late.outcomes == [.stopped])
        #expect(dispatcher.waiterCount == 0)
    }

    @Test("a rejected request fails all its reads")
    func rejection() {
        fixture.consensus.capacity = 0
        _ = join(one, other)
        loop.run()
        #expect(one.outcomes == [.tooManyRequests] && other.outcomes == [.tooManyRequests])
        #expect(dispatcher.waiterCount == 0 && registered == 0)
    }

    @Test("all reads fail after the server's request timeout")
    func timeout() {
        _ = join(one, other)
        loop.run()
        loop.advanceTime(by: .seconds(8))
        #expect(one.outcomes == [.timeout] && other.outcomes == [.timeout])
        #expect(dispatcher.waiterCount == 0 && registered == 0)
    }

    @Test("a request without reads is cancelled, or not sent at all")
    func leaving() throws {
        for batch in join(one, other) { batch.leave() }
        loop.run()
        #expect(requests.isEmpty)
        let batches = join(one, other)
        loop.run()
        batches[0].leave()
        #expect(registered == 1)
        batches[1].leave()
        #expect(registered == 0 && dispatcher.waiterCount == 0)
        #expect(one.outcomes.isEmpty && other.outcomes.isEmpty)
    }
}
