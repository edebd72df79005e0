//  Simulated operator mistakes after which a member must keep its ID and its data directory.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import Simulator

extension OperatorSimulation {
    /// Transfers the leadership to this member, and lets clients write for a second.
    func moveLeader(to number: Int) throws {
        let member = cluster.members[number]
        try #require(
            try wait {
                member.process?.handler.proposer.transferLeadership(to: member.id)
                return leader(of: [member]) != nil
            })
        try pass(1_000)
    }

    /// Restarts a member with invalid bytes after the last record of its WAL.
    func tearTail(of number: Int) throws {
        let (member, log) = (cluster.members[number], SimulatedMember.directory.wal)
        stop(member)
        let last = try #require(WAL.survey(fileSystem: member.disk, directory: log).segments.last)
        let records = try member.disk.contents(of: last.path).prefix(last.usedBytes)
        member.disk[last.path] = records + [UInt8](repeating: 0xFF, count: 512)
        try start([member])
    }

    fileprivate subscript(number: Int) -> SimulatedMember { cluster.members[number] }

    fileprivate func expect(_ situation: Situation, of number: Int) throws {
        try #require(try wait { self[number].situation == situation }, "\(states)")
    }

    /// Mounts the volumes that were missing at boot, and restarts the machines.
    fileprivate func mountVolumes(of numbers: [Int]) throws {
        for number in numbers {
            stop(self[number])
            self[number].disk.restore(from: try #require(volumes[number]))
        }
        try start(numbers.map { self[$0] })
    }

    fileprivate func compact() throws {
        let process = try #require(leader(of: cluster.members)?.process)
        let revision = process.replica.v3.reader.currentRevision
        _ = process.handler.kv.compact(
            CompactionRequest(revision: revision), context: CallContext(),
            address: ReplyAddress(port: SimulatedReplyPort(number: 802), token: 0))
        try pass(1_000)
        try #require(process.replica.v3.reader.compactRevision == revision)
    }

    /// Checks that the cluster recovers without an operator, a new member ID or a file moved aside.
    ///
    /// - Parameter removed: the IDs that were removed before the mistake.
    fileprivate func expectRecovery(removed: [MemberID]? = []) throws {
        try recover()
        #expect(followed.isEmpty)
        for member in cluster.members {
            #expect(member.start?.local.disk.record == AdmissionRecord())
            #expect(member.process?.replica.members.snapshot.removed == removed)
        }
    }
}

@Suite("Mistakes that need no repair", .oneAtATime)
struct OperatorScenarioTests {
    /// Returns a cluster with authentication. Its members have no credentials, and the last one is
    /// the leader.
    private func bootstrapped(_ state: AdmissionSettings.ClusterState = .existing, voters: Int = 3)
        throws
        -> OperatorSimulation
    {
        var plan = OperatorPlan()
        plan.clusterState = state
        plan.voters = voters
        plan.hasUsers = true
        let run = try OperatorSimulation(plan, seed: 1)
        try run.bootstrap()
        for member in run.cluster.members { member.hasCredentials = false }
        try run.moveLeader(to: voters - 1)
        return run
    }

    @Test(
        "a member that is behind does not vote, also after a restart",
        arguments: [Mistake.putsOlderCopyBack, .empties])
    func abstention(mistake: Mistake) throws {
        let run = try bootstrapped()
        run[0].settings.repairs = false
        // Only the first member and the leader get these writes.
        run.stop(run[1])
        try run.pass(1_000)
        try run.make(mistake, on: [0])
        try run.expect(.lostQuorum, of: 0)
        run.cluster.members.forEach(run.stop)
        try run.start([run[0], run[1]])
        try run.pass(20_000)
        #expect(run.leader(of: run.cluster.members) == nil && run[0].situation == .lostQuorum)
        try run.start([run[2]])
        try run.expectRecovery()
    }

    @Test("members with outdated data vote again once all data directories are outdated")
    func allArePutBack() throws {
        let run = try bootstrapped()
        for member in run.cluster.members { member.settings.repairs = false }
        try run.make(.putsOlderCopyBack, on: [0, 1], inTurn: false)
        try run.expect(.lostQuorum, of: 0)
        run.cluster.members.forEach(run.stop)
        try run.make(.putsOlderCopyBack, on: [2])
        try run.start([run[0], run[1]])
        try run.expectRecovery()
    }

