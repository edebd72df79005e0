//  Comparisons of hashes with peers that agree, differ, are slow or do not respond.

import EtcdAuth
import EtcdBackend
import EtcdLease
import EtcdMembership
import EtcdProto
import EtcdV2Store
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdMVCC
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// Gives a procedure the hashes of the test, and records its queries.
struct ScriptedHashes {
    /// The local hashes. Each takes ten seconds, and the last one repeats. An empty list causes an
    /// error.
    var own: [HashKVResponse]
    /// The responses of peers; missing ones are errors.
    let others: [MemberID: HashKVResponse]
    var barriers = [Reply.barrier, .barrier]
    var statuses: [MemberID: StatusResponse] = [:]
    var revisions: [MemberID: PeerRevisions] = [:]
    var requested: [MemberID] = []
    var timeouts: [UInt64] = []
    var now = ManualClock.start.monotonic

    /// Wakes the procedure, and runs it until it finishes or sleeps.
    @discardableResult
    mutating func run<Body: CoordinatedProcedure>(_ procedure: inout Body) -> Body.Outcome? {
        now = procedure.wakeAt ?? now
        var event = CoordinatorEvent.wake
        while true {
            switch procedure.run(event, now: now) {
            case .wait: return nil
            case .finish(let outcome): return outcome
            case .ask(.replica(.hash)):
                now = now.advanced(byMilliseconds: 10_000)
                let hash = own.count > 1 ? own.removeFirst() : own.first
                event = hash.map { .reply(.v3(.success(.hashKV($0)))) } ?? .rejected(.stopped)
            case .ask(.replica): event = .reply(barriers.removeFirst())
            case .ask(.peer(.hash(let member, _, let timeout))):
                requested.append(member.id)
                timeouts.append(timeout)
                event = .response(others[member.id].map { .hash($0) } ?? .failed(.timeout))
            case .ask(.peer(.status(let member))):
                event = .response(statuses[member.id].map { .status($0) } ?? .failed(.timeout))
            case .ask(.peer(.revisions(let member, _))):
                event = .response(revisions[member.id].map { .revisions($0) } ?? .failed(.timeout))
            case .ask(.peer): preconditionFailure("a query for something else than a hash")
            }
        }
    }
}

@Suite("Corruption checker", .oneAtATime)
struct CorruptionCheckerTests {
    private let log = RecordedLog()
    private let cluster = Member.voters(3)

    private func checkAtStart(_ hashes: inout ScriptedHashes, among known: [Member])
        -> KeyComparison.Outcome?
    {
        var check = KeyComparison(
            atStartupAmong: known, handler: ReplicaFixture().handler, logger: log.logger)
        return hashes.run(&check)
    }

    /// Runs one periodic check, and returns its alarms.
    private func check(_ hashes: inout ScriptedHashes, among known: [Member], leader: MemberID = 1)
        -> [MemberID]
    {
        let fixture = ReplicaFixture(members: known)
        fixture.follow(leader)
        var checker = KeyComparison(
            periodMilliseconds: 0, checks: CorruptionChecks(periodMilliseconds: 1_000),
            handler: fixture.handler, logger: log.logger)
        for _ in 0..<2 { hashes.run(&checker) }
        #expect(checker.wakeAt == hashes.now.advanced(byMilliseconds: 1_000))
        #expect(fixture.replica.status.refusedServices.isEmpty)
        return alarms(of: fixture)
    }

    private func alarms(of fixture: ReplicaFixture) -> [MemberID] {
        fixture.takeProposals().compactMap { kind in
            guard case .alarm(let request) = kind, request.action == .activate,
                request.alarm == .corrupt
            else { return nil }
            return MemberID(request.memberID)
        }
    }

    private static func hash(_ hash: UInt32, compacted: Int64 = 1, at revision: Int64 = 5)
        -> HashKVResponse
    {
        HashKVResponse(
            header: ResponseHeader(revision: revision), hash: hash, compactRevision: compacted)
    }

    /// A hash at the revision of the fixture's store.
    private static func latest(_ value: UInt32, at revision: Int64 = 1) -> HashKVResponse {
        hash(value, compacted: -1, at: revision)
    }

    private static let starts: [([MemberID: HashKVResponse], Bool, String)] = [
        ([2: latest(7), 3: latest(7, at: 9)], false, "initial corruption checking passed"),
        ([3: latest(7)], false, "initial corruption checking passed"),
        ([2: latest(7), 3: latest(8)], false, "other members differ from the majority"),
        ([2: latest(8), 3: latest(8)], true, "a majority has another hash"),
        ([2: latest(8)], true, "no majority shows which is right"),
        ([2: hash(8, compacted: 2)], false, "initial corruption check incomplete"),
        ([:], false, "initial corruption check incomplete"),
    ]

