//  The time of leases across changes of the leader.

import EtcdLease
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

/// Two members with the same log, which lead in turn. Lease 7 of 60 s is granted at time 0.
private final class Pair {
    let members: [LeaseFixture]
    private(set) var term: UInt64 = 1
    private(set) var records: [LeaseTimeRecord] = []
    private var tenths = 0

    init() throws {
        members = [try LeaseFixture(), try LeaseFixture()]
        leader.promote(term: term, extendMilliseconds: 0, now: now)
        for member in members { try member.grant(7, 60) }
        _ = run(seconds: 0.1)
    }

    var now: Instant { at(seconds) }
    var seconds: Double { Double(tenths) / 10 }
    var leader: Lessor { members[Int(term % 2)].lessor }

    func apply(_ record: LeaseTimeRecord) {
        records.append(record)
        for member in members { member.lessor.apply(record, term: term, backend: member.backend) }
    }

    /// - Parameter recordsNothing: whether the term stays without a record, as with etcd.
    func changeLeader(after pause: Int = 0, recordsNothing: Bool = false) {
        leader.demote()
        tenths += 10 * pause
        term += 1
        let opening = leader.openingRecord(term: term, overlapMilliseconds: 2_000)
        for member in members { member.lessor.beginTerm(term, backend: member.backend) }
        if recordsNothing { return }
        if let opening { apply(opening) }
        leader.promote(term: term, extendMilliseconds: 1_000, now: now)
    }

    /// Returns true as soon as the lease has expired.
    ///
    /// - Parameter commits: false if the records are lost.
    func run(seconds: Double, commits: Bool = true) -> Bool {
        for _ in 0..<Int((10 * seconds).rounded()) {
            tenths += 1
            if !leader.expired(at: now).isEmpty { return true }
            if let record = leader.takeRecord(now: now), commits { apply(record) }
        }
        return false
    }

    /// Returns the record for the lease when it becomes overdue, without applying it.
    func takeEnd() throws -> LeaseTimeRecord {
        _ = run(seconds: 32.8)
        tenths += 1
        _ = leader.expired(at: now)
        return try #require(leader.takeRecord(now: now))
    }

    /// Changes the leader every ten seconds, and returns whether the lease ends in time.
    func endsInShortTerms() -> Bool {
        repeat { changeLeader() } while !run(seconds: 10) && seconds < 200
        return seconds <= 125
    }

    /// Lets the lease become so old that its recorded end is less than its TTL away.
    func age() {
        #expect(!run(seconds: 55))
        changeLeader()
        #expect(!run(seconds: 30))
    }

    /// Renews the lease, and returns the record that the response must wait for.
    func renew() -> LeaseTimeRecord? {
        let renewal = leader.renew(7, term: term, now: now)
        if case .needsRecord(let record) = renewal { return record }
        #expect(renewal == .renewed(ttl: 60))
        return nil
    }
}

@Suite("Leases across leaders", .oneAtATime)
struct LeaseClockTests {
    private let pair: Pair

    init() throws { pair = try Pair() }

    @Test(
        "a lease without renewals ends within twice its TTL, however often the leader changes",
        arguments: [0.1, 32.8, 33.2, 59], [0.3, 1, 7, 20, 32.9, 50])
    func endsOnTime(first: Double, interval: Double) {
        var hasEnded = pair.run(seconds: first)
        while !hasEnded, pair.seconds < 200 {
            pair.changeLeader()
            hasEnded = pair.run(seconds: interval)
        }
        #expect((60...125).contains(pair.seconds))
    }

