//  The lineage ID: which members share it, and when it is unknown.

import EtcdBackend
import EtcdBackupPolicy
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdDataDirectory
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Lineages", .oneAtATime)
struct LineageTests {
    private let directory = RunningMember.directory

    /// Returns the lineage ID that a member reports at startup, before any role runs.
    private func lineage(on disk: SimulatedDisk) throws -> LineageID {
        defer { disk.endProcess() }
        return try RunningMember(on: disk).replica.v3.lineageID
    }

    private func restored(from source: SimulatedDisk, bump: UInt64 = 0) throws -> SimulatedDisk {
        let disk = SimulatedDisk()
        try disk.createDirectory(directory.snapshots, permissions: 0o700)
        try disk.write(try source.contents(of: directory.database), to: directory.database)
        try Bootstrap.restore(
            directory, in: disk, localID: 1, initialMembers: [RunningMember.local],
            revisionBump: bump)
        return disk
    }

    @Test("a cluster that is bootstrapped again with the same IDs has another lineage")
    func bootstrappedAgain() throws {
        let real = try lineage(on: .ofStoppedMember(keys: 30, snapshotCount: 10))
        let empty = try lineage(on: .ofStoppedMember(keys: 1, at: 60))
        #expect(real.differs(from: empty))
        // An initial member that starts late matches both lineages.
        let founder = try lineage(on: SimulatedDisk())
        #expect(!founder.differs(from: real) && !founder.differs(from: empty))
    }

    @Test("a power failure and the loss of the database do not change the lineage")
    func survives() throws {
        let disk = SimulatedDisk()
        let member = try RunningMember(on: disk)
        try member.put(0..<3)
        let own = member.replica.v3.lineageID
        disk.losePower()
        #expect(try own.value != 0 && lineage(on: disk) == own)
        disk[directory.database] = nil
        #expect(try lineage(on: disk) == own)
    }

    // With etcd, the two Raft logs match by their terms, and the members mix their entries.
    @Test("a member that continues from an old copy has another lineage, despite equal terms")
    func putBack() throws {
        let original = try SimulatedDisk.ofStoppedMember(keys: 3)
        let (older, forked) = (SimulatedDisk(copying: original), SimulatedDisk(copying: original))
        for (disk, seconds) in [(original, 60), (forked, 120), (forked, 180)]
            as [(SimulatedDisk, UInt64)]
        {
            let member = try RunningMember(on: disk, at: seconds)
            try member.put(3..<5)
            disk.losePower()
        }
        let (own, other) = (try lineage(on: original), try lineage(on: forked))
        #expect(own.differs(from: other) && !own.beginsDifferently(from: other))
        #expect(try !lineage(on: older).differs(from: own) && LineageID(text: own.text) == own)
    }

    @Test("restored members share a lineage only if they are restored from the same state")
    func restores() throws {
        let backup = try SimulatedDisk.ofStoppedMember(keys: 30)
        let own = try lineage(on: restored(from: backup))
        // Another member has the same keys in another file.
        let equal = try SimulatedDisk.ofStoppedMember(keys: 30, at: 60, snapshotCount: 10)
        #expect(try own.origin != 0 && lineage(on: restored(from: equal)) == own)
        for other in [
            backup, SimulatedDisk(), try restored(from: backup, bump: 1_000),
            try restored(from: .ofStoppedMember(keys: 31)),
        ] {
            #expect(try lineage(on: other).differs(from: own))
        }
    }

    @Test("each restore of a backup begins another lineage, and another backup line")
    func restoredTwice() throws {
        let backup = try SimulatedDisk.ofStoppedMember(keys: 3)
        let members = try [60, 120].map { try RunningMember(on: restored(from: backup), at: $0) }
        let late = members[0].replica.v3.lineageID
        for member in members { try member.put(3..<4) }
        let (first, second) = (members[0].replica, members[1].replica)
        #expect(first.v3.lineageID.differs(from: second.v3.lineageID))
        #expect(!late.differs(from: first.v3.lineageID))
        #expect(first.backupLineage.line != second.backupLineage.line)
    }

    @Test(
        "the lineage is unknown after etcd has applied entries, since it may have restored data")
    func afterEtcd() throws {
        let backend = try Backend.open(
            path: directory.database, in: SimulatedDisk.ofStoppedMember(keys: 3),
            buckets: V3State.buckets, settings: Backend.Settings())
        defer { backend.close() }
        let before = LineageRecord(in: backend).lineage
        DatabaseRecords.setApplied(100, 2, ConfState(), in: backend)
        #expect(before.id.value != 0)
        #expect(LineageRecord(in: backend).lineage == Lineage(id: .unknown, branch: before.branch))
    }

