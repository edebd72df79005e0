//  The expiry of v2 keys after an outage (V2Keys.md). The simulator covers whole clusters.

import EtcdProto
import EtcdV2Store
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

/// A leader whose keys are written at the start of the manual clock. Times are in milliseconds.
private struct Leader {
    var member = V2Member.serving()
    private(set) var now: UInt64 = 0
    /// When each key was deleted.
    private(set) var deletions: [String: UInt64] = [:]
    private var keys: Set<String> = []

    mutating func put(_ key: String, ttl: UInt64) {
        let end = ManualClock.start.advanced(byMilliseconds: now + ttl).wall.unixNanoseconds
        let request = V2Request(
            method: .put, path: Bytes("/1/\(key)"), value: Bytes("v"), expiration: end)
        member.apply(.v2Keys(.request(request)))
        keys.insert(key)
    }

    /// Runs the checks of the apply role, and applies the expiries that it proposes.
    mutating func pass(_ milliseconds: UInt64, hasQuorum: Bool = true) throws {
        member.fixture.replica.status.publish(
            commitsUntil: Instant(nanoseconds: hasQuorum ? .max : 0))
        for _ in 0..<milliseconds / 100 {
            now += 100
            for case .consensus(.propose(let proposal)) in run(&member.role, at: now) {
                guard case .normal(let data) = proposal.payload,
                    case .internalRequest(let request) = try EntryPayload.decode(data),
                    case .v2Keys = request.kind
                else { continue }
                member.apply(request.kind)
            }
            for key in keys where member.value(key) == nil && deletions[key] == nil {
                deletions[key] = now
            }
        }
    }

    /// Lets time pass without a run of the apply role.
    mutating func freeze(_ milliseconds: UInt64) { now += milliseconds }
}

@Suite("v2 keys after an outage", .oneAtATime)
struct V2OutageTests {
    enum Cause: CaseIterable { case noQuorum, frozen, readOnly }

    @Test("keys get the lost time back, and later keys get none", arguments: Cause.allCases)
    func hold(cause: Cause) throws {
        var leader = Leader()
        leader.put("short", ttl: 3_000)
        leader.put("long", ttl: 30_000)
        try leader.pass(1_000)
        switch cause {
        case .noQuorum: try leader.pass(8_000, hasQuorum: false)
        case .frozen: leader.freeze(8_000)
        case .readOnly:
            leader.member.state.publish(rejectsBareRequests: true)
            try leader.pass(8_000)
            leader.member.state.publish(rejectsBareRequests: false)
        }
        try leader.pass(10_000)
        leader.put("later", ttl: 2_000)
        try leader.pass(30_000)
        #expect(leader.deletions == ["short": 17_100, "later": 21_000, "long": 38_000])
    }

    @Test("no outage holds a key for more than a minute after its end")
    func bound() throws {
        var leader = Leader()
        leader.put("overdue", ttl: 5_000)
        leader.put("long", ttl: 3_700_000)
        try leader.pass(1_000)
        leader.freeze(3_600_000)
        try leader.pass(100_000)
        #expect(leader.deletions == ["overdue": 3_661_100, "long": 3_700_000])
    }

    @Test("elections that take longer than the terms between them do not prevent expiry")
    func manyElections() throws {
        var leader = Leader()
        leader.put("key", ttl: 3_000)
        for _ in 0..<20 {
            try leader.pass(300)
            try leader.pass(1_500, hasQuorum: false)
        }
        // Ten terms of 300 ms are its TTL.
        #expect(try (16_000...18_500).contains(#require(leader.deletions["key"])))
    }

    @Test("a clock that was a year ahead for a moment holds keys for no more than a minute")
    func clockJump() {
        var outages = V2Outages()
        outages.add(from: 1_000, until: 31_536_000_000, storeIndex: 5)
        outages.serve(at: 3_000)
        #expect(outages.deadline(ofExpiration: 4_000, modifiedIndex: 5) == 6_000)
        outages.serve(at: 63_000)
        #expect(outages.outages.isEmpty)
    }

    @Test("the expiry entries of etcd show until when it has served")
    func afterEtcd() throws {
        var leader = Leader()
        leader.put("key", ttl: 15_000)
        try leader.pass(12_000, hasQuorum: false)
        let time = ManualClock.start.advanced(byMilliseconds: 10_000).wall.unixNanoseconds
        leader.member.apply(.v2Keys(.request(V2Request(method: .expireKeys, time: time))))
        try leader.pass(20_000)
        #expect(leader.deletions == ["key": 17_000])
    }

    @Test("the file keeps the outages, also after a longer value, unless it is corrupted")
    func file() throws {
        let disk = SimulatedDisk()
        let file = OutageFile(path: "/outages", in: disk)
        #expect(file.read() == nil)
        var outages = V2Outages()
        for start: Int64 in [1_000, 90_000] {
            outages.add(from: start, until: start + 1_000, storeIndex: 7)
        }
        for time: Int64 in [0, 100_000] {
            if time > 0 { outages.serve(at: time) }
            try file.write(outages)
            #expect(file.read() == outages)
        }
        #expect(outages.outages.count == 1)
        try disk.open("/outages", .readWrite, permissions: 0).write([0x55], at: 4)
        #expect(file.read() == nil)
    }

    @Test("a leader whose entries are not committed for an election timeout serves no clients")
    func hangingFollowers() {
        var monitor = LeaderTickMonitor(tickMilliseconds: 100, electionTicks: 10)
        func commits(at milliseconds: UInt64, commit: LogIndex) -> Bool {
            let now = Instant(nanoseconds: milliseconds * 1_000_000)
            return monitor.commitsUntil(now, leads: true, commit: commit, lastIndex: 9) > now
        }
        #expect(commits(at: 100, commit: 7) && commits(at: 1_000, commit: 7))
        #expect(!commits(at: 1_100, commit: 7))
        #expect(commits(at: 1_200, commit: 9) && commits(at: 9_000, commit: 9))
    }
}
