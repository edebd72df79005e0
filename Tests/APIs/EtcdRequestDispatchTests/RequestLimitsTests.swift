//  Rate limits by user and by key prefix.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdRequestDispatch

@Suite("Request limits", .oneAtATime)
struct RequestLimitsTests {
    private func at(_ milliseconds: UInt64) -> Instant {
        Instant(nanoseconds: 1_000_000_000_000 + milliseconds * 1_000_000)
    }

    private func named(_ key: String, _ rangeEnd: String = "") -> NamedKeys {
        NamedKeys(Bytes(key), rangeEnd: Bytes(rangeEnd))
    }

    @Test("a user can send one second's quota at once, and regains it within a second")
    func perUser() {
        let limits = RequestLimits(perUser: 4, prefixes: [], now: at(0))
        func admitted(_ user: String, _ time: UInt64) -> Int {
            (0..<10).count { _ in limits.admits(user: user, keys: [], now: at(time)) }
        }
        #expect(admitted("a", 0) == 4)
        #expect(admitted("b", 0) == 4)
        #expect(admitted("a", 250) == 1)
        #expect(admitted("a", 499) == 0)
        #expect(admitted("a", 500) == 1)
        #expect(admitted("a", 10_000) == 4)
    }

    @Test("a request counts once for each prefix that its keys overlap")
    func perPrefix() {
        let keys: [(NamedKeys, Bool)] = [
            (named("/jobs/1"), true), (named("/jobs/"), true), (named("/jobs"), false),
            (named("/jobt"), false), (named("/", "0"), true),
            (named("\0", "\0"), true), (named("/jobs/5", "\0"), true),
            (named("/a", "/jobs/"), false),
            (named("/a", "/jobs/0"), true),
            (named("/jobs0", "\0"), false),
        ]
        for (key, isTouched) in keys {
            let limits = RequestLimits(
                perUser: 0, prefixes: [.init(prefix: Bytes("/jobs/"), perSecond: 2)], now: at(0))
            let admitted = (0..<5).count { _ in
                limits.admits(user: "", keys: [key, key], now: at(0))
            }
            #expect(admitted == (isTouched ? 2 : 5), "\(key.key.text)..\(key.rangeEnd.text)")
        }
    }

    @Test("a request that one limit rejects does not count for the other limits")
    func together() {
        let limits = RequestLimits(
            perUser: 3, prefixes: [.init(prefix: Bytes("a"), perSecond: 1)], now: at(0))
        #expect(limits.admits(user: "u", keys: [named("a")], now: at(0)))
        for _ in 0..<5 { #expect(!limits.admits(user: "u", keys: [named("a")], now: at(0))) }
        #expect(limits.admits(user: "u", keys: [named("b")], now: at(0)))
        #expect(limits.admits(user: "u", keys: [named("b")], now: at(0)))
        #expect(!limits.admits(user: "u", keys: [named("b")], now: at(0)))
    }

    @Test("beyond the maximum number of users, further users share one limit")
    func manyUsers() {
        let limits = RequestLimits(perUser: 1, prefixes: [], now: at(0))
        for user in 0..<10_000 {
            #expect(limits.admits(user: "\(user)", keys: [], now: at(0)))
        }
        #expect(limits.admits(user: "late", keys: [], now: at(0)))
        #expect(!limits.admits(user: "later", keys: [], now: at(0)))
        #expect(!limits.admits(user: "7", keys: [], now: at(999)))
        #expect(limits.admits(user: "later", keys: [], now: at(2_000)))
    }

    @Test(
        "clients without a user name are limited by address, without the port",
        arguments: [
            ("10.0.0.1:4711", "10.0.0.1"), ("[::1]:4711", "[::1]"), ("/run/a:1", "/run/a:1"),
        ])
    func addresses(address: String, client: String) { #expect(address.withoutPort == client) }
}
