//  Long polls and streams (Protocol/http-v2.md 4).

import EtcdRequestDispatch
import EtcdStateMachine
import EtcdV2Store
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdHTTP

/// The address of the only waiter in the fixture.
private let firstToken: UInt64 = 0

private func event(_ index: UInt64) -> V2Event {
    V2Event(
        action: .set, node: node("/a", "x", modified: index, created: index), storeIndex: index)
}

private func body(_ index: UInt64) -> String {
    """
    {"action":"set","node":{"key":"/a","value":"x",\
    "modifiedIndex":\(index),"createdIndex":\(index)}}

    """
}

extension Fixture {
    fileprivate func deliver(_ replies: Reply...) {
        dispatchers.all[0].deliver(replies.map { AddressedReply(token: firstToken, reply: $0) })
        loop.run()
    }
}

@Suite(.oneAtATime) struct WatchTests {
    @Test func beginsAtOnceAndEndsWithTheFirstEvent() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true")
        #expect(response.status == 200)
        #expect(response.headers.first(name: "X-Etcd-Index") == "0")
        #expect(response.headers.first(name: "X-Raft-Index") == "5")
        #expect(!response.isFinished)
        #expect(fixture.v2State.watcherCount == 1)
        fixture.deliver(.v2Watch(event(4)), .v2Watch(event(5)))
        #expect(response.parts == [body(4)])
        #expect(response.isFinished)
        #expect(fixture.dispatchers.all[0].waiterCount == 0)
    }

    @Test func streamsManyEvents() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true&stream=true")
        fixture.deliver(.v2Watch(event(4)))
        fixture.deliver(.v2Watch(event(5)))
        #expect(response.parts == [body(4), body(5)])
        #expect(!response.isFinished)
        fixture.deliver(.v2WatchEnded)
        #expect(response.isFinished)
        #expect(fixture.v2State.watcherCount == 0)
    }

    /// Clients would reject a response without an event, but retry a request whose connection was
    /// closed.
    @Test func abortsALongPollWithoutAnEvent() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true")
        fixture.deliver(.v2WatchEnded)
        #expect(response.isAborted)
        #expect(!response.isFinished)
    }

    @Test(arguments: ["?wait=true", "?wait=true&stream=true"])
    func abortsWhenTheMemberStops(query: String) {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a" + query)
        fixture.dispatchers.memberStops()
        fixture.loop.run()
        #expect(response.isAborted)
        #expect(!response.isFinished)
        #expect(fixture.v2State.watcherCount == 0)
        #expect(fixture.dispatchers.all[0].waiterCount == 0)
    }

    @Test func endsWhenTheClientDisconnects() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true&recursive=true")
        response.close()
        #expect(fixture.v2State.watcherCount == 0)
        #expect(fixture.dispatchers.all[0].waiterCount == 0)
        fixture.deliver(.v2Watch(event(4)))
        #expect(response.parts.isEmpty)
    }

    @Test(arguments: ["?wait=true", "?wait=true&stream=true"])
    func endsAtOnceForAClientThatIsGone(query: String) {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a" + query, leavesAtStart: true)
        #expect(response.status == 200)
        #expect(fixture.v2State.watcherCount == 0)
        #expect(fixture.dispatchers.all[0].waiterCount == 0)
    }

    @Test func buffersEventsForASlowClient() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true&stream=true")
        response.isWritable = false
        for index in 1...UInt64(Limits.v2StreamBacklogMax) {
            fixture.deliver(.v2Watch(event(index)))
        }
        #expect(response.parts.isEmpty)
        response.isWritable = true
        response.onWritable?()
        #expect(response.parts.count == Limits.v2StreamBacklogMax)
        #expect(response.parts.first == body(1))
        #expect(!response.isFinished)
    }

    /// While there is memory, the backlog also takes what etcd would leave in the socket.
    @Test(arguments: [(1, 101...101), (Int.max, 5_000...20_000)])
    func disconnectsAClientThatIsTooSlow(budgetBytes: Int, expected: ClosedRange<Int>) {
        let fixture = Fixture()
        let memory = ClientMemory(client: "", budget: MemoryBudget(limit: budgetBytes))
        let response = fixture.send("GET", "/v2/keys/a?wait=true&stream=true", memory: memory)
        response.isWritable = false
        var count = 0
        while !response.isFinished, count <= expected.upperBound {
            count += 1
            fixture.deliver(.v2Watch(event(UInt64(count))))
        }
        #expect(expected.contains(count))
        #expect(memory.budget.usedBytes == 0)
        #expect(fixture.v2State.watcherCount == 0)
    }

    @Test func waitsWithoutLimit() {
        let fixture = Fixture()
        let response = fixture.send("GET", "/v2/keys/a?wait=true")
        fixture.loop.advanceTime(by: .hours(24))
        #expect(!response.isFinished)
    }
}
