//  The memory of members that report none, and the end of alarms that other members have raised.
//  The simulator has the cases in which all members report (`etcd-sim --memory`).

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("The memory of a quorum", .oneAtATime)
struct MemoryQuorumTests {
    private final class Peers: Sendable {
        let down = Locked<Set<MemberID>>([])
        /// The streams that these peers have dialled stay open.
        let frozen = Locked<Set<MemberID>>([])
        let etcd = Locked<Set<MemberID>>([])
    }

    /// Member 1 of three voters, with a learner 4. It has 100 bytes for stored data.
    private final class Bench {
        let fixture: RunningMember
        let memory: StoredMemory
        let peers = Peers()
        var census: MemoryCensus
        var alarm: SpaceAlarm
        var sent: [Message] = []
        /// The limits of the peers that report one.
        var limits: [MemberID: Int] = [:]
        private let raft: RaftStatus
        private var now = ManualClock.start.monotonic

        init(usedBytes: Int) throws {
            fixture = try RunningMember(on: SimulatedDisk())
            let views = fixture.v3.views
            memory = StoredMemory(limit: 100, of: .unlimited, clients: MemoryBudget())
            memory.publish(StoredMemory.Parts(keys: usedBytes))
            var sensors = ConsensusRole.Sensors()
            sensors.memory = memory
            sensors.takesNotices = { [peers] id in !peers.etcd.withLock { $0.contains(id) } }
            sensors.link = { [peers] id in
                let isUp = !peers.down.withLock { $0.contains(id) }
                let answers = isUp && !peers.frozen.withLock { $0.contains(id) }
                return PeerLink(outbound: answers, inbound: isUp)
            }
            let logger = RecordedLog().logger
            census = MemoryCensus(
                settings: ConsensusRole.Settings(
                    localID: 1, tickMilliseconds: 100, electionTicks: 10,
                    advancesFirstElection: false, preVote: true, firstReadContext: 0,
                    catchUpEntries: nil), sensors: sensors, logger: logger)
            var cluster = Cluster()
            for id in [1, 2, 3, 4] as [MemberID] { cluster.add(Member(id: id, peerURLs: [])) }
            alarm = SpaceAlarm(
                of: V3ReadState(
                    reader: views.reader, backend: views.backend, lessor: views.lessor,
                    alarms: views.alarms, auth: views.auth, quota: views.quota, memory: memory),
                members: MemberDirectory(localID: 1, clusterID: 1, cluster: cluster),
                settings: ApplyRole.Settings(
                    maxLearners: 1, name: "", clientURLs: [],
                    electionMilliseconds: 1_000), logger: logger)
            var node = RawNode(
                configuration: RaftConfiguration(id: 1), random: RandomSource(seed: 1),
                hardState: HardState(term: 1, vote: .none, commit: 1),
                snapshot: SnapshotMetadata(
                    confState: ConfState(voters: [1, 2, 3], learners: [4]), index: 1, term: 1),
                entries: [], applied: 1)
            node.step(Message(.heartbeat, to: 1, from: 2, term: 1))
            raft = node.status
        }

        func raise(for id: MemberID, lacksMemory: Bool = true) {
            fixture.v3.views.alarms.activate(
                AlarmMember(memberID: id.rawValue, alarm: .nospace), byClient: true,
                lacksMemory: lacksMemory, in: fixture.v3.backend)
        }

        /// Returns the actions that the member has proposed within this time.
        func run(seconds: Int) -> Set<AlarmRequest.AlarmAction> {
            var requests: [InternalRaftRequest.Kind] = []
            for _ in 0..<10 * seconds {
                now = now.advanced(byMilliseconds: 100)
                for (id, limit) in limits {
                    let report = MemoryReport(
                        limit: limit, usedBytes: memory.usedBytes, quorumLimit: 0)
                    census.receive(report, from: id)
                }
                sent += census.tick(raft, isCurrent: true)
                requests +=
                    alarm.disarmIfDue(now) + [alarm.raiseIfMemoryIsFull(now)].compactMap { $0 }
            }
            return Set(
                requests.compactMap { if case .alarm(let each) = $0 { each.action } else { nil } })
        }
    }

