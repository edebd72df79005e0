//  The remaining TTLs of leases in leadership transfers.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdLease

/// Two members have lease 1 of 60 s. The first member has been the leader of term 1 since second 0.
@Suite("Leases in a leadership transfer", .oneAtATime)
struct LeaseTransferTests {
    private let first: LeaseFixture
    private let second: LeaseFixture

    init() throws {
        first = try LeaseFixture()
        second = try LeaseFixture()
        first.promote(extendMilliseconds: 0, now: at(0))
        for member in [first, second] { try member.grant(1, 60) }
    }

    /// Makes `old` the leader of `term` until `time`, and `new` the leader of the next term.
    /// Returns the remaining TTLs without delivering them.
    private func elect(
        _ new: LeaseFixture, after old: LeaseFixture, term: UInt64 = 1, at time: Double
    ) -> LeaseTimes {
        _ = old.lessor.expired(at: at(time))
        new.lessor.promote(term: term + 1, extendMilliseconds: 1_000, now: at(time))
        return LeaseTimes(appliedIndex: 5, leases: old.lessor.handOver(term: term, now: at(time)))
    }

    @Test("the successor continues with the remaining time, and writes nothing")
    func continues() {
        #expect(first.lessor.renew(1, now: at(5)) == .renewed(ttl: 60))
        let rows = second.rows
        second.lessor.inherit(elect(second, after: first, at: 25), term: 2, now: at(25))
        #expect(second.lessor.ttl(1, at: at(25)) == 40)
        #expect(second.lessor.expired(at: at(64.9)).isEmpty)
        #expect(second.lessor.expired(at: at(65)) == [1])
        #expect(second.rows == rows)
    }

    @Test("the former leader promises no TTL after it has handed over the remaining TTLs")
    func stops() {
        _ = elect(second, after: first, at: 20)
        #expect(first.lessor.renew(1, term: 1, now: at(20)) == .notPrimary)
    }

    @Test("the time without a leader and the delay of the message do not count")
    func late() {
        _ = first.lessor.expired(at: at(20))
        first.lessor.demote()
        second.lessor.promote(term: 2, extendMilliseconds: 1_000, now: at(36))
        let times = LeaseTimes(appliedIndex: 5, leases: first.lessor.handOver(term: 1, now: at(37)))
        second.lessor.inherit(times, term: 2, now: at(40))
        #expect(second.lessor.expired(at: at(79.7)).isEmpty)
        #expect(second.lessor.expired(at: at(80)) == [1])
    }

    @Test("a lease that the successor has renewed keeps its TTL")
    func renewed() {
        let times = elect(second, after: first, at: 20)
        #expect(second.lessor.renew(1, now: at(20)) == .renewed(ttl: 60))
        second.lessor.inherit(times, term: 2, now: at(20))
        #expect(second.lessor.expired(at: at(80)).isEmpty)
    }

    @Test(
        "an ID that was granted again is another lease", arguments: [true, false], [true, false])
    func grantedAgain(isBeforePromotion: Bool, restarts: Bool) throws {
        var times = LeaseTimes()
        if !isBeforePromotion { times = elect(second, after: first, at: 20) }
        second.remove(1)
        // The former leader may or may not have applied the entry.
        try second.grant(1, 600, at: at(20), index: isBeforePromotion ? 6 : 5)
        if isBeforePromotion {
            if restarts { try second.restart(index: 6) }
            times = elect(second, after: first, at: 20)
        }
        second.lessor.inherit(times, term: 2, now: at(20))
        #expect(second.lessor.expired(at: at(619)).isEmpty)
    }

    @Test("a lease lasts for a TTL that the successor has reported")
    func reported() {
        let times = elect(second, after: first, at: 20)
        #expect(second.lessor.ttl(1, at: at(20)) == 61)
        second.lessor.inherit(times, term: 2, now: at(20))
        #expect(second.lessor.expired(at: at(80)).isEmpty)
    }

    @Test("remaining TTLs are neither handed over nor accepted for another term")
    func otherTerm() {
        let times = elect(second, after: first, at: 20)
        second.lessor.promote(term: 4, extendMilliseconds: 0, now: at(30))
        second.lessor.inherit(times, term: 2, now: at(30))
        #expect(second.lessor.ttl(1, at: at(30)) == 60)
        #expect(second.lessor.handOver(term: 2, now: at(30)).isEmpty)
        #expect(second.lessor.isPrimary)
    }

    @Test("a lease gets the grace period once, however often the leader changes")
    func grace() {
        var (old, new, term) = (first, second, UInt64(1))
        for time in stride(from: 58.0, to: 63, by: 0.5) {
            let times = elect(new, after: old, term: term, at: time)
            term += 1
            new.lessor.inherit(times, term: term, now: at(time))
            #expect(new.lessor.expired(at: at(min(time + 2.9, 62.9)), max: 1).isEmpty)
            swap(&old, &new)
        }
        #expect(old.lessor.expired(at: at(63)) == [1])
    }

    @Test("remaining TTLs that arrive after the next transfer are passed on")
    func passedOn() {
        let times = elect(second, after: first, at: 20)
        second.lessor.demote()
        second.lessor.inherit(times, term: 2, now: at(20))
        #expect(second.lessor.handOver(term: 2, now: at(20)).map(\.milliseconds) == [40_000])
    }

    @Test("implausible remaining TTLs never extend a lease", arguments: [Int64.min, .max])
    func absurd(milliseconds: Int64) {
        var times = elect(second, after: first, at: 20)
        times.leases = [1, 9].map { .init(lease: $0, milliseconds: milliseconds) }
        second.lessor.inherit(times, term: 2, now: at(20))
        #expect(second.lessor.ttl(1, at: at(20)) == (milliseconds < 0 ? 0 : 61))
    }
}