    @Test(
        "at startup, a member compares its hash with that of each known member", arguments: starts)
    func start(others: [MemberID: HashKVResponse], isRejected: Bool, text: String) throws {
        var hashes = ScriptedHashes(own: [Self.latest(7)], others: others)
        switch try #require(checkAtStart(&hashes, among: cluster)) {
        case .mayStart: #expect(!isRejected && log.count(containing: text) == 1)
        case .mustNotStart(let reason): #expect(isRejected && reason.contains(text))
        }
        #expect(hashes.requested == [2, 3])
        // The timeout of a peer grows with the time of the local hash.
        #expect(hashes.timeouts == [25_000, 25_000])
    }

    @Test("a single member passes the check, and without members it is incomplete")
    func alone() {
        var hashes = ScriptedHashes(own: [Self.hash(7)], others: [:])
        #expect(checkAtStart(&hashes, among: [cluster[0]]) == .mayStart)
        #expect(log.count(containing: "initial corruption checking passed") == 1)
        #expect(checkAtStart(&hashes, among: []) == .mayStart)
        #expect(log.count(containing: "initial corruption check incomplete") == 1)
    }

    @Test("without a local hash the startup fails, and periodic checks log the reason")
    func noOwnHash() {
        var hashes = ScriptedHashes(own: [], others: [2: Self.hash(7)])
        let outcome = checkAtStart(&hashes, among: cluster)
        #expect("\(outcome ?? .mayStart)".contains("cannot compute the hash"))
        #expect(check(&hashes, among: cluster).isEmpty)
        #expect(log.count(containing: "failed to get own hash kv") == 2)
        #expect(hashes.requested.isEmpty)
    }

    private static let rounds: [([MemberID: HashKVResponse], [MemberID])] = [
        ([2: latest(7), 3: latest(7)], []),
        ([2: latest(7), 3: latest(8)], [3]),
        ([2: latest(8), 3: latest(8)], [1]),
        ([2: latest(7), 3: latest(7, at: 6)], [3]),
        // The leader has lost revisions that both followers have.
        ([2: latest(7, at: 6), 3: hash(9, compacted: 2)], [1]),
        ([2: latest(8)], [.none]),
        ([2: latest(8), 3: latest(9)], [.none]),
    ]

    @Test("a leader raises the alarm for members that differ from the majority", arguments: rounds)
    func periodic(others: [MemberID: HashKVResponse], alarms: [MemberID]) {
        var hashes = ScriptedHashes(own: [Self.latest(7)], others: others)
        #expect(check(&hashes, among: cluster) == alarms)
    }

    @Test("a peer may report the equivalent hash, but no other", arguments: [8, 9] as [UInt32])
    func equivalent(hash: UInt32) {
        let same = Self.latest(7)
        var (own, other) = (same, same)
        own.equivalentHash = 8
        other.hash = hash
        var hashes = ScriptedHashes(own: [own], others: [2: same, 3: other])
        #expect(check(&hashes, among: cluster) == (hash == 8 ? [] : [3]))
    }

    @Test("a follower, and a leader whose barrier fails, raise no alarm")
    func unconfirmed() {
        let failure = Reply.failed(.timeout)
        for (leader, barriers) in [(2, []), (1, [failure]), (1, [.barrier, failure])]
            as [(MemberID, [Reply])]
        {
            var hashes = ScriptedHashes(
                own: [Self.latest(7)], others: [2: Self.latest(7, at: 6)], barriers: barriers)
            #expect(check(&hashes, among: cluster, leader: leader).isEmpty)
        }
    }

    @Test("learners that are copies of a corrupted leader do not outvote the followers")
    func learners() {
        var learners = [4, 5].map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) }
        for place in learners.indices { learners[place].isLearner = true }
        var hashes = ScriptedHashes(
            own: [Self.latest(7)],
            others: [2: Self.latest(8), 3: Self.latest(8), 4: Self.latest(7), 5: Self.latest(7)])
        #expect(check(&hashes, among: cluster + learners) == [1, 4, 5])
    }

    /// Runs a round of the comparison with the majority for each of `rounds`, on a follower with an
    /// empty store that knows of 10 committed entries. Returns the members that differ.
    private func differing(_ rounds: [ScriptedHashes]) -> [MemberID] {
        let fixture = ReplicaFixture(members: cluster)
        fixture.follow(2)
        fixture.replica.status.publish(term: 2, committed: 10)
        var check = KeyComparison(
            periodMilliseconds: 1_000, handler: fixture.handler, logger: log.logger)
        _ = check.run(.wake, now: ManualClock.start.monotonic)
        for var round in rounds {
            while round.requested.isEmpty { round.run(&check) }
        }
        #expect(alarms(of: fixture).isEmpty && fixture.replica.status.corruption == nil)
        return fixture.replica.status.standing.differingMembers()
    }

    @Test("a data inconsistency is reported until it ends, and never counts as corruption")
    func outvoted() {
        func round(_ others: [MemberID: UInt32], compacted: Int64 = -1, own: Int64 = -1)
            -> ScriptedHashes
        {
            ScriptedHashes(
                own: [Self.hash(7, compacted: own, at: 1)],
                others: others.mapValues { Self.hash($0, compacted: compacted, at: 1) })
        }
        let lost = round([2: 8, 3: 8])
        #expect(differing([lost, lost]) == [1])
        #expect(log.count(containing: "this member differs from the majority") == 2)
        #expect(differing([lost, round([2: 7, 3: 7])]).isEmpty)
        #expect(differing([round([2: 7, 3: 8])]) == [3])
        #expect(differing([round([2: 7, 3: 8]), round([2: 7])]) == [3])
        #expect(differing([round([2: 8])]) == [1, 2])
        #expect(differing([round([2: 8, 3: 9])]) == [1, 2, 3])
        // The restored peers had this member's keys, and further keys that no entry has written.
        let later = Self.hash(7, compacted: -1, at: 9)
        let unrestored = ScriptedHashes(own: lost.own, others: [2: later, 3: later])
        #expect(differing([unrestored]) == [1])
        for harmless in [
            round([2: 8, 3: 8], compacted: 1),
            // Releases of etcd differ in the hash of a compacted store without keys.
            round([2: 8, 3: 8], compacted: 1, own: 1),
        ] {
            #expect(differing([harmless, harmless]).isEmpty)
        }
    }

    // With etcd, the wrong value stays on one member and the right one on the other.
    @Test("a copied database counts for the majority only after a comparison has confirmed it")
    func copy() throws {
        var copied = Self.hash(8, compacted: -1, at: 1)
        let source = copied
        copied.isOfCopy = true
        let round = ScriptedHashes(
            own: [Self.hash(7, compacted: -1, at: 1)], others: [2: source, 3: copied])
        #expect(differing([round, round]) == [1, 2, 3])

        func isConfirmed(by others: [MemberID: HashKVResponse]) throws -> Bool {
            let disk = SimulatedDisk()
            let received = emptyV3State(on: disk).backend
            LineageRecord.markCopy(received)
            try received.commit()
            received.close()
            let fixture = ReplicaFixture(members: cluster, disk: disk)
            fixture.follow(2)
            var check = KeyComparison(
                periodMilliseconds: 1_000, handler: fixture.handler, logger: log.logger)
            _ = check.run(.wake, now: ManualClock.start.monotonic)
            var round = ScriptedHashes(own: [copied], others: others)
            round.run(&check)
            return !fixture.handler.v3.isCopy
        }
        #expect(try !isConfirmed(by: [2: source]))
        #expect(try isConfirmed(by: [2: source, 3: copied]))
    }

    @Test("other revisions outvote a member, unless the peers lag or belong to another cluster")
    func otherRevisions() {
        func isLost(revision: Int64, applied: UInt64, clusterID: UInt64 = 7) -> Bool {
            var round = ScriptedHashes(own: [Self.hash(7)], others: [:])
            for id: UInt64 in [2, 3] {
                var (status, header) = (StatusResponse(), ResponseHeader(revision: revision))
                header.clusterID = clusterID
                header.memberID = id
                status.header = header
                status.raftAppliedIndex = applied
                round.statuses[MemberID(id)] = status
            }
            return differing([round, round]) == [1]
        }
        #expect(isLost(revision: 9, applied: 9) && isLost(revision: 1, applied: 10))
        #expect(!isLost(revision: 1, applied: 9) && !isLost(revision: 9, applied: 9, clusterID: 8))
    }

    @Test("a received snapshot is compared before the period has passed")
    func afterSnapshot() {
        let fixture = ReplicaFixture(members: cluster)
        fixture.follow(2)
        var check = KeyComparison(
            periodMilliseconds: 3_600_000, handler: fixture.handler, logger: log.logger)
        var hashes = ScriptedHashes(own: [Self.hash(7, at: 1)], others: [2: Self.hash(7, at: 1)])
        hashes.barriers += [.barrier, .barrier]
        for _ in 0..<5 { hashes.run(&check) }
        #expect(hashes.requested == [2, 3])
        fixture.handler.v3.reader.compactionHashes.databaseReplaced()
        hashes.run(&check)
        #expect(log.count(containing: "agree with those of the majority") == 2)
    }

    // An etcd member begins no comparison when it starts.
    @Test("a peer that was down is compared when it connects")
    func latePeer() {
        let connectivity = SimulatedConnectivity()
        let fixture = ReplicaFixture(members: cluster, connectivity: connectivity)
        fixture.follow(2)
        var check = KeyComparison(
            periodMilliseconds: 3_600_000, handler: fixture.handler, logger: log.logger)
        let (own, other) = (Self.hash(7, compacted: -1, at: 1), Self.hash(8, compacted: -1, at: 1))
        var early = ScriptedHashes(own: [own], others: [2: own])
        for _ in 0..<5 { early.run(&check) }
        #expect(early.requested == [2, 3])
        connectivity.set(3, early.now)
        var late = ScriptedHashes(own: [own], others: [2: own, 3: other])
        late.run(&check)
        #expect(
            late.requested == [2, 3] && fixture.replica.status.standing.differingMembers() == [3])
    }

    @Test("differences in users, leases or v2 keys are reported, and do not count as corruption")
    func otherParts() {
        func hash(users: UInt32?) -> HashKVResponse {
            var hash = Self.hash(7, at: 1)
            hash.parts["leases"] = 1
            hash.parts[DataPart.users.field] = users
            return hash
        }
        // etcd reports no hashes for these parts.
        let equal = ScriptedHashes(
            own: [hash(users: 1)], others: [2: hash(users: 1), 3: hash(users: nil)])
        #expect(
            differing([equal]).isEmpty && log.count(containing: "found data inconsistency") == 0)
        let other = ScriptedHashes(
            own: [hash(users: 1)], others: [2: hash(users: 2), 3: hash(users: 2)])
        #expect(
            differing([other, other]) == [1]
                && log.count(containing: "found data inconsistency") == 2)
    }

    @Test("a member reads its keys once for a comparison, and again for the next one")
    func oneRead() throws {
        let fixture = ReplicaFixture()
        let (views, v2State) = (fixture.v3.views, fixture.replica.v2State)
        var reads = 0
        func parts(ofComparison index: UInt64) throws -> [String: UInt32] {
            try views.comparisons.hash(
                HashKVRequest(revision: 1, comparison: index), of: views.reader
            ) {
                reads += 1
                return HashKVResponse()
            }.parts
        }
        views.comparisons.add(ComparisonPoint(at: 5, fixture.v3, v2State))
        fixture.v3.backend.put(Lessor.bucket, key: Bytes("12345678"), value: .empty)
        _ = try v2State.change { store throws(V2Error) in
            try store.create(
                Bytes("/1/a"), isDirectory: false, value: Bytes("b"), unique: false,
                expiration: nil,
                now: ManualClock.start.wall)
        }
        try fixture.v3.auth.addRole("r", in: fixture.v3.backend)
        views.comparisons.add(ComparisonPoint(at: 7, fixture.v3, v2State))
        let first = try parts(ofComparison: 5)
        #expect(try parts(ofComparison: 5) == first && reads == 1)
        let second = try parts(ofComparison: 7)
        #expect(reads == 2 && second.count == 5)
        #expect(second.filter { first[$0.key] == $0.value }.map(\.key) == ["authentication"])
        #expect(try parts(ofComparison: 0).isEmpty && reads == 3)
    }

    private static let comparisons: [([MemberID: UInt32], [MemberID], String)] = [
        ([2: 7, 3: 7], [], "successfully checked hash on whole cluster"),
        ([2: 7, 3: 8], [3], "Detected compaction hash mismatch"),
        ([2: 8, 3: 8], [1], "Detected compaction hash mismatch"),
        // Without a majority, the alarm names no member.
        ([2: 8], [.none], "Detected compaction hash mismatch"),
        ([2: 7], [], "was not able to check all peers"),
    ]

    @Test("a compaction is compared once, or while the keys differ", arguments: comparisons)
    func compactions(others: [MemberID: UInt32], alarms: [MemberID], text: String) {
        var member = V2Member(members: cluster)
        member.fixture.follow(1)
        var checker = KeyComparison(
            periodMilliseconds: 0, checks: CorruptionChecks(compactionMilliseconds: 1_000),
            handler: member.fixture.handler, logger: log.logger)
        var hashes = ScriptedHashes(
            own: [Self.hash(7, compacted: 2, at: 2)],
            others: others.mapValues { Self.hash($0, compacted: 2, at: 2) })
        hashes.barriers += hashes.barriers
        for _ in 0..<2 { hashes.run(&checker) }
        #expect(hashes.requested.isEmpty && log.count(containing: "finished compaction hash") == 1)

        member.apply(.put(PutRequest(key: Bytes("a"))), .compaction(CompactionRequest(revision: 2)))
        hashes.run(&checker)
        #expect(self.alarms(of: member.fixture) == alarms && log.count(containing: text) > 0)
        hashes.run(&checker)
        #expect(hashes.requested == (alarms.isEmpty ? [2, 3] : [2, 3, 2, 3]))
    }
}
