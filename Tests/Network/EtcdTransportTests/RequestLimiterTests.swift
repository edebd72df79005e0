//  The queueing of requests to peer services, with a manual clock.

import NIOCore
import NIOEmbedded
import TestSupport
import Testing

@testable import EtcdTransport

@Suite("Limits of service requests", .oneAtATime)
struct RequestLimiterTests {
    @Test("a burst shares a few connections, but does not wait long for slow requests")
    func burst() {
        let loop = EmbeddedEventLoop()
        let limiter = RequestLimiter(loop: loop, loopCount: 2)
        var started = 0
        for _ in 0..<300 { #expect(limiter.enter(for: ["a"]) { started += 1 }) }
        #expect(started == 16)
        limiter.leave(for: ["a"])
        #expect(started == 17)
        loop.advanceTime(by: RequestLimiter.patience)
        #expect(started == 97)
    }

    @Test("requests to a member that does not respond do not delay requests to another member")
    func deadMember() {
        let loop = EmbeddedEventLoop()
        let limiter = RequestLimiter(loop: loop, loopCount: 2)
        while limiter.enter(for: ["dead"], {}) {}
        loop.advanceTime(by: .seconds(1))
        var isStarted = false
        #expect(limiter.enter(for: ["alive"]) { isStarted = true })
        #expect(isStarted)
    }
}