    @Test("with auto, a member that is behind requests a leadership transfer itself")
    func transfer() throws {
        let run = try bootstrapped(.auto)
        try run.make(.putsOlderCopyBack, on: [0])
        try run.expectRecovery()
    }

    @Test("with auto, a member requests a transfer to another voter if the first one fails")
    func transferToAnother() throws {
        let run = try bootstrapped(.auto, voters: 5)
        let ids = try #require(run[4].process).replica.members.list.map(\.id)
        let first = try #require(ids.first { $0 != run[0].id && $0 != run[4].id })
        run.cluster.network.cutBoth(try #require(run.cluster.member(first)), run[4])
        try run.make(.putsOlderCopyBack, on: [0])
        #expect(try run.wait { run[0].isServing }, "\(run.states)")
    }

    @Test("without auto, a member that is behind waits and sets a metric, even with --replace")
    func noTransfer() throws {
        let run = try bootstrapped()
        run[0].settings.newcomer.replaces = run[0].name
        try run.make(.putsOlderCopyBack, on: [0])
        try run.expect(.behind, of: 0)
        try run.pass(3_000)
        var metrics = MetricsText()
        AdmissionMetrics(of: try #require(run[0].start).local).write(into: &metrics)
        let text = String(decoding: metrics.bytes, as: UTF8.self)
        #expect(text.contains("etcd_swift_waiting{situation=\"behind\"} 1"), "\(run.states)")
    }

    /// Returns a cluster of one etcd-swift member and two etcd members, which have all booted
    /// without their volumes. No lineage ID distinguishes this empty cluster from the real one.
    private func bootstrappedAgainBesideEtcd() throws -> OperatorSimulation {
        var plan = OperatorPlan()
        plan.hasEtcd = true
        plan.needsSnapshots = true
        let run = try OperatorSimulation(plan, seed: 1)
        try run.bootstrap()
        try run.pass(5_000)
        try run.make(.bootsWithoutVolume, on: [0, 1, 2], inTurn: false)
        try #require(try run.wait { run.cluster.members.allSatisfy(\.isServing) })
        for number in [1, 2, 1] { try run.moveLeader(to: number) }
        return run
    }

    @Test("with auto, a member with keys that its peers never had requests no election")
    func onlyCopy() throws {
        let run = try bootstrappedAgainBesideEtcd()
        try run.pass(10_000)
        run[0].settings.clusterState = .auto
        try run.mountVolumes(of: [0])
        try run.pass(5_000)
        #expect(run[0].situation == .behind, "\(run.states)")
        #expect(run[0].lastReason.contains("never had the keys of this member"))
    }

    @Test(
        "each startup checks again whether the data conflicts with that of the peers",
        arguments: [false, true])
    func earlierConflict(areVolumesBack: Bool) throws {
        let run = try bootstrappedAgainBesideEtcd()
        try run.mountVolumes(of: [0])
        try run.expect(.otherData, of: 0)
        run.cluster.members.forEach(run.stop)
        try areVolumesBack ? run.mountVolumes(of: [1, 2]) : run.start([run[1], run[2]])
        try run.pass(12_000)
        // After a compaction, no hash can prove that the peers once had this member's keys.
        if areVolumesBack { try run.compact() }
        try run.start([run[0]])
        if areVolumesBack { return try run.expectRecovery() }
        try run.expect(.otherData, of: 0)
        try run.compact()
        try run.pass(5_000)
        #expect(run[0].situation == .otherData, "\(run.states)")
    }

    @Test("a member reports other-data if an etcd member follows the leader with the real data")
    func leftOutBesideEtcd() throws {
        var plan = OperatorPlan()
        plan.hasEtcd = true
        let run = try OperatorSimulation(plan, seed: 1)
        run[1].release = run[0].release
        try run.bootstrap()
        try run.pass(5_000)
        run.stop(run[0])
        try run.make(.bootsWithoutVolume, on: [1, 2], inTurn: false)
        try #require(try run.wait { run[1].isServing })
        run.stop(run[1])
        try run.mountVolumes(of: [2])
        try run.start([run[0]])
        try run.moveLeader(to: 0)
        try run.start([run[1]])
        try run.expect(.otherData, of: 1)
    }

    @Test("with the state new, an emptied member catches up if it starts before its peers")
    func emptiedBeforeOthers() throws {
        let run = try bootstrapped(.new)
        run.cluster.members.forEach(run.stop)
        try run.make(.empties, on: [0])
        try run.pass(1_000)
        try run.start([run[1], run[2]])
        try run.expectRecovery()
    }

    @Test("with the state new, emptied members do not vote when the quorum needs them")
    func emptiedQuorum() throws {
        let run = try bootstrapped(.new)
        run.cluster.members.forEach(run.stop)
        try run.make(.bootsWithoutVolume, on: [0])
        run.stop(run[0])
        try run.make(.bootsWithoutVolume, on: [1])
        try run.start([run[2]])
        try run.pass(3_000)
        try run.start([run[0]])
        try run.pass(20_000)
        #expect(run.leader(of: run.cluster.members) == nil, "\(run.states)")
    }

    @Test("a member without data does not give up on peers that are started a moment later")
    func startedTogether() throws {
        let run = try bootstrapped()
        run.cluster.members.forEach(run.stop)
        run[0].disk.restore(from: SimulatedDisk())
        run[0].isRetired = false
        try run.cluster.start(run[0])
        try run.pass(1_000)
        #expect(run[0].refusal == nil, "\(run.states)")
        try run.start([run[1], run[2]])
        try run.expectRecovery()
    }

    @Test("one of two voters catches up", arguments: [Mistake.putsOlderCopyBack, .empties])
    func twoVoters(mistake: Mistake) throws {
        let run = try bootstrapped(voters: 2)
        try run.make(mistake, on: [0])
        try run.expectRecovery()
    }

    @Test(
        "a member with a torn WAL tail serves again, even while another member is down",
        arguments: [1, 3, 5])
    func tornTail(voters: Int) throws {
        let run = try bootstrapped(voters: voters)
        if voters > 1 { run.stop(run[1]) }
        try run.tearTail(of: 0)
        #expect(try run.wait { run[0].isServing }, "\(run.states)")
        try run.start(run.cluster.members)
        try run.expectRecovery()
    }

    @Test(
        "a repair waits for free disk space", arguments: [Mistake.corruptsWAL, .corruptsDatabase])
    func room(mistake: Mistake) throws {
        let run = try bootstrapped()
        run.stop(run[0])
        run[0].hasCredentials = true
        run[0].disk.capacity = run[0].disk.usedBytes + 1_000
        try run.make(mistake, on: [0])
        try run.expect(.corrupted, of: 0)
        #expect(run[0].lastReason.contains("of free space"))
        #expect(run[0].start?.local.disk.files.lastAside == nil)
        run[0].disk.capacity = .max
        try run.recover()
        #expect(run.followed.isEmpty)
    }

    /// Returns three members. The first one is the leader, and its `--initial-cluster` lists only
    /// itself.
    private func grown(_ state: AdmissionSettings.ClusterState) throws -> OperatorSimulation {
        let run = try bootstrapped(state, voters: 1)
        for _ in 0..<2 {
            let machine = run.cluster.addMachine()
            machine.settings.initialMembers = run.initialMembers(run.cluster.members)
            machine.settings.clusterState = .auto
            try run.start([machine])
            try #require(
                try run.wait { machine.isServing && machine.start?.local.disk.record == .init() })
        }
        return run
    }

    @Test("an emptied first member that lists only itself catches up if its peers run")
    func firstMember() throws {
        let run = try grown(.new)
        try run.make(.empties, on: [0])
        try run.expectRecovery()
    }

    // etcd panics here, or appends the entries of its peers to its own.
    @Test(
        "an emptied first member that lists only itself stops serving when its peers connect",
        arguments: [AdmissionSettings.ClusterState.new, .auto])
    func secondCluster(state: AdmissionSettings.ClusterState) throws {
        let run = try grown(state)
        // The simulator loses some responses, so a member may have joined at its second attempt.
        let removed = run[1].process?.replica.members.snapshot.removed
        run.cluster.members.forEach(run.stop)
        try run.make(.empties, on: [0])
        try #require(try run.wait { run[0].isServing })
        try run.start([run[1], run[2]])
        try run.expect(.otherData, of: 0)
        for restarted in [[run[0]], [run[1], run[2]]] {
            restarted.forEach(run.stop)
            try run.pass(2_000)
            try run.start(restarted)
            try run.pass(3_000)
            #expect(run[0].start?.local.state == .unverified && run[0].situation == .otherData)
        }
        run[0].settings.clusterState = .existing
        run[0].settings.initialMembers = run.initialMembers(run.cluster.members)
        try run.make(.empties, on: [0])
        try run.expectRecovery(removed: removed)
    }
}