    @Test("the entries that etcd has applied stay closed after further entries and restarts")
    func entriesOfEtcd() throws {
        var member = V2Member()
        member.apply(.version37, .put("a", "1"), .put("a", "2"))
        member.send(.stop)
        let backend = try Backend.open(
            path: directory.database, in: member.fixture.disk, buckets: V3State.buckets,
            settings: Backend.Settings())
        DatabaseRecords.setApplied(4, 1, ConfState(), in: backend)
        try backend.commit()
        backend.close()
        var log = member.log + [.v3(.put("a", "3"), at: 4)]
        for _ in 0..<2 {
            log.append(.v3(.put("a", "4"), at: LogIndex(UInt64(log.count) + 1)))
            member = V2Member(on: member.fixture.disk)
            #expect(closedLogs(member.apply(Array(log[..<2]))) == [2])
            #expect(closedLogs(member.apply(Array(log[2...]))) == [4])
            member.send(.stop)
        }
    }

    @Test(
        "an empty member gets a snapshot if it may run an older etcd",
        arguments: [("3.0.0", []), ("3.3.0", [1]), ("3.6.0", [1]), ("3.7.0", [])]
            as [(String, [LogIndex])])
    func firstEntry(version: String, closed: [LogIndex]) {
        var member = V2Member()
        #expect(closedLogs(member.apply(.clusterVersionSet(version))) == closed)
    }

    @Test("the leader shares or assigns a lineage ID only when it knows those of all members")
    func sharing() {
        func shared(_ peers: [LineageID?]) -> [UInt64] {
            let now = ManualClock.start.monotonic
            let connectivity = SimulatedConnectivity(since: [2: now, 3: now])
            for (id, lineage) in zip([2, 3] as [MemberID], peers) {
                connectivity.set(lineage, of: id)
            }
            let fixture = ReplicaFixture(members: Member.voters(3), connectivity: connectivity)
            fixture.handler.maintenance.shareLineage()
            return fixture.takeProposals().compactMap {
                if case .range(let range) = $0 { LineageChange(range)?.id } else { nil }
            }
        }
        let known = LineageID(origin: 0, value: 6)
        #expect(shared([known, .unknown]) == [6])
        #expect(shared([.unknown, .unknown]).map { $0 != 0 } == [true])
        #expect(shared([.unknown, nil]).isEmpty, "etcd")
        #expect(shared([known, LineageID(origin: 0, value: 10)]).isEmpty)
        #expect(shared([.unknown, LineageID(origin: 1, value: 0)]).isEmpty, "about to derive it")
    }

    @Test("the first of concurrent requests sets the lineage ID, also after it was forgotten")
    func assigned() {
        // A replay of the whole Raft log has derived an ID that the cluster never had.
        var lineage = Lineage(id: LineageID(origin: 1, value: 5), idIndex: 5)
        func set(_ id: UInt64, known: LogIndex, at entry: LogIndex) -> UInt64 {
            lineage.apply(LineageChange(id: id, known: known), at: entry, applied: 0)
            return lineage.id.value
        }
        #expect(set(0, known: 8, at: 9) == 5)
        #expect(set(7, known: 9, at: 10) == 7)
        #expect(set(9, known: 9, at: 11) == 7, "concurrent")
        #expect(set(11, known: 49, at: 50) == 11, "all members have run etcd in between")
        #expect(set(7, known: 9, at: 10) == 11, "replayed")
    }

    @Test("a branch is set by the first of concurrent requests, and not by a replayed one")
    func branch() {
        var lineage = Lineage()
        func set(_ value: UInt32, known: UInt64, at entry: LogIndex, applied: LogIndex) -> UInt32 {
            let change = LineageChange(branch: LineageBranch(value, index: known))
            lineage.apply(change, at: entry, applied: applied)
            return lineage.branch.value
        }
        #expect(set(1, known: 8, at: 10, applied: 50) == 1, "applied by another program")
        #expect(set(2, known: 9, at: 11, applied: 10) == 1, "concurrent")
        #expect(set(3, known: 10, at: 20, applied: 19) == 3)
        #expect(set(1, known: 8, at: 10, applied: 20) == 3, "replayed")
        #expect(set(0, known: 20, at: 21, applied: 20) == 0, "a forced new cluster")
        #expect(set(4, known: 4, at: 5, applied: 4) == 4, "the log has begun again")
    }

    @Test("a client cannot send a read that counts as a change of the lineage")
    func request() {
        let change = LineageChange(id: 7, known: 3, branch: LineageBranch(.max, index: 7))
        guard case .range(var range) = change.request else {
            Issue.record("etcd ignores only reads")
            return
        }
        #expect(LineageChange(range) == change)
        range.key = Bytes("a")
        #expect(LineageChange(range) == nil)
    }
}
