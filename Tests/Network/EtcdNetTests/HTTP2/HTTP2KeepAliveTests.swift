//  Limits for pings, and the timeout of clients that do not respond.

import NIOCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

@Suite("HTTP/2 pings", .oneAtATime)
struct HTTP2KeepAliveTests {
    private static func at(_ milliseconds: Int64) -> NIODeadline {
        .uptimeNanoseconds(1_000_000_000) + .milliseconds(milliseconds)
    }

    @Test("pings at the permitted rate are accepted indefinitely")
    func permittedRate() {
        var pings = ClientPings(shortestMilliseconds: 5_000)
        for count in 0..<100 {
            let admitsPing = pings.admitsPing(now: Self.at(Int64(count) * 5_000), hasStreams: true)
            #expect(admitsPing)
        }
    }

    @Test("the third ping within the interval ends the connection")
    func tooManyPings() {
        var pings = ClientPings(shortestMilliseconds: 5_000)
        let outcomes = (0..<4).map {
            pings.admitsPing(now: Self.at(Int64($0) * 4_999), hasStreams: true)
        }
        #expect(outcomes == [true, true, true, false])
    }

    @Test("without an open request the interval is two hours")
    func idle() {
        var pings = ClientPings(shortestMilliseconds: 5_000)
        let outcomes = (0..<4).map {
            pings.admitsPing(now: Self.at(Int64($0) * 60_000), hasStreams: false)
        }
        #expect(outcomes == [true, true, true, false])
        var rare = ClientPings(shortestMilliseconds: 5_000)
        for count in 0..<10 {
            let admitsPing = rare.admitsPing(
                now: Self.at(Int64(count) * 7_200_000), hasStreams: false)
            #expect(admitsPing)
        }
    }

    @Test("a response resets the count")
    func responded() {
        var pings = ClientPings(shortestMilliseconds: 5_000)
        for round in 0..<10 {
            let start = Int64(round) * 10
            pings.responseSent()
            for offset in 0..<3 {
                let admitsPing = pings.admitsPing(
                    now: Self.at(start + Int64(offset)), hasStreams: true)
                #expect(admitsPing)
            }
        }
    }

    @Test("an unresponsive client receives a ping and is disconnected after another interval")
    func unresponsiveClient() {
        var settings = HTTP2Settings()
        settings.pingMilliseconds = 1_000
        settings.pingTimeoutMilliseconds = 200
        var pings = ServerPings(settings, now: Self.at(0))
        func next(_ milliseconds: Int64) -> ServerPings.Step {
            pings.next(now: Self.at(milliseconds))
        }
        #expect(next(0) == .wait(.milliseconds(1_000)))
        pings.inputReceived(now: Self.at(600))
        #expect(next(1_000) == .wait(.milliseconds(600)))
        #expect(next(1_600) == .ping(thenWait: .milliseconds(200)))
        pings.inputReceived(now: Self.at(1_700))
        #expect(next(1_800) == .wait(.milliseconds(900)))
        #expect(next(2_700) == .ping(thenWait: .milliseconds(200)))
        #expect(next(2_800) == .wait(.milliseconds(100)))
        #expect(next(2_900) == .close)
    }
}
