//  An event loop must go on reading its sockets, however many timers and connections it has.

import Glibc
import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOPosix
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer
@testable import EtcdNet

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

    @Test(
        "pipelined requests take turns, and all are served after a half-close",
        arguments: [
            "GET /costly HTTP/1.1\r\nHost: a\r\n\r\n",
            "POST /costly HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx",
        ])
    func pipelining(request: String) throws {
        let client = try ServedConnection()
        try client.send(String(repeating: request, count: 10))
        #expect(client.script.seen.count == 1)
        client.endInput()
        for count in 2...10 {
            #expect(client.isOpen)
            client.channel.embeddedEventLoop.advanceTime(by: TurnQueue.delay + TurnQueue.turnTime)
            #expect(client.script.seen.count == count)
        }
        #expect(try client.received().ranges(of: "200 OK").count == 10)
        #expect(!client.isOpen)
    }

    @Test(
        "a large request waits for those of other connections, but a small one does not",
        arguments: [1, 20_000])
    func largeRequest(bytes: Int) throws {
        let client = try ServedConnection()
        let loop = client.channel.embeddedEventLoop
        client.loop.turns.run(.largeRequest) { loop.advanceTime(by: TurnQueue.turnTime) }
        let body = String(repeating: "x", count: bytes)
        try client.send("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: \(bytes)\r\n\r\n" + body)
        #expect(client.script.seen.count == (bytes == 1 ? 1 : 0))
        loop.advanceTime(by: TurnQueue.delay)
        #expect(try client.received().hasSuffix("hello"))
    }

    @Test("a request that waits for its turn at a half-close cannot then wait for ever")
    func halfCloseBeforeTurn() throws {
        let client = try ServedConnection()
        try client.send(
            "GET /costly HTTP/1.1\r\nHost: a\r\n\r\nGET /later HTTP/1.1\r\nHost: a\r\n\r\n")
        client.endInput()
        client.channel.embeddedEventLoop.advanceTime(
            by: .milliseconds(3 * HTTPServerLimits.halfClosedMilliseconds))
        #expect(client.script.seen.count == 2 && !client.isOpen)
    }

    @Test("only the start of a very long list in a header is parsed")
    func longList() {
        let headers: HTTPHeaders = [
            "Accept": "b , c", "accept": String(repeating: "a,", count: 100_000),
        ]
        #expect(headers.listItems("accept") == ["b", "c"] + Array(repeating: "a", count: 509))
    }

    @Test("on a busy event loop, only the first of the pipelined requests begins at once")
    func sharedPipelineBudget() throws {
        let client = try ServedConnection()
        let loop = client.channel.embeddedEventLoop
        client.loop.turns.run(.connection) { loop.advanceTime(by: TurnQueue.turnTime) }
        try client.send(String(repeating: "GET / HTTP/1.1\r\nHost: a\r\n\r\n", count: 20))
        #expect(client.script.seen.count == 1)
        loop.advanceTime(by: TurnQueue.delay)
        #expect(client.script.seen.count == 20)
    }

    @Test("each round serves every kind of work")
    func rounds() {
        let loop = EmbeddedEventLoop()
        let queue = TurnQueue.of(loop)
        var done: [String] = []
        func work(_ name: String) -> TurnQueue.Turn {
            {
                done.append(name)
                loop.advanceTime(by: TurnQueue.turnTime)
            }
        }
        for name in ["1", "2", "3"] { queue.run(.handshake, work(name)) }
        for name in ["a", "b", "c"] { queue.append(work(name)) }
        for round in [["1"], ["a", "2"], ["b", "3"], ["c"]] {
            loop.run()
            #expect(exchange(&done, with: []) == round)
            loop.advanceTime(by: TurnQueue.delay + TurnQueue.turnTime * 2)
        }
    }

    @Test("a real event loop serves its sockets, although each turn queues slow tasks")
    func endlessTurns() async throws {
        let loops = EventLoops(count: 1)
        let loop = loops.next()
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, maxConnections: 1
        ) {
            $0.close(promise: nil)
        }
        let isDone = Locked(false)
        @Sendable func turn() {
            // This task follows the one that sets the timer, and outlasts its delay.
            loop.execute { loop.execute { usleep(1_000) } }
            if !isDone.withLock({ $0 }) { TurnQueue.of(loop).append(turn) }
        }
        try await loop.submit(turn).get()
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: listener.port ?? 0).get()
        try await waitUntil { !client.isActive }
        isDone.withLock { $0 = true }
        await listener.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    @Test(
        "a full listener closes connections that only wait for a stranger",
        arguments: [
            ("", true), ("GET / HT", true), ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", true),
            ("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nx", true),
            ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", true),
            ("GET /later HTTP/1.1\r\nHost: a\r\n\r\n", false),
            ("GET /stream HTTP/1.1\r\nHost: a\r\n\r\n", false),
            ("PUT /sink HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nx", false),
        ])
    func fullListener(input: String, isIdle: Bool) throws {
        var settings = ListenerSettings()
        settings.closesIdleWhenFull = true
        let client = try ServedConnection(settings: settings)
        try client.send(input)
        client.loop.makeRoom()
        #expect(client.isOpen)
        client.channel.embeddedEventLoop.advanceTime(by: ConnectionLimiter.roomInterval)
        client.loop.makeRoom()
        #expect(client.isOpen != isIdle)
    }
}
