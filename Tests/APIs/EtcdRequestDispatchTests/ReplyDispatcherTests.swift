//  The table of waiting requests: delivery, deadlines, late replies, and the end of the member.

import EtcdRequestDispatch
import EtcdStateMachine
import NIOCore
import NIOEmbedded
import TestSupport
import Testing

private final class Recorder: ReplyReceiver {
    var received: [UInt64] = []
    var expired: [UInt64] = []

    func receive(_ reply: Reply, token: UInt64) { received.append(token) }
    func timedOut(token: UInt64) { expired.append(token) }
}

private final class OpenResponse: EndlessResponse {
    private(set) var endings = 0
    func memberStops() { endings += 1 }
}

@Suite("Reply dispatcher", .oneAtATime)
struct ReplyDispatcherTests {
    private let loop = EmbeddedEventLoop()
    private let dispatchers: ReplyDispatchers
    private let one = Recorder()
    private let other = Recorder()

    private var dispatcher: ReplyDispatcher { dispatchers.dispatcher(of: loop) }

    init() { dispatchers = ReplyDispatchers([EmbeddedEventLoop(), loop], firstNumber: 3) }

    @Test("each waiter receives the replies to its own token, on the event loop")
    func delivery() {
        #expect(dispatcher.number == 4)
        let first = dispatcher.register(one, timeoutMilliseconds: nil)
        let second = dispatcher.register(other, timeoutMilliseconds: nil)
        dispatcher.deliver([
            AddressedReply(token: second, reply: .barrier),
            AddressedReply(token: first, reply: .barrier),
            AddressedReply(token: 77, reply: .barrier),
        ])
        #expect(one.received.isEmpty)
        loop.run()
        #expect(one.received == [first])
        #expect(other.received == [second])
        #expect(dispatcher.waiterCount == 2)
    }

    @Test("a late reply is dropped, even if another waiter has the slot")
    func lateReply() {
        let first = dispatcher.register(one, timeoutMilliseconds: nil)
        dispatcher.cancel(first)
        dispatcher.cancel(first)
        let second = dispatcher.register(other, timeoutMilliseconds: nil)
        #expect(first != second)
        dispatcher.deliver([AddressedReply(token: first, reply: .barrier)])
        loop.run()
        #expect(one.received.isEmpty && other.received.isEmpty)
        #expect(dispatcher.waiterCount == 1)
    }

    @Test("a waiter is removed after its time limit, unless it was cancelled")
    func deadlines() {
        let endless = Recorder()
        let first = dispatcher.register(one, timeoutMilliseconds: 250)
        let second = dispatcher.register(other, timeoutMilliseconds: 1_000)
        _ = dispatcher.register(endless, timeoutMilliseconds: nil)
        loop.advanceTime(by: .milliseconds(249))
        #expect(one.expired.isEmpty)
        loop.advanceTime(by: .milliseconds(201))
        #expect(one.expired == [first])
        #expect(dispatcher.waiterCount == 2)
        dispatcher.cancel(second)
        loop.advanceTime(by: .seconds(10))
        #expect(other.expired.isEmpty && endless.expired.isEmpty)
    }

    @Test("a stopping member ends each open response once, and later ones at once")
    func memberStops() {
        let (open, finished, late) = (OpenResponse(), OpenResponse(), OpenResponse())
        dispatcher.add(open)
        dispatcher.add(finished)
        dispatcher.remove(finished)
        dispatchers.memberStops()
        dispatchers.memberStops()
        loop.run()
        dispatcher.add(late)
        loop.run()
        #expect([open, finished, late].map(\.endings) == [1, 0, 1])
    }
}