    @Test(
        "late renewals do not wait for the log, whenever the leader changes",
        arguments: [36, 45, 56] as [Double], [0.2, 10, 30] as [Double])
    func slowClient(interval: Double, change: Double) {
        for _ in 0..<3 { #expect(!pair.run(seconds: interval) && pair.renew() == nil) }
        #expect(!pair.run(seconds: change))
        pair.changeLeader()
        #expect(!pair.run(seconds: interval - change) && pair.renew() == nil)
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("a lease that is renewed in time needs no record", arguments: [20, 30] as [Double])
    func healthy(interval: Double) {
        for _ in 0..<20 { #expect(!pair.run(seconds: interval) && pair.renew() == nil) }
        #expect(pair.records.isEmpty)
    }

    @Test("after a change of the leader, a usual renewal does not wait for the log")
    func firstRenewal() {
        pair.changeLeader()
        #expect(!pair.run(seconds: 20) && pair.renew() == nil)
        // The next leader has not heard of it.
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("a renewal that goes beyond the recorded end is in the log before its response")
    func lateRenewal() throws {
        #expect(!pair.run(seconds: 59))
        pair.apply(try #require(pair.renew()))
        #expect(pair.renew() == nil)
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("an end that a renewal has overtaken is ignored")
    func overtaken() throws {
        let end = try pair.takeEnd()
        #expect(!pair.run(seconds: 26, commits: false))
        pair.apply(try #require(pair.renew()))
        pair.apply(end)
        #expect(pair.renew() == nil)
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("a flood of renewals that must wait is recorded in batches")
    func flood() {
        for id: Int64 in 100..<400 {
            for member in pair.members { _ = try? member.grant(id, 60) }
        }
        #expect(!pair.run(seconds: 59))
        func renewAll() -> [LeaseRenewal] {
            (100..<400).map { pair.leader.renew($0, term: pair.term, now: pair.now) }
        }
        #expect(renewAll().count { $0 == .deferred } == 200)
        #expect(!pair.run(seconds: 0.1))
        #expect(renewAll().allSatisfy { $0 == .renewed(ttl: 60) })
    }

    @Test("the end of a revoked lease does not stay with one that has taken its id")
    func reusedID() throws {
        let end = try pair.takeEnd()
        for member in pair.members {
            member.remove(7)
            try member.grant(7, 600, at: pair.now)
        }
        pair.apply(end)
        #expect(!pair.run(seconds: 0.1))
        pair.changeLeader()
        #expect(!pair.run(seconds: 600))
    }

    @Test("an end is proposed again if its entry was lost")
    func lost() throws {
        _ = try pair.takeEnd()
        #expect(!pair.run(seconds: 26))
        #expect(pair.endsInShortTerms())
    }

    @Test("the time without a leader does not count, and the client gets a grace after it")
    func grace() {
        #expect(!pair.run(seconds: 59))
        pair.changeLeader()
        #expect(!pair.run(seconds: 57.5))
        pair.changeLeader(after: 600)
        #expect(!pair.run(seconds: 2.9))
        #expect(pair.renew() != nil)
        #expect(!pair.run(seconds: 59))
    }

    @Test("a leader that runs etcd may have renewed every lease")
    func afterEtcd() {
        pair.age()
        pair.changeLeader(recordsNothing: true)
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("recorded ends survive a restart, and leave the fields of etcd alone")
    func restart() throws {
        pair.age()
        for member in pair.members { try member.restart(clock: member.lessor.clock) }
        #expect(pair.members[0].rows == ["7: 7 60 0"])
        #expect(pair.endsInShortTerms())
    }

    @Test("a leader whose database etcd has used makes all members discard the recorded ends")
    func missedRecords() throws {
        pair.age()
        try pair.members[1].restart()
        pair.changeLeader()
        #expect(pair.renew() == nil)
        pair.changeLeader()
        #expect(!pair.run(seconds: 60))
    }

    @Test("no renewal is confirmed while the opening record is on its way")
    func beforeOpening() {
        pair.changeLeader(recordsNothing: true)
        pair.leader.promote(term: pair.term, extendMilliseconds: 1_000, now: pair.now)
        #expect(pair.renew() != nil)
    }

    @Test("a primary of an earlier term renews nothing")
    func earlierTerm() {
        #expect(pair.leader.renew(7, term: pair.term + 2, now: pair.now) == .notPrimary)
    }

    @Test("a record is a read without a key, and other reads are no records")
    func encoding() {
        var record = LeaseTimeRecord()
        (record.time, record.ends) = (5, [.init(lease: -3, time: .max)])
        var range = RangeRequest()
        if case .range(let read) = record.request { range = read }
        #expect(range.key.isEmpty && LeaseTimeRecord(range) == record)
        #expect(LeaseTimeRecord(RangeRequest(key: Bytes("k"), rangeEnd: range.rangeEnd)) == nil)
        #expect(LeaseTimeRecord(RangeRequest(key: .empty, rangeEnd: Bytes("history"))) == nil)
    }
}
