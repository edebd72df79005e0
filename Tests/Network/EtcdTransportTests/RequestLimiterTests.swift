//  The queueing of requests to peer services, with a manual clock.

import NIOCore
import NIOEmbedded
import TestSupport
import Testing

@testable import EtcdTransport

@Suite("Limits of service requests", .oneAtATime)
struct RequestLimiterTests {
    private let loop = EmbeddedEventLoop()
    private let lane = RequestLimiter.Lane(member: ["a"], path: "/leases")

    @Test("a member that has stalled gets further connections only one by one")
    func growth() {
        let limiter = RequestLimiter(loop: loop, running: 4...20, waitingMax: 300)
        var started = 0
        for _ in 0..<300 { #expect(limiter.enter(lane) { started += 1 }) }
        #expect(started == 4)
        limiter.leave(lane, .responded)
        #expect(started == 5)
        loop.advanceTime(by: RequestLimiter.growthInterval * 10)
        #expect(started == 15)
        // The requests time out. Only four connections are replaced, until the member responds.
        for _ in 0..<14 { limiter.leave(lane, .lostConnection) }
        loop.advanceTime(by: .seconds(10))
        #expect(started == 19)
        limiter.leave(lane, .unsent)
        loop.advanceTime(by: .seconds(10))
        #expect(started == 20)
        limiter.leave(lane, .responded)
        loop.advanceTime(by: .seconds(10))
        #expect(started == 37)
    }

    @Test("slow requests delay neither other kinds of requests nor those to another member")
    func lanes() {
        let limiter = RequestLimiter(loop: loop, running: 4...20, waitingMax: 300)
        while limiter.enter(lane, {}) {}
        loop.advanceTime(by: .seconds(1))
        var others = [lane, lane, lane]
        others[0].member = ["b"]
        others[1].path = "/members/hashkv"
        others[2].pace = .slow
        var started = 0
        for other in others { #expect(limiter.enter(other) { started += 1 }) }
        #expect(started == 3)
    }
}