    @Test("members of etcd have room while they are up, and get no notices")
    func besideEtcd() throws {
        let bench = try Bench(usedBytes: 150)
        bench.peers.etcd.withLock { $0 = [2, 3] }
        #expect(bench.run(seconds: 20).isEmpty && !bench.memory.refusesData)
        #expect(Set(bench.sent.map(\.to)) == [4])
        bench.peers.down.withLock { $0 = [3] }
        #expect(bench.run(seconds: 5).isEmpty)
        #expect(bench.run(seconds: 5) == [.activate] && bench.memory.refusesData)
        bench.raise(for: 1)
        bench.peers.down.withLock { $0 = [] }
        #expect(bench.run(seconds: 10) == [.deactivate] && !bench.memory.refusesData)
    }

    @Test("a member among equal ones refuses data as soon as it is full")
    func burst() throws {
        let bench = try Bench(usedBytes: 10)
        bench.limits = [2: 100, 3: 100]
        #expect(bench.run(seconds: 1).isEmpty)
        bench.memory.publish(StoredMemory.Parts(keys: 101))
        #expect(bench.memory.refusesData)
        #expect(bench.run(seconds: 1) == [.activate] && !bench.census.lacksMemory)
    }

    @Test("a frozen voter is down, although its connection stays open", arguments: [false, true])
    func frozen(runsEtcd: Bool) throws {
        let bench = try Bench(usedBytes: 150)
        bench.limits = runsEtcd ? [2: 1_000] : [2: 1_000, 3: 1_000]
        bench.peers.etcd.withLock { $0 = runsEtcd ? [3] : [] }
        #expect(bench.run(seconds: 10).isEmpty)
        bench.limits[3] = nil
        bench.peers.frozen.withLock { $0 = [3] }
        #expect(bench.run(seconds: 10) == [.activate])
    }

    @Test("a large member does not outrun a small quorum", arguments: [1_000, 40])
    func smallQuorum(other: Int) throws {
        let bench = try Bench(usedBytes: 25)
        bench.limits = [2: 40, 3: other]
        let isAtStake = other == 40
        #expect(bench.run(seconds: 2).isEmpty && !bench.memory.refusesData)
        #expect(bench.memory.needsCompaction == isAtStake)
        #expect((bench.memory.uncommittedBytesMax < 15) == isAtStake)
        bench.memory.publish(StoredMemory.Parts(keys: 48))
        #expect(bench.memory.refusesData == isAtStake)
        // Only the full members raise the alarm.
        #expect(bench.run(seconds: 2).isEmpty)
    }

    enum Fate: CaseIterable { case gone, upgraded, runsEtcd }

    @Test("the alarm of an earlier release stays while that release runs", arguments: Fate.allCases)
    func earlierRelease(fate: Fate) throws {
        let bench = try Bench(usedBytes: 50)
        bench.limits = [2: 100, 3: 100]
        bench.raise(for: 4)
        #expect(bench.run(seconds: 30).isEmpty)
        switch fate {
        case .gone: bench.peers.down.withLock { $0 = [4] }
        case .upgraded: bench.limits[4] = 20
        case .runsEtcd: bench.peers.etcd.withLock { $0 = [4] }
        }
        #expect(bench.run(seconds: 12) == [.deactivate])
    }

    @Test("an operator's alarm stays, also if the memory is a cause too", arguments: [false, true])
    func operatorAlarm(hasMark: Bool) throws {
        let bench = try Bench(usedBytes: 50)
        bench.limits = [2: 100, 3: 100]
        bench.peers.down.withLock { $0 = [4] }
        if hasMark { bench.raise(for: 4) }
        bench.raise(for: 4, lacksMemory: false)
        #expect(bench.run(seconds: 30).isEmpty)
    }
}
