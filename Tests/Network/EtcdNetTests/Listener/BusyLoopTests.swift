//  An event loop must go on reading its sockets, however many timers and connections it has.

import NIOCore
import NIOEmbedded
import TestSupport
import Testing

@testable import EtcdHTTPServer
@testable import EtcdNet

private final class FlushedConnection: ServerConnection {
    typealias InboundIn = ByteBuffer

    var flushes = 0

    func flush() { flushes += 1 }
    func drain() {}
    func closeNow() {}
    func connectionLost() {}
}

/// NIO reads its sockets when no task is due, which is when `run` of an embedded loop returns.
@Suite("Busy event loops", .oneAtATime)
struct BusyLoopTests {
    @Test("timers fire in the order of their deadlines, unless they are cancelled")
    func order() {
        let loop = EmbeddedEventLoop()
        let queue = TimerQueue(eventLoop: loop)
        var fired: [Int] = []
        var timers: [TimerQueue.Timer] = []
        timers = [30, 10, 10, 10, 20].enumerated().map { number, delay in
            queue.schedule(at: loop.now + .milliseconds(delay)) {
                fired.append(number)
                queue.cancel(timers[2])
            }
        }
        queue.cancel(timers[4])
        loop.advanceTime(by: .milliseconds(29))
        #expect(fired == [1, 3])
        loop.advanceTime(by: .milliseconds(1))
        #expect(fired == [1, 3, 0])
    }

    @Test("timers that are always due leave time for the sockets")
    func alwaysDue() {
        let loop = EmbeddedEventLoop()
        let queue = TimerQueue(eventLoop: loop)
        var rounds = 0
        func retry() {
            queue.schedule(at: loop.now) {
                rounds += 1
                if rounds < 3 { retry() }
            }
        }
        retry()
        loop.run()
        #expect(rounds == 1)
        loop.advanceTime(by: .milliseconds(2))
        #expect(rounds == 3)
    }

    @Test("cancelled timers do not accumulate")
    func cancelled() {
        let loop = EmbeddedEventLoop()
        let queue = TimerQueue(eventLoop: loop)
        let kept = queue.schedule(at: loop.now + .hours(1)) {}
        for _ in 0..<100 { queue.cancel(queue.schedule(at: loop.now + .hours(2)) {}) }
        #expect(queue.storedCount <= 2)
        queue.cancel(kept)
        #expect(queue.storedCount == 0)
    }

    @Test("output for many connections leaves time for the sockets")
    func manyFlushes() {
        let eventLoop = EmbeddedEventLoop()
        let loop = ListenerLoop(eventLoop: eventLoop, settings: ListenerSettings())
        let connections = (0...2 * ListenerLoop.flushesMax).map { _ in FlushedConnection() }
        for connection in connections { loop.flushLater(connection) }
        eventLoop.run()
        #expect(connections.firstIndex { $0.flushes == 0 } == ListenerLoop.flushesMax)
        let late = FlushedConnection()
        loop.flushLater(late)
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect((connections + [late]).allSatisfy { $0.flushes == 1 })
    }
}
